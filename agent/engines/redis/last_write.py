"""Tells a primary's writes from the PINGs that it sends to its replicas, which advance the replication offset too."""

from __future__ import annotations

from actions.redis.hold.ledger import PING_BYTES


class LastWrite:
    """Compares consecutive polls of one server. Two PINGs between two polls count as a write, which is the safe mistake."""

    def __init__(self) -> None:
        self._seen = ("", 0)
        """The replication ID and the offset at the last poll."""
        self._offset = 0

    def observe(self, replication_id: str, offset: int) -> int:
        """Record a poll of a primary, and return an offset that includes every write."""
        if self._seen not in ((replication_id, offset), (replication_id, offset - PING_BYTES)):
            self._offset = offset
        self._seen = replication_id, offset
        return self._offset
