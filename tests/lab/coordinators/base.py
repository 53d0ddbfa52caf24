"""What the lab needs to know about a type of coordinator."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar

if TYPE_CHECKING:
    from tests.lab.coordinators.server import Server

Send = Callable[[str, str, bytes], bytes]
"""Sends a method, path and body to one server, and returns the response's body. It raises OSError unless the request succeeds."""


@dataclass(frozen=True)
class Coordinator(ABC):
    """One type of coordinator. `part` names its program in tests/install/needs.py."""

    part: str
    name: ClassVar[str]
    """Its section in quorate.yaml, and the name of its process."""
    port: ClassVar[int]
    election_message: ClassVar[str]
    """What a server logs when it has won an election."""
    credentials: ClassVar[dict[str, str]] = {}
    """The agents' keys for its section."""

    def url(self, address: str) -> str:
        return f"http://{address}:{self.port}"

    def user_setup(self, _server: Server) -> list[str]:
        """Return the command that creates the users of a new cluster, if it has any."""
        return []

    def log_in(self, _send: Send, _refusal: bytes) -> str:
        """Return the administrator's token, if the server has refused a request for lack of one."""
        return ""

    @abstractmethod
    def configuration(self, server: Server) -> dict[str, object]:
        """Return the contents of the server's configuration file."""

    @abstractmethod
    def arguments(self, file: Path) -> list[str]:
        """Return the arguments that start a server with this configuration file."""

    @abstractmethod
    def save_snapshot(self, server: Server, file: Path) -> None:
        """Save the cluster's data in a file."""

    @abstractmethod
    def restore_snapshot(self, servers: Sequence[Server], file: Path) -> None:
        """Restore a running cluster from that file."""

    @abstractmethod
    def read(self, send: Send, key: str) -> tuple[bytes, int]:
        """Return a key's value and index, which may be stale, so that a server without a leader still responds."""

    @abstractmethod
    def write(self, send: Send, key: str, value: bytes) -> None:
        """Set a key."""

    @abstractmethod
    def leader(self, send: Send) -> str:
        """Return the address of the server that leads the cluster, or "" if there is none."""

    @abstractmethod
    def transfer_leadership(self, send: Send, name: str) -> None:
        """Ask the leader to hand over to the named server."""
