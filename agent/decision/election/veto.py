"""The veto: no failover or promotion happens while any voter sees a former primary accept writes without a lease. Pure.

Safety rests on clocks and fencing; the veto covers the case in which both failed (a frozen agent and watchdog, or an ineffective fence).
Each heartbeat lists the former primaries that the node recently saw accept writes, with the epoch in which they led, so that a report never
applies to the next primary. A stale heartbeat is ignored, so a node that cannot reach the coordinator has no veto.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from agent.decision.election.quorum import FRESH_PERIODS
from agent.decision.lease import LeaseRecord, LeaseState
from agent.decision.view import MemberView
from agent.toolkit.instant import Instant, observer_elapsed_s


@dataclass(frozen=True, slots=True)
class Veto:
    """A report by the voters in `seen_by` that `node`, the leader of `epoch`, still accepts writes."""

    node: str
    epoch: int
    seen_by: tuple[str, ...]


def primaries_to_watch(record: LeaseRecord) -> tuple[tuple[str, int], ...]:
    """Return the (node, epoch) of each node that may still run a primary.

    These are the lease holder, unless it has released the lease, and each former leader that has a pending fencing wait.
    """
    holder = ((record.holder, record.epoch),) if record.state is LeaseState.HELD else ()
    return (*holder, *((debt.node, debt.epoch) for debt in record.debts))


def vetoes(
    record: LeaseRecord, watched: tuple[tuple[str, int], ...], members: Mapping[str, MemberView], renew_s: float, now: Instant
) -> tuple[Veto, ...]:
    """Return a veto for each of the `watched` primaries that has recently accepted writes, according to a voter in the lease record."""
    reports = ((node, epoch, tuple(_voters_seeing_writes(node, epoch, record, members, renew_s, now))) for node, epoch in watched)
    return tuple(Veto(node, epoch, seen_by) for node, epoch, seen_by in reports if seen_by)


def _voters_seeing_writes(
    node: str, epoch: int, record: LeaseRecord, members: Mapping[str, MemberView], renew_s: float, now: Instant
) -> Iterator[str]:
    for name, member in sorted(members.items()):
        age_s = observer_elapsed_s(member.heartbeat_at, now)  # a sighting ages together with the heartbeat that reports it
        if name not in record.voters:
            continue
        sightings = (sighting for sighting in member.sightings if (sighting.node, sighting.epoch) == (node, epoch))
        if any(sighting.age_s + age_s <= FRESH_PERIODS * renew_s for sighting in sightings):
            yield name
