"""Mutants of the rules that limit in time what a failover can lose in `async`."""

from collections.abc import Callable
from dataclasses import replace

from agent.decision import records
from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.engine_contract import Engine
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord, Position
from agent.decision.promise import PromiseRequest
from agent.decision.replication import acknowledged, required
from agent.decision.view import ServiceState, ServiceView, View
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import Instant
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member

LOSS = "no-acknowledged-loss"
PROGRESS = "progress-after-heal"


def _observe_service_as(change: Callable[[ServiceView], ServiceView]) -> Patch:
    original = required.observe
    return patch_everywhere(original, lambda ages, view, *args: original(ages, replace(view, service=change(view.service)), *args))


@mutant("lag-only-in-bytes", violates=LOSS, schedule="returns-during-a-stall")
def lag_is_limited_only_in_bytes() -> Patch:
    """A member within max_lag is eligible, however old the commits are that it lacks."""
    return patch_all(patch_everywhere(candidate.age_objection, lambda *_: None), leader_need_not_have_the_required_position.apply())


@mutant("forecast-only-in-bytes", violates=PROGRESS, schedule="cut-off-then-crashed")
def forecast_ignores_the_required_position() -> Patch:
    """The forecast names a candidate that lacks old commits, which the election would refuse."""
    original = candidate.forecast_ranking
    return patch_everywhere(original, lambda group, record, *args: original(group, replace(record, required=None), *args))


@mutant("any-wal-is-a-commit", violates=PROGRESS, schedule="returns-after-idle-time")
def any_wal_counts_as_a_commit() -> Patch:
    """A standby that lacks only checkpoints or PINGs is not eligible."""
    return _observe_service_as(lambda service: replace(service, committed_lsn=None))


@mutant("every-commit-is-required", violates=PROGRESS, schedule="lacks-the-last-seconds")
def every_commit_is_required_at_once() -> Patch:
    """A standby that lacks only the last seconds is not eligible."""
    return patch_everywhere(required.max_age_s, lambda _record: 0.0)


@mutant("required-not-in-failsafe", violates=LOSS, schedule="old-commits-in-failsafe")
def voters_drop_the_required_position() -> Patch:
    """The voters do not pass on the required position from a failsafe request."""
    original = GroupRuntimeState.note_failsafe_request

    def note_failsafe_request(state: GroupRuntimeState, request: PromiseRequest, now: Instant) -> None:
        original(state, replace(request, required=None), now)

    return patch_member(GroupRuntimeState, "note_failsafe_request", note_failsafe_request)


@mutant("ages-end-with-the-primary", violates=LOSS, schedule="old-commits-in-a-pause")
def ages_are_forgotten_in_a_crash() -> Patch:
    """A leader whose primary has crashed forgets the required position that it could not record."""
    original = required.observe

    def observe(ages: required.CommitAges | None, view: View, engine: Engine, now: Instant) -> required.CommitAges | None:
        return original(ages if view.service.state is ServiceState.PRIMARY else None, view, engine, now)

    return patch_everywhere(original, observe)


@mutant("unseen-commits-are-new", violates=LOSS, schedule="old-commits-without-an-agent")
def commits_of_unknown_age_count_as_new() -> Patch:
    """A restarted agent does not require the commits that were made while it was stopped."""
    return patch_everywhere(required.first_required, lambda _view, record, committed, *_: record.required or replace(committed, lsn=0))


@mutant("stalled-commits-are-new", violates=LOSS, schedule="old-commits-under-a-frozen-agent")
def commits_are_dated_when_they_are_seen() -> Patch:
    """An agent that has stalled dates the commits of that time by the poll that shows them."""
    original = required.observe

    def observe(ages: required.CommitAges | None, view: View, engine: Engine, now: Instant) -> required.CommitAges | None:
        return original(ages and replace(ages, polled_at=now), view, engine, now)

    return patch_everywhere(original, observe)


@mutant("inherited-commits-are-new", violates=LOSS, schedule="returns-after-a-failover")
def inherited_commits_count_as_new() -> Patch:
    """A new primary does not require the commits of the earlier timelines."""
    original = required.first_required

    def first_required(view: View, record: LeaseRecord, committed: Position, engine: Engine, now: Instant) -> Position:
        is_recorded = record.wrote_to is not None and record.wrote_to.timeline == committed.timeline
        return original(view, record, committed, engine, now) if is_recorded else replace(committed, lsn=0)

    return patch_everywhere(original, first_required)


@mutant("no-time-to-follow", violates=PROGRESS, schedule="two-failovers-in-a-row")
def standbys_get_no_time_to_follow() -> Patch:
    """A new primary requires all its commits at once, even of a standby that is about to fetch them."""
    original = required.first_required
    return patch_everywhere(original, lambda view, *args: original(replace(view, members={}), *args))


@mutant("required-ends-with-the-epoch", violates=LOSS, schedule="returns-to-an-unpromoted-leader")
def takeover_drops_the_required_position() -> Patch:
    """A takeover does not carry the required position into the new epoch."""
    original = records.takeover_record

    def takeover_record(ctx: Context, cause: str) -> LeaseRecord:
        return replace(original(ctx, cause), required=None)

    return patch_everywhere(original, takeover_record)


@mutant("restored-leader-only-in-bytes", violates=LOSS, schedule="restored-within-max-lag")
def leader_need_not_have_the_required_position() -> Patch:
    """A leader whose restored data lacks old commits is promoted, because it is within max_lag."""
    return patch_everywhere(acknowledged.lacks_required, lambda *_: False)


@mutant("redis-waits-for-lost-writes", violates=PROGRESS, schedule="redis-old-writes-are-gone")
def lost_redis_writes_stay_required() -> Patch:
    """A replica is not eligible without old writes that no Redis has any more."""
    return patch_everywhere(candidate.within_existing_data, lambda position, *_: position)


@mutant("stalled-redis-is-empty", violates=LOSS, schedule="redis-returns-during-a-stall")
def unreachable_redis_counts_as_empty() -> Patch:
    """The old writes of an unreachable Redis without an append-only file count as lost."""

    def within_existing_data(position: Position, group: GroupSpec, record: LeaseRecord, *args: object) -> Position:
        return min(position, candidate.last_leader_position(group, record, *args))  # type: ignore[arg-type]

    return patch_everywhere(candidate.within_existing_data, within_existing_data)
