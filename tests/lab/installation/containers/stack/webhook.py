"""Appends each notification to a file, as one line of JSON. The arguments are the file and the address to listen on."""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        with Path(sys.argv[1]).open("ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])).replace(b"\n", b"") + b"\n")
        self.send_response(204)
        self.end_headers()


if __name__ == "__main__":
    HTTPServer((sys.argv[2], 9000), Handler).serve_forever()
