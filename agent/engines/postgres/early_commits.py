"""Notices that a transaction has ended without the synchronous standby, whatever the cause: a session's own setting, or a cancelled wait.

That can be seen only while the standby is stalled, which is also when it matters. A rollback looks the same, so this is no reason to call
the group unhealthy. It only keeps the history from claiming that nothing was lost.
"""

from __future__ import annotations

from agent.decision.view import ServiceState, ServiceView


class EarlyCommits:
    """Compares consecutive polls of one primary."""

    def __init__(self) -> None:
        self._previous: tuple[int, int] | None = None
        """How far the synchronous standbys had flushed at the last poll, and which transactions had ended."""
        self._until_lsn = 0

    def observe(self, view: ServiceView, ended_below_xid: int) -> bool:
        """Record a poll, and return whether the synchronous standbys may lack a commit that has returned."""
        if view.state is not ServiceState.PRIMARY or view.position is None or not view.sync_names:
            self._previous = None
            self._until_lsn = 0
            return False
        flushed_lsn = min(max((r.flushed_lsn for r in view.replicas if r.name == name), default=0) for name in view.sync_names)
        if self._previous is not None and flushed_lsn <= self._previous[0] and ended_below_xid > self._previous[1]:
            self._until_lsn = view.position.lsn
        if flushed_lsn or self._previous is not None:  # a new primary may start alone, until its standby has connected
            self._previous = (flushed_lsn, ended_below_xid)
        return flushed_lsn < self._until_lsn
