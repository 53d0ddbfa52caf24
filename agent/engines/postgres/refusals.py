"""Detect why a client's write would fail or hang on a responsive primary. This is only reported; it never causes a failover."""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.view import RefusalCause
from agent.engines.postgres.streams import Streams
from agent.toolkit.instant import Instant, observer_elapsed_s
from checks.postgres.facts import PostgresFacts

BLOCKED_S = 3.0
"""A commit that has waited this long for a synchronous standby counts as blocked."""
READ_ONLY = "default_transaction_read_only is on, so writes fail"
WRAPAROUND = "Postgres has stopped assigning transaction IDs to prevent wraparound, so writes fail"

Refusal = tuple[str, str]
"""A RefusalCause and its message; both are empty if writes succeed."""
NO_REFUSAL: Refusal = ("", "")


@dataclass(frozen=True, slots=True)
class _WaitingCommit:
    """One waiting commit, when it was first seen, and how far the primary had flushed by then."""

    commit: str
    since: Instant
    lsn: int


class WriteRefusalDetector:
    """Tracks one server from poll to poll, to detect why its writes fail or hang."""

    def __init__(self) -> None:
        self._wait: _WaitingCommit | None = None
        self.transaction_age = 0
        """The age of the oldest unfrozen transaction ID. The adapter reads it less often than the other facts."""

    def observe(self, facts: PostgresFacts, streams: Streams, now: Instant) -> Refusal:
        """Record the facts of one poll, and return why writes are refused, or NO_REFUSAL."""
        if facts.waiting_commit is None:
            self._wait = None
        elif self._wait is None or self._wait.commit != facts.waiting_commit:
            self._wait = _WaitingCommit(facts.waiting_commit, now, facts.lsn)
        if facts.in_recovery:
            return NO_REFUSAL
        if facts.is_read_only_for_all:
            return RefusalCause.READ_ONLY.value, READ_ONLY
        if self.transaction_age >= _stop_age(facts.server_version):
            return RefusalCause.WRAPAROUND.value, WRAPAROUND
        if self._wait is None or observer_elapsed_s(self._wait.since, now) < BLOCKED_S:
            return NO_REFUSAL
        awaited = [replica for replica in facts.replicas if replica.sync_state in ("sync", "quorum")]
        names = ", ".join(sorted({streams.member_of(replica.application_name) for replica in awaited})) or "a synchronous standby"
        if awaited and all((replica.flushed_lsn or 0) >= self._wait.lsn for replica in awaited):
            return RefusalCause.STANDBY_REPLAY.value, f"commits are waiting for {names} to replay them (synchronous_commit = remote_apply)"
        return RefusalCause.STANDBY_FLUSH.value, f"commits are waiting for {names} to confirm them"


def _stop_age(server_version: int) -> int:
    """Return the age at which Postgres stops assigning transaction IDs."""
    return 2**31 - 1 - (3_000_000 if server_version >= 140000 else 1_000_000)
