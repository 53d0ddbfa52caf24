"""The name server of a substitute for a DNS provider. It answers over TCP on loopback, from a function of the substitute.

Unlike a real one, it is authoritative for every name, never answers NXDOMAIN or with a referral (RFC 1034, 4.3.2), gives every record a TTL
of 5 s, and is the zone's only server. tests/servers/name_servers.py has real ones.
"""

import socketserver
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

import dns.flags
import dns.message
import dns.query
import dns.rrset

Lookup = Callable[[str, str], Sequence[str]]
"""Returns the published values of a name, without its final dot, and a type."""


@contextmanager
def name_server(lookup: Lookup, port: int = 0) -> Iterator[str]:
    """Run the server in threads, and yield its HOST:PORT."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(EOFError, OSError):
                response = dns.message.make_response(dns.query.receive_tcp(self.request, keyring=False)[0])  # it ignores a signature
                response.flags |= dns.flags.AA
                (question,) = response.question
                for kind in dict.fromkeys((question.rdtype.name, "CNAME")):
                    if values := lookup(question.name.to_text(omit_final_dot=True), kind):
                        texts = [f"{value.removesuffix('.')}." if kind == "CNAME" else value for value in values]
                        response.answer.append(dns.rrset.from_text_list(question.name, 5, "IN", kind, texts))
                dns.query.send_tcp(self.request, response)

    class Server(socketserver.ThreadingTCPServer):
        daemon_threads = True
        request_queue_size = 64

    with Server(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
