from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from agent.decision import conditions, safeguards
from agent.decision.command import FenceService, PromoteService, RemoveVips, Resource, TakeLease
from agent.decision.context import MEMORY_INDEPENDENT_PROPERTIES, Context
from agent.decision.decide import Decision
from agent.decision.memory import Memory
from agent.decision.rules import TABLE
from agent.decision.situation import Situation
from agent.engines.rules import ENGINES, decide
from agent.toolkit.instant import Instant
from tests.scenarios.building import Scene, scene
from tests.scenarios.strategies import scenes

PROPERTY_SETTINGS = settings(derandomize=True, database=None, suppress_health_check=list(HealthCheck))
CLOCK_SLACK_NS = 3
"""A wake-up may be this much later than its time limit, because limits are compared as floats."""
Case = tuple[Scene, Memory]


def decision_for(case: Case) -> Decision:
    return decide(case[1], case[0].view, case[0].now)


def context(case: Case) -> Context:
    return Context(case[0].view, decision_for(case).memory, ENGINES["postgres"], case[0].now)


def outcome_of(decision: Decision) -> tuple[object, ...]:
    return decision.situation, tuple(r.name for r in decision.rules), decision.commands


# ------------------------------------------------------------------ properties of any view


@PROPERTY_SETTINGS
@given(scenes())
def test_decision_is_deterministic(case: Case) -> None:
    assert decision_for(case) == decision_for(case)


@PROPERTY_SETTINGS
@given(scenes())
def test_nothing_is_promoted_while_a_safeguard_forbids_it(case: Case) -> None:
    if any(isinstance(c, PromoteService) for c in decision_for(case).commands):
        assert safeguards.promotion_blockers(context(case)) == ()


@PROPERTY_SETTINGS
@given(scenes())
def test_cached_properties_declared_memory_independent_are_equal_with_an_empty_memory(case: Case) -> None:
    ctx = context(case)
    other = ctx.with_memory(Memory())
    for name in MEMORY_INDEPENDENT_PROPERTIES - ({"ranking", "forecast_ranking", "rejoin_step"} if ctx.record is None else set()):
        assert getattr(ctx, name) == getattr(Context(ctx.view, Memory(), ctx.engine, ctx.now), name), name
        assert name in ctx.__dict__
        assert getattr(other, name) == getattr(ctx, name)


@PROPERTY_SETTINGS
@given(scenes())
def test_at_most_one_command_runs_per_resource(case: Case) -> None:
    commands = decision_for(case).commands
    assert all(n == 1 for n in Counter(c.resource for c in commands).values())
    busy = {f.command.resource for f in case[0].view.in_flight}
    if not conditions.is_service_busy(context(case)):  # a follow command for a former leader is preempted
        busy.discard(Resource.SERVICE)
    assert not [c for c in commands if c.resource in busy and not isinstance(c, FenceService | RemoveVips)]


@PROPERTY_SETTINGS
@given(scenes())
def test_lease_of_another_node_is_taken_only_after_expiry_or_by_force(case: Case) -> None:
    if any(isinstance(c, TakeLease) for c in decision_for(case).commands):
        ctx = context(case)
        assert not ctx.is_led_by_other or (ctx.is_expired and ctx.has_quorum) or ctx.can_force_takeover
        assert not ctx.vetoes
        assert not ctx.may_be_writable
        assert ctx.record is not None
        assert not ctx.record.paused or ctx.is_holder_by_record


@PROPERTY_SETTINGS
@given(scenes(), st.lists(st.integers(0, 10**9), max_size=5))
def test_decision_for_the_same_view_does_not_change_before_its_wake_up_time(case: Case, extra_ns: list[int]) -> None:
    view = case[0].view
    now = case[0].now
    first = decision_for(case)
    assert first.wake_at.boot_ns > now.boot_ns
    assert first.wake_at.raw_ns > now.raw_ns
    for offset_ns in offsets_until(now, first.wake_at, extra_ns):
        later = Instant(now.boot_ns + offset_ns, now.raw_ns + offset_ns)
        assert outcome_of(decide(first.memory, view, later)) == outcome_of(first), f"changed {offset_ns / 1e9} s later"


def offsets_until(now: Instant, wake_up: Instant, extra_ns: list[int]) -> list[int]:
    """Return the time offsets before the wake-up at which to repeat the decision: every 50 ms, the latest possible, and `extra_ns`."""
    end_ns = max(0, wake_up.boot_ns - now.boot_ns - CLOCK_SLACK_NS)
    return sorted({*range(0, end_ns, 50_000_000), *(n for n in extra_ns if n < end_ns), end_ns})


# ------------------------------------------------------------------ the reason and the memory of a decision


def test_decision_reason_skips_rules_that_only_mark_a_resource_as_busy() -> None:
    late = scene({"node": "pg1", "held_lease": {"sent": "9s ago"}, "in_flight": ["RenewLease"]})
    assert decide(Memory(), late.view, late.now).reason == next(rule.sentence for rule in TABLE if rule.name == "fence-expired")
    quiet = scene()
    assert decide(Memory(), quiet.view, quiet.now).reason == Situation.FOLLOWING.sentence
    busy = scene({"in_flight": ["FollowLeader"]})
    assert decide(Memory(), busy.view, busy.now).reason == Situation.FOLLOWING.sentence


def test_memory_keeps_the_time_at_which_the_situation_began() -> None:
    healthy = scene()
    first = decide(Memory(), healthy.view, healthy.now).memory
    assert (first.situation, first.situation_since) == (Situation.FOLLOWING, healthy.now)
    later = decide(first, healthy.view, healthy.now.after(0.5)).memory
    assert later.situation_since == healthy.now
    unreachable = scene({"last_read_at": "9s ago"})
    assert decide(later, unreachable.view, unreachable.now.after(0.7)).memory.situation_since == unreachable.now.after(0.7)


@pytest.mark.parametrize(("state", "is_kept"), [("hung", True), ("unknown", True), ("standby", False)])
def test_failed_poll_does_not_reset_the_sync_standby_timer(state: str, is_kept: bool) -> None:
    leader = scene({"node": "pg1", "lease": {"sync_set": ["pg2"]}, "service": {"state": state}})
    since = leader.now.after(-2)
    assert decide(Memory(sync_missing_since=since), leader.view, leader.now).memory.sync_missing_since == (since if is_kept else None)


@pytest.mark.parametrize(
    ("name", "given_active", "given_ended"),
    [
        ("sync_missing_since", {"node": "pg1", "group": {"durability": "sync"}, "service": {"replicas": []}}, {"node": "pg1"}),
        ("sync_missing_since", {"node": "pg1", "service": {"sync_names": ["pg9"]}}, {"service": {"state": "down"}}),
        ("unwritable_since", {"node": "pg1", "service": {"state": "down"}}, {"node": "pg1"}),
        ("unwritable_since", {"node": "pg1", "service": {"state": "starting"}}, {"service": {"state": "down"}}),
        ("lease_free_since", {"lease": {"state": "vacated"}}, {}),
    ],
)
def test_timer_starts_with_its_condition_and_is_cleared_when_it_ends(
    name: str, given_active: dict[str, object], given_ended: dict[str, object]
) -> None:
    active = scene(given_active)
    ended = scene(given_ended)
    first = decide(Memory(), active.view, active.now).memory
    assert getattr(first, name) == active.now
    assert getattr(decide(first, active.view, active.now.after(2)).memory, name) == active.now
    assert getattr(decide(first, ended.view, ended.now).memory, name) is None


def test_crashed_primary_releases_the_lease_even_if_its_promotion_is_unrecorded() -> None:
    """It crashed between its promotion and the renewal that records it. By the record alone, it was never the primary."""
    unrecorded = {"node": "pg1", "lease": {"promotions": [[6, "pg1", 3, 2, 3000], [7, "pg1", 4, 3, 0]]}}
    down = {**unrecorded, "service": {"state": "down", "since": "0.02s ago"}, "outcomes": {"FenceService": {"ended": "0.01s ago"}}}
    promoted = scene(unrecorded)
    crashed = scene(down)
    memory = decide(Memory(), promoted.view, promoted.now).memory
    assert next(r.name for r in decide(memory, crashed.view, crashed.now).rules) == "release-lease"
    assert "release-lease" not in [r.name for r in decide(Memory(), crashed.view, crashed.now).rules]
