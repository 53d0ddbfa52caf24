"""Tracks until when a leader's clients were committing. The other nodes cannot see that while it is cut off from them. Pure."""

from __future__ import annotations

from dataclasses import dataclass, replace

from agent.decision.view import ServiceView

MAX_GAP_PERIODS = 2.0
"""A commit that comes later than this after the previous one, and after the last renewal, says nothing about the time in between.

Autovacuum commits too, also on a primary that no client can reach.
"""


@dataclass(frozen=True, slots=True)
class ServedUntil:
    """What the leader of `epoch` has seen so far."""

    epoch: int
    sequence: int
    lsn: int
    connected_wall_s: float
    """The time of the last renewal, or of the last commit that has counted."""
    wall_s: float | None = None
    """The time of the last commit that has counted."""

    def after_poll(self, sequence: int, lsn: int, wall_s: float, renew_s: float) -> ServedUntil:
        """Return the state after a poll at `wall_s`, which has found that `lsn` includes every commit."""
        connected_wall_s = self.connected_wall_s if sequence == self.sequence else wall_s
        seen = replace(self, sequence=sequence, lsn=max(lsn, self.lsn), connected_wall_s=connected_wall_s)
        if lsn <= self.lsn or wall_s - seen.connected_wall_s > MAX_GAP_PERIODS * renew_s:
            return seen
        return replace(seen, connected_wall_s=wall_s, wall_s=wall_s - renew_s / 2)  # between two polls


def acknowledged_lsn(service: ServiceView, *, awaits_any_replica: bool) -> int | None:
    """Return a primary's `committed_lsn`, without what its synchronous standby lacks. An ordinary client is still waiting for that.

    `awaits_any_replica` is for a Redis whose replies are not held, and whose clients use WAIT.
    """
    if service.committed_lsn is None or not (service.sync_names or awaits_any_replica):
        return service.committed_lsn
    awaited = (replica for replica in service.replicas if awaits_any_replica or replica.name in service.sync_names)
    return min(service.committed_lsn, max((replica.flushed_lsn for replica in awaited), default=0))
