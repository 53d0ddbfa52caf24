"""Both ends of connections on which nothing is ever sent, as with LISTEN or SUBSCRIBE. It runs on a lab host.

`serve PORT` accepts them. `wait ADDRESS PORT COUNT` opens them and prints `connected`, and then prints `ended` with the wall clock time at
which the last one was closed or reset. On the port of Postgres or Redis, each one first logs in and subscribes.
"""

import os
import resource
import selectors
import socket
import sys
import time

MAX_FILES = 20_000
_STARTUP = b"\0\3\0\0user\0plain\0database\0postgres\0options\0-c idle_session_timeout=0\0\0"
SUBSCRIPTIONS = {
    5432: ((len(_STARTUP) + 4).to_bytes(4) + _STARTUP + b"Q\0\0\0\x10LISTEN news\0", b"LISTEN\0Z\0\0\0\5I"),
    6379: (b"SUBSCRIBE news\r\n", b":1\r\n"),
}
"""For each port, the request and the end of its reply."""


def serve(port: int) -> None:
    with socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True, backlog=4096) as listener:
        selector = selectors.DefaultSelector()
        selector.register(listener, selectors.EVENT_READ)
        while True:
            for key, _ in selector.select():
                if key.fileobj is listener:
                    selector.register(listener.accept()[0], selectors.EVENT_READ)
                else:
                    selector.unregister(key.fileobj).fileobj.close()


def wait(address: str, port: int, count: int) -> None:
    selector = selectors.DefaultSelector()
    for _ in range(count):
        connection = socket.create_connection((address, port), timeout=30)
        request, reply_end = SUBSCRIPTIONS.get(port, (b"", b""))
        connection.sendall(request)
        reply = b""
        while not reply.endswith(reply_end):
            reply += (part := connection.recv(4096))
            assert part, reply
        selector.register(connection, selectors.EVENT_READ)
    os.write(1, b"connected\n")
    while selector.get_map():
        for key, _ in selector.select():
            selector.unregister(key.fileobj).fileobj.close()
    os.write(1, b"ended %.3f\n" % time.time())


if __name__ == "__main__":
    if socket.gethostname() != os.environ.get("QUORATE_NODE"):
        sys.exit("this program runs only on a host of the lab")
    resource.setrlimit(resource.RLIMIT_NOFILE, (MAX_FILES, MAX_FILES))
    if sys.argv[1] == "serve":
        serve(int(sys.argv[2]))
    else:
        wait(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
