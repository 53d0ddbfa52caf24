from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.conditions import must_stop_for_bootstrap
from agent.decision.succession import (
    bootstrap_ambiguity,
    can_adopt_running_primary,
    initial_sync_names,
    is_best_for_bootstrap,
    is_takeover_due,
    takeover_due_at,
)
from tests.scenarios.building import context
from tests.scenarios.pieces import START
from tests.scenarios.words import merge

WORDS = {"pg1": {"position": [3, 10]}, "pg2": {"position": [3, 20]}, "pg3": {"position": "none"}}
STOPPED = {"stopped_for_epoch": 7, "upstream": "none"}
VACANT: Mapping[str, Any] = {"lease": {"state": "vacated", "moved": "0s ago"}, "service": STOPPED, "members": {"pg3": STOPPED}}


@pytest.mark.parametrize(
    ("node", "words", "members", "first"),
    [
        ("pg2", WORDS, None, True),
        ("pg1", WORDS, None, False),
        ("edge1", WORDS, None, False),
        ("pg2", {"pg1": {}, "pg2": {"position": [3, 9000]}}, None, False),
        ("pg2", {**WORDS, "pg3": {**WORDS["pg3"], "incarnation": "an earlier life"}}, None, False),
        ("pg2", {**WORDS, "pg1": {"position": [3, 10], "system_identifier": "other"}}, None, False),
        ("pg2", {n: {"position": "none"} for n in WORDS}, None, False),
        ("pg1", WORDS, {"pg1": {}, "pg2": {"nofailover": True}, "pg3": {}}, True),
        ("pg1", WORDS, {"pg1": {}, "pg2": {"priority": 0}, "pg3": {}}, True),
        ("pg1", {"pg1": {}, "pg2": {}, "pg3": {}}, None, True),
    ],
)
def test_the_best_one_forms_when_every_word_is_there(
    node: str, words: Mapping[str, Any], members: Mapping[str, Any] | None, first: bool
) -> None:
    group = {"witnesses": ["edge1"], **({} if members is None else {"members": members})}
    assert is_best_for_bootstrap(context({"node": node, "lease": "none", "group": group, "confirmations": words})) is first


RUNS = {"state": "primary", "sealed": False, "upstream": "none", "position": [3, 10]}
OTHERS = {"pg1": {"position": [3, 10]}, "pg3": {"position": "none"}}


@pytest.mark.parametrize(
    ("change", "forms"),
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
def test_a_primary_that_runs_forms_the_group_around_itself(change: Mapping[str, Any], forms: bool) -> None:
    members = {"pg1": {"state": "standby"}, "pg3": {"state": "down"}}
    ctx = context(merge({"lease": "none", "service": RUNS, "confirmations": OTHERS, "members": members}, change))
    assert (can_adopt_running_primary(ctx) and is_best_for_bootstrap(ctx)) is forms
    assert must_stop_for_bootstrap(ctx) is not forms, "it is stopped only if it cannot be adopted"


def test_nobody_counts_the_word_of_one_that_takes_writes_by_now() -> None:
    given = {"node": "pg1", "lease": "none", "confirmations": {**OTHERS, "pg2": {"position": [3, 9]}}, "service": {"position": [3, 10]}}
    assert is_best_for_bootstrap(context(merge(given, {"members": {"pg2": {"state": "standby"}}})))
    assert not is_best_for_bootstrap(context(merge(given, {"members": {"pg2": {"state": "primary"}}})))


MASTER = [0, 1]
STALE = [0, 52]
EMPTY = [0, 0]
"""The positions of a primary reloaded from its append-only file, of a replica that was disconnected long ago, and of a new server."""


@pytest.mark.parametrize(
    ("words", "founder", "why"),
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
def test_offsets_decide_only_within_one_replication_id(words: Mapping[str, Any], founder: str | None, why: str) -> None:
    all_words = {"pg3": (EMPTY, "", False), **words}
    given = {
        name: {"position": position, "replication_id": replication_id, "took_writes": was_primary}
        for name, (position, replication_id, was_primary) in all_words.items()
    }
    group = {"engine": "redis", "witnesses": [], "members": {"pg1": {}, "pg2": {}, "pg3": {"nofailover": True}}}
    asked = {node: context({"node": node, "lease": "none", "group": group, "confirmations": given}) for node in given}
    assert [node for node, ctx in asked.items() if is_best_for_bootstrap(ctx)] == ([] if founder is None else [founder])
    assert all(why in bootstrap_ambiguity(ctx) and bool(why) is bool(bootstrap_ambiguity(ctx)) for ctx in asked.values())


def turn_s(change: Mapping[str, Any]) -> float | None:
    turn = takeover_due_at(context(merge(VACANT, change)))
    return None if turn is None else round((turn.boot_ns - START.boot_ns) / 1e9, 3)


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
        ({"lease": {"heir": "pg2"}}, 0.0),
        ({"lease": {"heir": "pg2", "final_position": [3, 5001]}}, 5.611),
        ({"lease": {"heir": "pg3", "final_position": [3, 5000]}}, 5.611),
        ({"node": "pg3", "members": {"pg2": STOPPED}, "lease": {"heir": "pg2", "final_position": [3, 5000]}}, 6.111),
    ],
)
def test_when_the_turn_of_this_node_comes(change: Mapping[str, Any], seconds: float | None) -> None:
    assert turn_s(change) == seconds


def test_chosen_is_who_is_in_the_order_and_whose_turn_has_come() -> None:
    assert is_takeover_due(context(VACANT))
    assert not is_takeover_due(context(merge(VACANT, {"node": "pg3", "members": {"pg2": STOPPED}})))
    assert not is_takeover_due(context(merge(VACANT, {"service": {"stopped_for_epoch": None}})))


@pytest.mark.parametrize(
    ("change", "names"),
    [
        ({"group": {"durability": "async"}, "lease": {"sync_set": None}}, None),
        ({}, ("pg2",)),
        ({"members": {"pg3": {"position": [3, 5001]}}}, ("pg3",)),
        ({"members": {"pg2": {"heard": "4s ago"}}}, ("pg3",)),
        ({"members": {"pg2": {"state": "down"}, "pg3": {"position": "none"}}}, ("pg3",)),
        ({"members": {"pg2": "none", "pg3": "none"}}, ()),
        ({"group": {"members": {"pg1": {}, "pg2": {"priority": 0}, "pg3": {"nofailover": True}}}}, ()),
        ({"lease": {"sync_set": ["pg3"]}}, ("pg3",)),
        ({"held_lease": {"attempts": [{"sync_set": ["pg3"]}]}}, ("pg3",)),
    ],
)
def test_whom_the_first_commits_wait_for(change: Mapping[str, Any], names: tuple[str, ...] | None) -> None:
    base = {
        "node": "pg1",
        "group": {"durability": "sync", "witnesses": ["edge1"]},
        "lease": {"sync_set": []},
        "service": {"state": "standby"},
    }
    assert initial_sync_names(context(merge(base, change))) == names


def test_while_an_heir_is_waited_for_the_others_positions_had_time_enough() -> None:
    """The wait for positions counts from when the lease became free.

    Otherwise a second wait, which has no timer, would follow the first.
    """
    waited = {
        "node": "pg3",
        "members": {"pg2": {"upstream": "none"}},
        "lease": {"moved": "5.7s ago", "heir": "pg2", "final_position": [3, 9000]},
    }
    assert turn_s(waited) == -0.089
