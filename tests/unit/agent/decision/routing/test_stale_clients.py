"""Tests when a former primary disconnects its clients, over an hour in which the leader's routes are right or wrong."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.decision.command import DisconnectClients
from agent.decision.decide import decide
from agent.decision.memory import Memory
from agent.decision.routing.stale_clients import must_disconnect
from agent.decision.view import Outcome
from agent.engines.rules import ENGINES
from tests.scenarios.building import build, context
from tests.scenarios.values import resolve

TIMES_S = (*range(60), *range(60, 220, 4), *range(300, 4000, 100))


def disconnections(
    is_right: Callable[[int], bool], *, dns_ttl: str = "5s", ok: bool = True, last_primary_epoch: int | None = 6
) -> list[int]:
    """Return the seconds at which pg2 disconnects its clients. pg1 begins to update its two routes at 0, and one of them is right."""
    memory = Memory(last_primary_epoch=last_primary_epoch)
    outcomes: dict[str, Outcome] = {}
    times_s: list[int] = []
    for at_s in TIMES_S:
        given = {"group": {"dns_ttl": dns_ttl}, "members": {"pg1": {"points_here": [True, is_right(at_s)]}}}
        scene = build(resolve(given, at_s), at_s)
        decision = decide(memory, replace(scene.view, outcomes=outcomes), ENGINES["postgres"], scene.now)
        memory = decision.memory
        for command in decision.commands:
            if isinstance(command, DisconnectClients):
                times_s.append(at_s)
                outcomes = {command.stored_as: Outcome(command, ok, scene.now, failures=0 if ok else len(times_s))}
    return times_s


@pytest.mark.parametrize(
    ("is_right", "expected"),
    [
        pytest.param(lambda at_s: at_s >= 2, [9], id="an ordinary switchover"),
        pytest.param(lambda at_s: at_s >= 25, [10, 20, 32], id="a pending change"),
        pytest.param(lambda _: False, [10, 20, 40, 80, 160], id="a dead proxy"),
        pytest.param(lambda at_s: at_s >= 3000, [10, 20, 40, 80, 160, 3100], id="a dead proxy that returns"),
        pytest.param(lambda at_s: not 30 <= at_s < 45, [7, 52], id="a late update of the former leader"),
        pytest.param(lambda at_s: not 300 <= at_s < 400, [7], id="a fault long after the failover"),
    ],
)
def test_clients_are_disconnected_until_the_routes_are_right(is_right: Callable[[int], bool], expected: list[int]) -> None:
    assert disconnections(is_right) == expected


def test_no_client_is_disconnected_before_cached_answers_can_have_expired() -> None:
    assert disconnections(lambda _: False, dns_ttl="48s") == [50, 100, 200, 400, 800]


def test_standby_that_was_never_the_primary_keeps_its_readers() -> None:
    assert disconnections(lambda at_s: at_s >= 25, last_primary_epoch=None) == []


def test_failed_disconnections_are_bounded_and_leave_the_last_one_to_be_tried() -> None:
    assert disconnections(lambda at_s: at_s >= 3000, ok=False) == [10, 11, 12, 24, 48, 96, 192, 3100]


@pytest.mark.parametrize(("is_final", "is_due"), [(True, False), (False, True)])
def test_later_epoch_disconnects_only_if_the_final_disconnection_is_still_owed(is_final: bool, is_due: bool) -> None:
    outcomes = {"DisconnectClients": {"command": {"epoch": 6, "is_final": is_final}}}
    ctx = context({"outcomes": outcomes}, 60, rerouting_since=0, rerouted_since=0)
    assert must_disconnect(ctx.with_memory(replace(ctx.memory, last_primary_epoch=5))) is is_due


def test_standby_that_restarts_after_the_final_disconnection_keeps_its_readers() -> None:
    ctx = context({"outcomes": {"DisconnectClients": {"ended": "60s ago"}}}, 60, rerouting_since=10, rerouted_since=20)
    assert not must_disconnect(ctx.with_memory(replace(ctx.memory, last_primary_epoch=6)))
