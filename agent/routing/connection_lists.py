"""The messages with which the holder of a VIP keeps the other members' copies of its connection list current. No I/O.

The holder sends only the changes. Each copy is a numbered series of updates, and update 0 replaces whatever the member had. A member that
has missed one, for example because it has restarted, says so, and the holder begins a new series.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass

MAX_CHANGES = 1000
"""The number of connections in one update, which keeps it below the API's limit on the size of a request."""


@dataclass(frozen=True, slots=True)
class ConnectionUpdate:
    """The changes since the previous update. actions/vip/connections.py defines how a connection is represented."""

    number: int
    added: tuple[bytes, ...] = ()
    removed: tuple[bytes, ...] = ()

    @property
    def is_full(self) -> bool:
        """Whether further changes may be waiting."""
        return len(self.added) + len(self.removed) >= MAX_CHANGES


@dataclass(frozen=True, slots=True)
class UpdateReply:
    """`is_applied` is false if the member has missed an update."""

    is_applied: bool


class ConnectionList:
    """One copy of the list. The member has it, and the holder has a model of it for each member."""

    def __init__(self) -> None:
        self.connections: set[bytes] = set()
        self._next_number = 0

    def next_update(self, current: set[bytes]) -> ConnectionUpdate:
        """Return the update that brings this copy closer to `current`. New connections come first, because only they can hang."""
        added = tuple(itertools.islice(current - self.connections, MAX_CHANGES))
        removed = tuple(itertools.islice(self.connections - current, MAX_CHANGES - len(added)))
        return ConnectionUpdate(self._next_number, added, removed)

    def apply(self, update: ConnectionUpdate, limit: int) -> bool:
        """Apply the update, keeping at most `limit` connections. Return False, and change nothing, if an earlier one is missing."""
        if update.number == 0:
            self.connections.clear()
        elif update.number != self._next_number:
            return False
        self._next_number = update.number + 1
        self.connections.difference_update(update.removed)
        self.connections.update(update.added[: limit - len(self.connections)])
        return True
