from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.conditions import must_stop_for_bootstrap
from agent.decision.election.succession import (
    bootstrap_ambiguity,
    can_adopt_running_primary,
    initial_sync_names,
    is_best_for_bootstrap,
    is_takeover_due,
    takeover_due_at,
)
from tests.scenarios.building import context
from tests.scenarios.values import merge
from tests.scenarios.view_parts import START

CONFIRMATIONS = {"pg1": {"position": [3, 10]}, "pg2": {"position": [3, 20]}, "pg3": {"position": "none"}}
STOPPED = {"stopped_for_epoch": 7, "upstream": "none"}
VACANT: Mapping[str, Any] = {"lease": {"state": "vacated", "moved": "0s ago"}, "service": STOPPED, "members": {"pg3": STOPPED}}


@pytest.mark.parametrize(
    ("node", "confirmations", "members", "is_best"),
    [
        ("pg2", CONFIRMATIONS, None, True),
        ("pg1", CONFIRMATIONS, None, False),
        ("edge1", CONFIRMATIONS, None, False),
        ("pg2", {"pg1": {}, "pg2": {"position": [3, 9000]}}, None, False),
        ("pg2", {**CONFIRMATIONS, "pg3": {**CONFIRMATIONS["pg3"], "incarnation": "an earlier life"}}, None, False),
        ("pg2", {**CONFIRMATIONS, "pg1": {"position": [3, 10], "system_identifier": "other"}}, None, False),
        ("pg2", {n: {"position": "none"} for n in CONFIRMATIONS}, None, False),
        ("pg1", CONFIRMATIONS, {"pg1": {}, "pg2": {"nofailover": True}, "pg3": {}}, True),
        ("pg1", CONFIRMATIONS, {"pg1": {}, "pg2": {"priority": 0}, "pg3": {}}, True),
        ("pg1", {"pg1": {}, "pg2": {}, "pg3": {}}, None, True),
    ],
)
def test_best_member_bootstraps_once_every_member_has_confirmed(
    node: str, confirmations: Mapping[str, Any], members: Mapping[str, Any] | None, is_best: bool
) -> None:
    group = {"witnesses": ["edge1"], **({} if members is None else {"members": members})}
    assert is_best_for_bootstrap(context({"node": node, "lease": "none", "group": group, "confirmations": confirmations})) is is_best


RUNNING_PRIMARY = {"state": "primary", "sealed": False, "upstream": "none", "position": [3, 10]}
OTHER_CONFIRMATIONS = {"pg1": {"position": [3, 10]}, "pg3": {"position": "none"}}


@pytest.mark.parametrize(
    ("change", "bootstraps"),
    [
        ({}, True),
        ({"confirmations": {"pg1": {"position": [3, 11]}}}, False),
        ({"confirmations": {"pg1": {"position": [3, 11]}}, "members": {"pg1": {"upstream": "pg2"}}}, True),
        ({"confirmations": {"pg1": {"position": [4, 9]}}}, False),
        ({"confirmations": {"pg1": {"system_identifier": "other"}}}, False),
        ({"service": {"sealed": True}}, False),
        ({"members": {"pg1": {"state": "primary"}}}, False),
        ({"group": {"members": {"pg1": {}, "pg2": {"nofailover": True}, "pg3": {}}}}, False),
        ({"group": {"engine": "redis"}}, False),
        ({"outcomes": {"FormGroup": {"ok": False, "ended": "9s ago", "failures": 2}}}, True),
        ({"outcomes": {"FormGroup": {"ok": False, "ended": "9s ago", "failures": 3}}}, False),
        ({"fences": {"armed": {"epoch": 1, "deadline": "in 1s"}}}, False),
    ],
)
def test_running_primary_is_adopted_at_bootstrap_or_else_stopped(change: Mapping[str, Any], bootstraps: bool) -> None:
    members = {"pg1": {"state": "standby"}, "pg3": {"state": "down"}}
    ctx = context(merge({"lease": "none", "service": RUNNING_PRIMARY, "confirmations": OTHER_CONFIRMATIONS, "members": members}, change))
    assert (can_adopt_running_primary(ctx) and is_best_for_bootstrap(ctx)) is bootstraps
    assert must_stop_for_bootstrap(ctx) is not bootstraps, "it is stopped only if it cannot be adopted"


def test_confirmation_of_a_member_that_now_accepts_writes_does_not_count() -> None:
    given = {
        "node": "pg1",
        "lease": "none",
        "confirmations": {**OTHER_CONFIRMATIONS, "pg2": {"position": [3, 9]}},
        "service": {"position": [3, 10]},
    }
    assert is_best_for_bootstrap(context(merge(given, {"members": {"pg2": {"state": "standby"}}})))
    assert not is_best_for_bootstrap(context(merge(given, {"members": {"pg2": {"state": "primary"}}})))


MASTER = [0, 1]
STALE = [0, 52]
EMPTY = [0, 0]
"""The positions of a primary reloaded from its append-only file, of a replica that was disconnected long ago, and of a new server."""


@pytest.mark.parametrize(
    ("confirmations", "first_leader", "reason"),
    [
        ({"pg1": (MASTER, "a", True), "pg2": (STALE, "b", False)}, "pg1", ""),
        ({"pg1": (MASTER, "a", True), "pg2": (STALE, "b", True)}, None, "whether pg1 or pg2"),
        ({"pg1": (MASTER, "a", False), "pg2": (STALE, "b", False)}, None, "whether pg1 or pg2"),
        ({"pg1": (MASTER, "a", False), "pg2": (STALE, "a", False)}, "pg2", ""),
        ({"pg1": (EMPTY, "", True), "pg2": (STALE, "b", False)}, "pg2", ""),
        ({"pg1": (EMPTY, "", True), "pg2": (EMPTY, "", True)}, "pg1", ""),
        ({"pg1": ([2, 9], "a", False), "pg2": ([3, 1], "b", False)}, "pg2", ""),
        ({"pg1": (EMPTY, "", False), "pg2": (EMPTY, "", False), "pg3": (MASTER, "c", True)}, None, "pg3 has the newest data, but"),
    ],
)
def test_bootstrap_compares_redis_offsets_only_within_the_same_replication_id(
    confirmations: Mapping[str, Any], first_leader: str | None, reason: str
) -> None:
    all_confirmations = {"pg3": (EMPTY, "", False), **confirmations}
    given = {
        name: {"position": position, "replication_id": replication_id, "took_writes": was_primary}
        for name, (position, replication_id, was_primary) in all_confirmations.items()
    }
    group = {"engine": "redis", "witnesses": [], "members": {"pg1": {}, "pg2": {}, "pg3": {"nofailover": True}}}
    contexts = {node: context({"node": node, "lease": "none", "group": group, "confirmations": given}) for node in given}
    assert [node for node, ctx in contexts.items() if is_best_for_bootstrap(ctx)] == ([] if first_leader is None else [first_leader])
    assert all(reason in bootstrap_ambiguity(ctx) and bool(reason) is bool(bootstrap_ambiguity(ctx)) for ctx in contexts.values())


def takeover_due_s(change: Mapping[str, Any]) -> float | None:
    due_at = takeover_due_at(context(merge(VACANT, change)))
    return None if due_at is None else round((due_at.boot_ns - START.boot_ns) / 1e9, 3)


@pytest.mark.parametrize(
    ("change", "seconds"),
    [
        ({}, 0.0),
        ({"node": "pg3", "members": {"pg2": STOPPED}}, 0.5),
        ({"members": {"pg3": {"stopped_for_epoch": 6}}}, 0.3),
        ({"service": {"stopped_for_epoch": None}}, None),
        ({"lease": {"state": "held"}}, None),
        ({"lease": {"key": "absent"}}, None),
        ({"lease": {"heir": "pg2", "final_position": [3, 5000]}}, 0.0),
        ({"lease": {"heir": "pg2"}}, 15.611),
        ({"lease": {"heir": "pg2"}, "members": {"pg1": {**STOPPED, "state": "standby", "position": [3, 5000]}}}, 0.0),
        ({"lease": {"heir": "pg2"}, "members": {"pg1": {"heard": "9s ago"}}}, 0.0),
        ({"lease": {"heir": "pg2", "final_position": [3, 5001]}}, 15.611),
        ({"lease": {"heir": "pg2", "final_position": [3, 5001]}, "members": {"pg1": {"is_shutting_down": True}}}, 5.611),
        ({"lease": {"heir": "pg3", "final_position": [3, 5000]}}, 5.611),
        ({"node": "pg3", "members": {"pg2": STOPPED}, "lease": {"heir": "pg2", "final_position": [3, 5000]}}, 6.111),
    ],
)
def test_takeover_time_depends_on_rank_final_positions_and_switchover_target(change: Mapping[str, Any], seconds: float | None) -> None:
    assert takeover_due_s(change) == seconds


def test_takeover_is_due_only_for_an_eligible_member_after_its_delay() -> None:
    assert is_takeover_due(context(VACANT))
    assert not is_takeover_due(context(merge(VACANT, {"node": "pg3", "members": {"pg2": STOPPED}})))
    assert not is_takeover_due(context(merge(VACANT, {"service": {"stopped_for_epoch": None}})))


@pytest.mark.parametrize(
    ("change", "names"),
    [
        ({"group": {"durability": "async"}, "lease": {"sync_set": None}}, None),
        ({}, ("pg2",)),
        ({"members": {"pg2": {"position": [3, 4999]}}}, ("pg3",)),
        ({"members": {"pg2": {"position": [3, 5001]}}}, ("pg3",)),  # pg2 must be rewound first
        ({"members": {"pg2": {"position": [3, 5001]}, "pg3": "none"}}, ()),
        ({"members": {"pg2": {"heard": "4s ago"}}}, ("pg3",)),
        ({"members": {"pg2": {"state": "down"}, "pg3": {"position": "none"}}}, ("pg3",)),
        ({"members": {"pg2": "none", "pg3": "none"}}, ()),
        ({"group": {"members": {"pg1": {}, "pg2": {"priority": 0}, "pg3": {"nofailover": True}}}}, ()),
        ({"lease": {"sync_set": ["pg3"]}}, ("pg3",)),
        ({"held_lease": {"attempts": [{"sync_set": ["pg3"]}]}}, ("pg3",)),
    ],
)
def test_initial_synchronous_standby_is_the_recorded_or_best_one(change: Mapping[str, Any], names: tuple[str, ...] | None) -> None:
    base = {
        "node": "pg1",
        "group": {"durability": "sync", "witnesses": ["edge1"]},
        "lease": {"sync_set": []},
        "service": {"state": "standby"},
    }
    assert initial_sync_names(context(merge(base, change))) == names


def test_waits_for_standby_positions_and_for_the_switchover_target_run_concurrently() -> None:
    """The wait for positions counts from when the lease became free.

    Otherwise a second wait, which has no timer, would follow the first.
    """
    given = {
        "node": "pg3",
        "members": {"pg1": {"is_shutting_down": True}, "pg2": {"upstream": "none"}},
        "lease": {"moved": "5.7s ago", "heir": "pg2", "final_position": [3, 9000]},
    }
    assert takeover_due_s(given) == -0.089
