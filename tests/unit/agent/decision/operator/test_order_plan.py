"""Plans, refusals and advice for `failover`, `recover` and `reinit`. The simulator tests how orders are carried out."""

from dataclasses import replace
from typing import Any

import pytest

from agent.decision.command import RejoinMode
from agent.decision.context import Context
from agent.decision.forecast import failover_forecast
from agent.decision.lease import Position
from agent.decision.memory import Memory
from agent.decision.operator.order import OrderKind, OrderRequest
from agent.decision.operator.order_advice import advice, best_in_site
from agent.decision.operator.order_plan import plan
from agent.decision.replication.divergence import extra_bytes
from agent.decision.transaction import Entry
from agent.decision.view import Branch, MemberView, ServiceState
from agent.engines.rules import ENGINES
from tests.scenarios.building import scene
from tests.scenarios.view_parts import START

WALL_S = 1_800_000_000.0
FAILOVER = OrderRequest(OrderKind.FAILOVER, "pg2")
RECOVER = OrderRequest(OrderKind.RECOVER, "pg2")
REINIT = OrderRequest(OrderKind.REINIT, "pg2", rewind=True)
WITHOUT_PG1 = replace(RECOVER, assume_down=("pg1",))
STOPPED = {"upstream": "none", "stopped_for_epoch": 7}
UNKNOWN = {"state": "unknown", "problem": 'database "postgres" does not exist'}
UNQUERIED = {"service": {"state": "unknown"}, "members": {"pg1": UNKNOWN, "pg3": UNKNOWN}}


def dead_leader(
    ago_s: int = 70, *, lease: dict[str, Any] | None = None, pg3: dict[str, Any] | None = None, **extra_sections: Any
) -> dict[str, Any]:
    """Return a scenario in which the leader died with an empty sync set, 4,000 bytes ahead of pg2."""
    return {
        "group": {"durability": "sync"},
        "lease": {"moved": f"{ago_s}s ago", "sync_set": [], "wrote_to": [3, 9000], **(lease or {})},
        "observation": {"writable": False},
        "votes": {"pg2": "down", "pg3": "down"},
        "service": STOPPED,
        "members": {"pg1": {"heard": f"{ago_s}s ago"}, "pg2": {"last_write_wall_s": WALL_S - ago_s - 4}, "pg3": STOPPED | (pg3 or {})},
    } | extra_sections


def context(given: dict[str, Any]) -> Context:
    built_scene = scene(given)
    return Context(built_scene.view, Memory(), ENGINES[built_scene.view.group.engine], built_scene.now)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, None),
        (dead_leader(lease={"sync_set": ["pg3"]}), None),
        (dead_leader(3, votes={}), None),
        (dead_leader(), FAILOVER),
        (dead_leader(pg3={"position": [3, 6000]}), replace(FAILOVER, node="pg3")),
        (dead_leader(pg3={"position": [3, 6000], "diverged": True}), FAILOVER),
        (dead_leader(lease={"paused": True}), WITHOUT_PG1),
        (dead_leader(pg3={"heard": "70s ago"}), replace(RECOVER, assume_down=("pg1", "pg3"))),
        (dead_leader(orders=[{"kind": "failover"}]), None),
        ({"lease": {"paused": True}}, None),
        (UNQUERIED, None),
        ({"lease": {"key": "unreadable"}}, replace(RECOVER, node="pg1")),
        ({"members": {"pg3": {"diverged": True, "upstream": "none"}}}, replace(REINIT, node="pg3")),
        ({"members": {"pg3": {"system_identifier": "1", "upstream": "none"}}}, replace(REINIT, node="pg3", rewind=False)),
    ],
)
def test_advised_command_is_never_refused(given: dict[str, Any], expected: OrderRequest | None) -> None:
    advised = advice(context(given), WALL_S)
    assert (advised and advised.plan.request, (advised and advised.plan.refusal) or "") == (expected, "")


@pytest.mark.parametrize(
    ("given", "request_", "fragment"),
    [
        (dead_leader(), replace(FAILOVER, node="pg9"), "pg9"),
        ({}, FAILOVER, "quorate switchover pg-main --to pg2"),
        ({}, RECOVER, "quorate switchover pg-main --to pg2"),
        (dead_leader(lease={"sync_set": ["pg3"]}), FAILOVER, "pg3"),
        (dead_leader(lease={"paused": True}), FAILOVER, "quorate resume pg-main"),
        (dead_leader(votes={"pg2": "down"}), FAILOVER, "1 of the 2"),
        (dead_leader(pg3={"sightings": [["pg1", 7, 0.1]]}), FAILOVER, "pg1"),
        (dead_leader(service=STOPPED | {"position": [2, 3500]}), FAILOVER, "quorate recover pg-main --to pg2"),
        *((dead_leader(pg3={"is_too_old": True}), request, "pg3") for request in (FAILOVER, WITHOUT_PG1, REINIT)),
        (dead_leader(), RECOVER, "--assume-down pg1`"),
        (dead_leader(50), WITHOUT_PG1, "10 s"),
        (dead_leader(connected_since="20s ago"), WITHOUT_PG1, "40 s"),
        (dead_leader(), replace(RECOVER, assume_down=("pg1", "pg3")), "pg3"),
        (dead_leader(), replace(RECOVER, assume_down=("pg1", "pg9")), "pg9"),
        (dead_leader(pg3={"upstream": "pg1"}), WITHOUT_PG1, "pg3"),
        (dead_leader(), REINIT, "no primary"),
        ({}, replace(REINIT, node="pg1"), "pg1"),
    ],
)
def test_refused_failover_or_recovery_states_the_reason(given: dict[str, Any], request_: OrderRequest, fragment: str) -> None:
    planned = plan(context(given), request_, WALL_S)
    assert planned.order is None
    assert fragment in planned.refusal.sentence


def test_a_lease_of_a_newer_version_is_never_replaced() -> None:
    ctx = context({"lease": {"key": "unreadable"}})
    newer = replace(ctx.view, lease=replace(ctx.view.lease, entry=Entry(b'{"protocol": 4}', 9)))
    assert plan(ctx, RECOVER, WALL_S).order is not None
    assert plan(Context(newer, Memory(), ctx.engine, ctx.now), RECOVER, WALL_S).order is None


def test_forced_failover_plan_states_the_data_loss_in_bytes_and_seconds() -> None:
    order = plan(context(dead_leader()), FAILOVER, WALL_S).order
    assert order is not None
    assert order.loss is not None
    assert (order.loss.lost_bytes, order.loss.since_wall_s, order.loss.lost_s) == (4000, WALL_S - 74, 75.0)


def test_plan_token_changes_with_the_facts_but_not_with_time() -> None:
    ctx = context(dead_leader())
    token = plan(ctx, WITHOUT_PG1, WALL_S).token
    assert plan(Context(ctx.view, Memory(), ctx.engine, ctx.now.after(1)), WITHOUT_PG1, WALL_S + 1).token == token
    for changed in (dead_leader(65), dead_leader(lease={"wrote_to": [3, 9500]}), dead_leader(pg3={"knows_epoch": 8})):
        assert plan(context(changed), WITHOUT_PG1, WALL_S).token not in ("", token)


@pytest.mark.parametrize(
    ("service", "node", "keeps_primary", "loses_data"),
    [({}, "pg1", True, False), ({}, "pg2", False, False), ({"upstream": "none", "position": [3, 4000]}, "pg2", False, True)],
)
def test_recovery_keeps_a_running_primary_only_if_it_is_the_named_member(
    service: dict[str, Any], node: str, keeps_primary: bool, loses_data: bool
) -> None:
    order = plan(context({"lease": {"key": "absent"}, "service": service}), replace(RECOVER, node=node), WALL_S).order
    assert order is not None
    assert (order.keeps_primary, order.epoch, order.loss is not None) == (keeps_primary, 7 if keeps_primary else 8, loses_data)


@pytest.mark.parametrize(("free_bytes", "last_mode", "loses_data"), [(900, RejoinMode.COPY, False), (899, RejoinMode.REPLACE, True)])
def test_reinit_plans_to_delete_the_old_data_first_only_if_disk_space_is_short(
    free_bytes: int, last_mode: RejoinMode, loses_data: bool
) -> None:
    order = plan(context({"members": {"pg1": {"storage": [900, 0]}, "pg2": {"storage": [900, free_bytes]}}}), REINIT, WALL_S).order
    assert order is not None
    assert (order.modes, order.loss is not None) == ((RejoinMode.REWIND, last_mode), loses_data)


@pytest.mark.parametrize(
    ("position", "history", "extra"),
    [
        ((3, 4000), [(1, 1000), (2, 3000)], 0),
        ((3, 5200), [(1, 1000), (2, 3000)], 200),
        ((2, 3000), [(1, 1000)], 0),
        ((2, 3500), [(1, 1000)], 500),
        ((3, 2900), [(1, 1000), (2, 2500)], 400),
        ((4, 6000), [(1, 1000), (2, 3000), (3, 4500)], 1500),
        ((0, 70), [], 70),
    ],
)
def test_diverged_bytes_are_counted_from_the_timeline_fork(position: tuple[int, int], history: list[tuple[int, int]], extra: int) -> None:
    base = MemberView("a", START, "", ServiceState.PRIMARY, Position(3, 5000), (Branch(1, 1000), Branch(2, 3000)))
    assert extra_bytes(replace(base, position=Position(*position), history=tuple(Branch(*branch) for branch in history)), base) == extra


def test_position_required_of_the_failover_target_excludes_a_partial_wal_record() -> None:
    given = dead_leader(lease={"paused": True})
    given["members"]["pg3"]["replay_lag_bytes"] = 300
    order = plan(context(given), replace(WITHOUT_PG1, node="pg3"), WALL_S).order
    assert order is not None
    assert order.position == Position(3, 4700)


def test_no_recovery_is_advised_while_a_primary_runs_under_another_coordinator() -> None:
    ctx = context(dead_leader(lease={"key": "absent"}))
    advised = advice(Context(replace(ctx.view, seen_writing={"pg1": ctx.now}), Memory(), ctx.engine, ctx.now), WALL_S)
    assert advised is not None
    assert (advised.when_to_run, advised.plan.order) == ("", None)


def test_agents_are_not_taken_for_dead_while_the_coordinator_accepts_no_heartbeat() -> None:
    ctx = context(dead_leader(pg3={"heard": "70s ago"}))
    locked = replace(ctx.view, coordination=replace(ctx.view.coordination, is_write_failing=True))
    ctx = Context(locked, Memory(), ctx.engine, ctx.now)
    assert advice(ctx, WALL_S) is None
    assert failover_forecast(ctx).blocking[0] == "pg2 cannot write to the coordinator"


def loss_of(given: dict[str, Any], request: OrderRequest) -> tuple[float | None, float | None]:
    order = plan(context(given), request, WALL_S).order
    assert order is not None
    assert order.loss is not None
    return order.loss.since_wall_s, order.loss.lost_s


def test_data_loss_has_no_upper_bound_while_a_primary_runs_or_the_clocks_disagree() -> None:
    standby = {"upstream": "none", "position": [3, 4000]}
    beside_a_primary = {"lease": {"key": "absent"}, "service": standby, "members": {"pg2": {"last_write_wall_s": WALL_S - 9}}}
    assert loss_of(beside_a_primary, RECOVER) == (WALL_S - 9, None)
    skewed_clock = dead_leader()
    skewed_clock["members"]["pg2"]["last_write_wall_s"] = WALL_S + 30
    assert loss_of(skewed_clock, FAILOVER) == (WALL_S + 30, None)


@pytest.mark.parametrize(
    ("recorded", "connected_since", "expected"),
    [(5000, "200s ago", (WALL_S - 79, 80.0)), (9000, "200s ago", (None, None)), (5000, "70s ago", (None, None))],
)
def test_redis_data_loss_has_a_start_time_only_if_the_replica_was_seen_caught_up(
    recorded: int, connected_since: str, expected: object
) -> None:
    lease = {"paused": True, "sync_set": None, "wrote_to": [3, recorded]}
    assert loss_of(dead_leader(lease=lease, group={"engine": "redis"}, connected_since=connected_since), WITHOUT_PG1) == expected


@pytest.mark.parametrize(
    ("settings", "pg2", "pg3", "expected"),
    [
        ({}, {"is_delayed": True}, {}, "pg3"),
        ({}, {"is_delayed": True, "position": [3, 6000]}, {}, "pg3"),
        ({}, {"is_delayed": True, "position": [3, 9_000_000]}, {}, "pg3"),
        ({"nofailover": True}, {"position": [3, 6000]}, {}, "pg3"),
        ({"nofailover": True}, {"position": [3, 9_000_000]}, {}, "pg2"),
        ({}, {"is_delayed": True}, {"heard": "70s ago"}, "pg2"),
    ],
)
def test_site_recovery_prefers_a_member_that_is_eligible_for_failover(
    settings: dict[str, Any], pg2: dict[str, Any], pg3: dict[str, Any], expected: str
) -> None:
    group = {"sites": {"of": {"pg2": "west", "pg3": "west"}}, "members": {"pg1": {}, "pg2": settings, "pg3": {}}}
    given = dead_leader(group=group, node="pg1", service={"state": "down"}, members={"pg2": pg2, "pg3": pg3})
    assert best_in_site(context(given), "west") == expected


def test_a_planned_move_never_chooses_a_delayed_standby() -> None:
    given = {"node": "pg1", "group": {"sites": {"of": {"pg3": "west"}}}}
    assert best_in_site(context(given), "west") == "pg3"
    assert best_in_site(context(given | {"members": {"pg3": {"is_delayed": True}}}), "west") is None


def test_recovery_advice_names_the_last_primary_while_its_append_only_file_is_not_loaded() -> None:
    stopped = {"state": "down", "position": "none", "is_append_only": True}
    advised = advice(context({"group": {"engine": "redis"}, "lease": {"key": "unreadable"}, "members": {"pg1": stopped}}), WALL_S)
    assert advised is not None
    assert advised.plan.request == replace(RECOVER, node="pg1")


def test_advice_does_not_prefer_the_unloaded_file_of_a_primary_whose_successor_is_only_reserved() -> None:
    replaced = {"state": "down", "position": "none", "is_append_only": True, "knows_epoch": 6}
    lease = {"state": "vacated", "holder": "pg3", "wrote_to": [4, 90_000_000], "promotions": [[6, "pg1", 3, 2, 3000], [7, "pg3", 4, 3, 0]]}
    followed_pg3 = STOPPED | {"position": [4, 6000]}
    given = {"group": {"engine": "redis"}, "lease": lease, "service": followed_pg3, "members": {"pg1": replaced, "pg3": STOPPED}}
    advised = advice(context(given), WALL_S)
    assert advised is not None
    assert advised.plan.request.node == "pg2"


@pytest.mark.parametrize(("position", "is_reloaded", "is_named"), [([0, 1], True, True), ([2, 1], True, False), ([0, 0], False, False)])
def test_advice_points_out_a_last_primary_with_a_file_of_unknown_age(position: list[int], is_reloaded: bool, is_named: bool) -> None:
    restarted = {"state": "standby", "position": position, "is_reloaded": is_reloaded}
    advised = advice(context({"group": {"engine": "redis"}, "lease": {"key": "unreadable"}, "members": {"pg1": restarted}}), WALL_S)
    assert advised is not None
    assert (advised.plan.request, "pg1" in advised.when_to_run) == (RECOVER, is_named)


@pytest.mark.parametrize(("promoted", "is_named"), [("pg1", True), ("pg3", False)])
def test_advice_finds_the_last_redis_primary_after_an_epoch_without_a_promotion(promoted: str, is_named: bool) -> None:
    restarted = {"state": "standby", "position": [0, 1], "is_reloaded": True, "knows_epoch": 6}
    lease = {"state": "vacated", "holder": "pg3" if is_named else "pg1", "wrote_to": [3, 90_000_000]}
    lease["promotions"] = [[6, promoted, 3, 2, 3000], [7, lease["holder"], 4, 3, 0]]
    members = {"pg1": restarted, "pg3": STOPPED}
    advised = advice(context({"group": {"engine": "redis"}, "lease": lease, "service": STOPPED, "members": members}), WALL_S)
    assert advised is not None
    assert ("pg1" in advised.when_to_run) is is_named


@pytest.mark.parametrize(
    ("is_strict", "pg3", "warnings"),
    [(False, {"is_delayed": True}, 0), (True, {}, 0), (True, {"is_delayed": True}, 1), (True, {"position": [3, 6000]}, 1)],
)
def test_a_plan_warns_if_commits_will_wait(is_strict: bool, pg3: dict[str, Any], warnings: int) -> None:
    ctx = context(dead_leader(pg3=pg3))
    view = replace(ctx.view, group=replace(ctx.group, is_strict=is_strict))
    planned = plan(Context(view, Memory(), ctx.engine, ctx.now), FAILOVER, WALL_S)
    assert planned.order is not None
    assert sum("sync_timeout" in warning for warning in planned.warnings) == warnings


def test_a_plan_warns_before_it_promotes_a_delayed_standby() -> None:
    planned = plan(context(dead_leader(pg3={"is_delayed": True})), replace(FAILOVER, node="pg3"), WALL_S)
    assert ["delayed" in warning for warning in planned.warnings] == [True]


def test_refusal_carries_the_wait_and_the_suggested_recovery_as_data():
    assert plan(context(dead_leader(50)), WITHOUT_PG1, WALL_S).refusal.retry_after_s == 10
    refusal = plan(context(dead_leader()), RECOVER, WALL_S).refusal
    assert (refusal.suggested, refusal.retry_after_s) == (WITHOUT_PG1, None)
