"""A connection to one of the coordinator's servers. A scenario's script uses it to reach the server on its own host:

python -m tests.lab.coordinators.client KEY [VALUE]    # prints or sets the key
"""

from __future__ import annotations

import http.client
import os
import sys

from tests.lab.coordinators import COORDINATORS
from tests.lab.coordinators.base import Coordinator

REQUEST_ERRORS = (OSError, http.client.HTTPException, ValueError, KeyError)
"""What a coordinator's requests raise if they fail, or if the key does not exist."""
SCRIPT_TIMEOUT_S = 30.0


class Connection:
    """A keep-alive connection, which reconnects after a failure."""

    def __init__(self, address: str, port: int, timeout_s: float) -> None:
        self._connection = http.client.HTTPConnection(address, port, timeout=timeout_s)

    def send(self, method: str, path: str, body: bytes) -> bytes:
        try:
            self._connection.request(method, path, body or None)
            response = self._connection.getresponse()
            text = response.read()
        except REQUEST_ERRORS:
            self._connection.close()
            raise
        if response.status != http.client.OK:
            raise OSError(f"{path}: status {response.status}")
        return text


def local_server() -> tuple[Coordinator, Connection]:
    """Return the coordinator and a connection to this host's server, according to a script's environment."""
    coordinator = COORDINATORS[os.environ["COORDINATOR"]]
    return coordinator, Connection(os.environ["ADDRESS"], coordinator.port, SCRIPT_TIMEOUT_S)


def main(key: str, value: str | None = None) -> None:
    coordinator, connection = local_server()
    if value is None:
        sys.stdout.buffer.write(coordinator.read(connection.send, key)[0])
    else:
        coordinator.write(connection.send, key, value.encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
