"""Tracks which member accepts a group's writes and since when, from the services' responses rather than from the lease.

A node probes its own service and the leader's. The report of the leader's agent outweighs that probe, because a witness may be partitioned
from a primary that serves all other clients.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from agent.decision.durability import SyncWait, refusal_of
from agent.decision.lease import LeaseState
from agent.decision.quorum import FRESH_PERIODS, counted_votes, is_fresh
from agent.decision.view import MemberView, ServiceState, View
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, observer_elapsed_s


@dataclass(frozen=True, slots=True)
class Sighting:
    """One observation of a member. `accepts_writes` is None if unknown. `node` is the member that accepts writes, or that should."""

    taken: bool | None = field(kw_only=True)
    node: str | None
    at: Instant
    """The time to which the observation refers."""
    sentence: str = ""
    """Why `node` does not accept writes."""
    stopped: Instant | None = None
    """When it stopped accepting writes, if its own agent saw that. A probe from another node knows only its own time."""


@dataclass(frozen=True, slots=True)
class Writes:
    """The write availability according to all observations so far."""

    taken: bool | None = field(kw_only=True)
    node: str | None
    since: Instant
    """When this state began. In an outage, it is the last moment at which a member was seen to accept writes."""
    sentence: str = ""
    last: Instant | None = None
    """When a member was last seen to accept writes."""
    gap: tuple[Instant, Instant] | None = None
    """The start and end of the last outage that has ended."""


def step(before: Writes | None, seen: Sighting) -> Writes:
    """Return the write availability after one more observation."""
    last = None if before is None else before.last
    gap = None if before is None else before.gap
    if seen.taken:
        is_same = before is not None and before.taken and before.node == seen.node
        if last is not None and before is not None and not before.taken:
            gap = last, seen.at
        return Writes(seen.node, before.since if is_same and before is not None else seen.at, taken=True, last=seen.at, gap=gap)
    if before is not None and before.taken and last is not None and seen.stopped is not None and observer_elapsed_s(last, seen.stopped) > 0:
        last = seen.stopped
    if before is not None and before.taken is seen.taken:
        return replace(before, node=seen.node, sentence=seen.sentence)
    since = seen.at if last is None or seen.taken is None else last
    return Writes(seen.node, since, seen.sentence, last, gap, taken=seen.taken)


# ------------------------------------------------------------------ a single observation


def sighting(view: View, wait: SyncWait | None, now: Instant) -> Sighting:
    """Return the observation of the member that accepts writes at `now` or, if none does, of the one that should.

    A member other than the leader may accept writes too: during a pause, or before it is fenced.
    """
    record = view.lease.record
    holder = None if record is None or record.state is not LeaseState.HELD else record.holder
    found = {name: _of(name, holder, view, wait, now) for name in sorted(view.group.members)}
    taking = next((seen for seen in found.values() if seen.taken), None)
    if taking is not None:
        return taking
    if holder in found:
        return found[holder]
    unheard = next((seen for seen in found.values() if seen.taken is None), None)
    if unheard is not None and record is None:  # before bootstrap, an unreachable member may still be serving its clients
        return unheard
    return Sighting(None, now, "no member holds the lease", taken=False)


def _of(name: str, holder: str | None, view: View, wait: SyncWait | None, now: Instant) -> Sighting:
    if name == view.node:
        return _of_own(view, wait, now)
    if name == holder:
        return _of_holder(view, name, now)
    member = view.members.get(name)
    if member is None or not is_fresh(member, view.group.renew_s, now):
        return Sighting(name, now, "agent is unreachable", taken=None)
    return _told(member, view.group.engine)


def _of_own(view: View, wait: SyncWait | None, now: Instant) -> Sighting:
    service = view.service
    if service.state is ServiceState.UNKNOWN:
        return Sighting(view.node, now, service.sentence or "the service has not been checked yet", taken=None)
    if service.state is not ServiceState.PRIMARY:
        return Sighting(view.node, now, state_text(view.group.engine, service.state), service.since, taken=False)
    _, refuses = refusal_of(service, wait)
    return Sighting(view.node, service.seen or now, refuses, taken=not refuses)


def _told(member: MemberView, engine: str) -> Sighting:
    """Return the observation that the member's own agent reports."""
    if member.state is ServiceState.UNKNOWN:
        return Sighting(member.name, member.moved, "the agent cannot determine the state of the service", taken=None)
    if member.state is not ServiceState.PRIMARY:
        return Sighting(member.name, member.moved, state_text(engine, member.state), member.moved, taken=False)
    return Sighting(member.name, member.moved, member.refuses_writes, taken=not member.refuses_writes)


def _of_holder(view: View, name: str, now: Instant) -> Sighting:
    """Combine the report of the leader's agent with this node's own probe of the leader.

    A report that the leader refuses writes always counts. Otherwise the later observation counts, except that a failed probe outweighs the
    report if a quorum has voted against the leader.
    """
    member = view.members.get(name)
    look = view.observation
    renew_s = view.group.renew_s
    told = _told(member, view.group.engine) if member is not None and is_fresh(member, renew_s, now) else None
    if look is None or look.node != name or look.writable is None or observer_elapsed_s(look.asked, now) > FRESH_PERIODS * renew_s + 1:
        return told or Sighting(name, now, f"agent is unreachable, and {view.node} cannot probe the service", taken=None)
    if told is not None and told.taken is False:
        return told
    if look.writable:
        is_later = told is not None and observer_elapsed_s(look.asked, told.at) > 0
        return told if told is not None and is_later else Sighting(name, look.asked, taken=True)
    went_on = told is not None and observer_elapsed_s(look.since, told.at) > renew_s
    if told is not None and went_on and not _is_called_down(view, now):
        return told
    return Sighting(name, look.asked, look.sentence, taken=False)


def _is_called_down(view: View, now: Instant) -> bool:
    record = view.lease.record
    return record is not None and len(counted_votes(record, view, now)) >= record.votes_needed
