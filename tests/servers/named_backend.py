"""A web server on loopback that responds with its own name, which shows where a proxy sent a request."""

import http.client
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread


@contextmanager
def named_backend(name: str) -> Iterator[int]:
    """Run the server for the duration of the block and yield its port."""

    class NameHandler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            with suppress(ConnectionError):  # the client has disconnected
                self.send_response(200)
                self.send_header("Content-Length", str(len(name)))
                self.end_headers()
                self.wfile.write(name.encode())

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 (the base class names it so)
            """Suppress the access log."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), NameHandler)
    thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True)
    thread.start()
    try:
        yield server.server_address[1]
    finally:
        server.shutdown()
        server.server_close()
        thread.join(5)


def name_behind(host: str, port: int) -> str | None:
    """Return the name of the backend that a new client reaches at this address, or None if it reaches none."""
    connection = http.client.HTTPConnection(host, port, timeout=10)
    try:
        connection.request("GET", "/")
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    except OSError, http.client.HTTPException:
        return None
    finally:
        connection.close()
