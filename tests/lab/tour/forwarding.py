"""Makes a port in the lab reachable on this machine's loopback interface."""

import contextlib
import select
import socket
import threading

CONNECT_TIMEOUT_S = 5.0
IDLE_TIMEOUT_S = 600.0


class Forwarder:
    """Create it outside the lab's network namespace, and call `start` inside. Its threads end with the process."""

    def __init__(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}/"

    def start(self, address: str, port: int) -> None:
        threading.Thread(target=self._accept, args=((address, port),), daemon=True).start()

    def _accept(self, target: tuple[str, int]) -> None:
        while True:
            client, _ = self._listener.accept()
            threading.Thread(target=_forward, args=(client, target), daemon=True).start()


def _forward(client: socket.socket, target: tuple[str, int]) -> None:
    with client, contextlib.suppress(OSError), socket.create_connection(target, CONNECT_TIMEOUT_S) as server:
        peers = {client: server, server: client}
        while readable := select.select(peers, [], [], IDLE_TIMEOUT_S)[0]:
            for source in readable:
                if not (data := source.recv(65536)):
                    return
                peers[source].sendall(data)
