"""Limits in time what a failover can lose in `async`, because `max_lag` alone can be hours of a quiet database. Pure.

The same applies in `sync` while commits do not wait for the standby, as with synchronous_commit = local.

The leader dates its primary's commits by its own clocks. The *required position* includes every commit that may be older than MAX_AGE_TTLS
times the ttl. It travels with the primary's position, in renewals and failsafe requests, and a member behind it is not eligible. Only an
LSN leaves the host, so no clocks are compared. Nothing grows older while there is no primary.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import Engine
from agent.decision.lease import LeaseRecord, LeaseState, Position
from agent.decision.view import ServiceState, View
from agent.toolkit.instant import Instant, observer_elapsed_s

MAX_AGE_TTLS = 3
MARKS_PER_TTL = 5
"""Commits that follow each other more closely share the date of the first. This bounds the list of marks."""


@dataclass(frozen=True, slots=True)
class CommitMark:
    """The commits between the previous mark and `lsn` were made after `since`."""

    since: Instant
    lsn: int


@dataclass(frozen=True, slots=True)
class CommitAges:
    """What the leader of `epoch` knew about the age of its primary's commits, when it last saw that primary at `polled_at`."""

    epoch: int
    polled_at: Instant
    required: Position
    marks: tuple[CommitMark, ...]
    """The commits that are not required yet, oldest first."""


def max_age_s(record: LeaseRecord) -> float:
    return MAX_AGE_TTLS * record.terms.ttl_s


def objection_text(record: LeaseRecord) -> str:
    return f"may lack more than the last {max_age_s(record):g} s of writes"


def observe(ages: CommitAges | None, view: View, engine: Engine, now: Instant) -> CommitAges | None:
    """Return `ages` after the latest poll. They outlast the primary, because no renewal may have recorded them."""
    service = view.service
    position = service.position
    polled_at = service.polled_at
    if view.held_lease is None or service.state is not ServiceState.PRIMARY or position is None or polled_at is None:
        return ages
    record = view.held_lease.record
    if record.protects_commits or not engine.has_data:
        return None
    committed = position if service.committed_lsn is None else replace(position, lsn=service.committed_lsn)
    if ages is None or (ages.epoch, ages.required.timeline) != (record.epoch, position.timeline):
        required = first_required(view, with_required(record, ages), committed, engine, now)
        grace = CommitMark(polled_at.after(record.terms.ttl_s - max_age_s(record)), committed.lsn)
        return CommitAges(record.epoch, polled_at, required, (grace,))
    marks = _with_commits(ages, committed.lsn, record.terms.ttl_s / MARKS_PER_TTL)
    old = [mark for mark in marks if observer_elapsed_s(mark.since, polled_at) >= max_age_s(record)]
    required = replace(position, lsn=max([ages.required.lsn, *(mark.lsn for mark in old)]))
    return CommitAges(record.epoch, polled_at, required, tuple(mark for mark in marks if mark not in old))


def _with_commits(ages: CommitAges, lsn: int, step_s: float) -> tuple[CommitMark, ...]:
    """Return the marks with the commits up to `lsn`. They are dated by the previous poll, which is long ago if the agent has stalled."""
    marks = ages.marks
    if lsn <= (marks[-1].lsn if marks else ages.required.lsn):
        return marks
    if marks and observer_elapsed_s(marks[-1].since, ages.polled_at) < step_s:
        return (*marks[:-1], replace(marks[-1], lsn=lsn))
    return (*marks, CommitMark(ages.polled_at, lsn))


def first_required(view: View, record: LeaseRecord, committed: Position, engine: Engine, now: Instant) -> Position:
    """Return the required position of a primary that this agent sees for the first time, after a promotion or its own restart.

    The commits that it finds can have any age, so they are required at once. Only a standby that is about to fetch them gets one more ttl.
    """
    service = view.service
    is_promoted_now = bool(service.history) and not record.paused and (record.wrote_to or Position(0, 0)).timeline != committed.timeline
    end_lsn = min(committed.lsn, service.history[-1].switch_lsn) if is_promoted_now else committed.lsn
    fetching_lsns = [replica.flushed_lsn for replica in service.replicas if replica.streaming]
    for member in view.members.values() if is_promoted_now else ():
        is_running = member.state is ServiceState.STANDBY and is_fresh(member, view.group.renew_s, now)
        if is_running and member.position is not None and not engine.divergence(member, record):
            fetching_lsns.append(member.position.lsn)
    recorded_lsn = 0 if record.required is None else record.required.lsn
    return replace(committed, lsn=min(end_lsn, max(recorded_lsn, min(fetching_lsns, default=end_lsn))))


def with_required(record: LeaseRecord, ages: CommitAges | None) -> LeaseRecord:
    """Return the record with the required position that its leader knows now."""
    if ages is None or ages.epoch != record.epoch or record.state is not LeaseState.HELD or record.required == ages.required:
        return record
    return replace(record, required=ages.required)
