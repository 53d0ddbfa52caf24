"""A connection to one of the coordinator's servers. A scenario's script uses it to reach the server on its own host:

python -m tests.lab.coordinators.client KEY [VALUE]    # prints or sets the key
"""

import http.client
import os
import sys
import time
from contextlib import closing

from tests.lab.coordinators import COORDINATORS
from tests.lab.coordinators.base import Coordinator

REQUEST_ERRORS = (OSError, http.client.HTTPException, ValueError, KeyError)
"""What a coordinator's requests raise if they fail, or if the key does not exist."""
SCRIPT_TIMEOUT_S = 30.0
LOGIN_TIMEOUT_S = 1.5
LOGIN_INTERVAL_S = 2.0
"""After a failed login, because each costs the server about 0.1 s of CPU time."""


class Connection:
    """A keep-alive connection, which reconnects after a failure."""

    def __init__(self, address: str, coordinator: Coordinator, timeout_s: float) -> None:
        self._coordinator = coordinator
        self._connection = http.client.HTTPConnection(address, coordinator.port, timeout=timeout_s)
        self._token = ""
        self._login_due_s = 0.0

    def send(self, method: str, path: str, body: bytes) -> bytes:
        status, text = self.exchange(method, path, body)
        if status != http.client.OK:
            raise OSError(f"{path}: status {status}")
        return text

    def exchange(self, method: str, path: str, body: bytes) -> tuple[int, bytes]:
        """Return the status and the body of the response, after a login if the server asks for one."""
        status, text = self._exchange_once(method, path, body)
        if status == http.client.OK or time.monotonic() < self._login_due_s:
            return status, text
        self._login_due_s = time.monotonic() + LOGIN_INTERVAL_S
        with closing(Connection(self._connection.host, self._coordinator, LOGIN_TIMEOUT_S)) as login:
            token = self._coordinator.log_in(login.send, text)
        self._login_due_s = 0.0
        self._token = token or self._token
        return self._exchange_once(method, path, body) if token else (status, text)

    def close(self) -> None:
        self._connection.close()

    def _exchange_once(self, method: str, path: str, body: bytes) -> tuple[int, bytes]:
        try:
            self._connection.request(method, path, body or None, {"Authorization": self._token} if self._token else {})
            response = self._connection.getresponse()
            return response.status, response.read()
        except REQUEST_ERRORS as error:
            self.close()
            if not isinstance(error, TimeoutError):  # the server may return as a new one, which would not answer with this token
                self._token = ""
            raise


def local_server() -> tuple[Coordinator, Connection]:
    """Return the coordinator and a connection to this host's server, according to a script's environment."""
    coordinator = COORDINATORS[os.environ["COORDINATOR"]]
    return coordinator, Connection(os.environ["ADDRESS"], coordinator, SCRIPT_TIMEOUT_S)


def main(key: str, value: str | None = None) -> None:
    coordinator, connection = local_server()
    if value is None:
        sys.stdout.buffer.write(coordinator.read(connection.send, key)[0])
    else:
        coordinator.write(connection.send, key, value.encode())


if __name__ == "__main__":
    main(*sys.argv[1:])
