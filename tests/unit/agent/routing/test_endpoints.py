"""Tests the loop that points endpoints at the leader. It runs on virtual time, so nothing sleeps."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.endpoint import EndpointEvent, EndpointEventKind, RateLimited, Superseded
from agent.decision.view import CircuitState, EndpointView
from agent.routing.endpoints import (
    BOOTSTRAP_HINT,
    CLOSE_TIMEOUT_S,
    MAX_RETRY_AFTER_S,
    POLL_INTERVAL_S,
    READ_TIMEOUT_S,
    UPDATE_TIMEOUT_S,
    LeaderEndpoints,
)
from agent.simulation.loop import VirtualLoop
from agent.toolkit.instant import NANOSECONDS, Instant
from tests.guards import GUARD, no_step
from tests.unit.agent.group.standing import LEADER
from tests.unit.agent.group.standing import StandInEndpoint as StandIn


class World:
    """Endpoints on a virtual event loop, with a clock that only `advance` moves."""

    def __init__(self, *endpoints: StandIn) -> None:
        self.seconds = 0.0
        self.loop = VirtualLoop(lambda: self.seconds)
        self.views: tuple[EndpointView, ...] = ()
        self.news: list[EndpointEvent] = []
        self.endpoints = LeaderEndpoints(endpoints, LEADER, self, self._take, self.news.append)

    def _take(self, views: tuple[EndpointView, ...]) -> None:
        self.views = views

    def now(self) -> Instant:
        return Instant(round(self.seconds * NANOSECONDS), round(self.seconds * NANOSECONDS))

    def wall_s(self) -> float:
        return self.seconds

    def nonce(self) -> str:
        return "n"

    def fraction(self) -> float:
        return 0.0

    def do(self, call: Callable[[], object]) -> None:
        self.loop.call_soon(call)
        self.loop.run_due()

    def point(self, epoch: int = 7, guard: Guard = GUARD) -> None:
        self.do(lambda: self.endpoints.point_here(epoch, guard))

    def go_on(self, for_s: float) -> None:
        """Advance the clock by `for_s`, and run each timer that becomes due."""
        end_s = self.seconds + for_s
        while (due_s := self.loop.next_timer_s()) is not None and due_s <= end_s:
            self.seconds = max(self.seconds, due_s)
            self.loop.run_due()
        self.seconds = end_s
        self.loop.run_due()
        assert self.loop.errors == []

    def happened(self) -> list[EndpointEventKind]:
        happened = [each.kind for each in self.news]
        self.news.clear()
        return happened


def test_it_turns_at_once_then_looks_now_and_then() -> None:
    one = StandIn()
    world = World(one)
    assert world.views == (EndpointView("dns db"),)
    world.point()
    assert (one.turned, one.turns, one.looks) == (7, 1, 2)
    assert world.views == (EndpointView("dns db", epoch=7, here=True),)
    assert world.news[0].sentence == "dns db: now points to pg1 (updated in 0.00 s)"
    world.go_on(10 * POLL_INTERVAL_S)
    assert (one.turns, one.looks) == (1, 12)
    assert world.happened() == [EndpointEventKind.UPDATED]


def test_what_somebody_else_turned_is_told_and_turned_back() -> None:
    one = StandIn()
    world = World(one)
    world.point()
    one.turned = None
    world.go_on(POLL_INTERVAL_S)
    assert one.turned == 7
    assert world.happened() == [EndpointEventKind.UPDATED, EndpointEventKind.DRIFTED, EndpointEventKind.UPDATED]


def test_a_server_that_hears_of_it_late_is_waited_for() -> None:
    one = StandIn(deaf=3)
    world = World(one)
    world.point()
    assert world.views[0].here is False
    assert world.views[0].sentence == "it points to pg9"
    world.go_on(1.0)
    assert world.views[0] == EndpointView("dns db", epoch=7, here=True)
    assert world.happened() == [EndpointEventKind.UPDATED]


def test_one_that_hangs_holds_up_nobody() -> None:
    hung = StandIn("dns hung", hangs=True)
    well = StandIn("dns well")
    world = World(hung, well)
    world.point()
    assert [view.here for view in world.views] == [None, True]
    world.go_on(READ_TIMEOUT_S + UPDATE_TIMEOUT_S)
    assert "timed out" in world.views[0].sentence
    hung.hangs = False
    world.go_on(1.0)
    assert [view.here for view in world.views] == [True, True]


def test_one_that_cannot_say_in_time_where_it_points_is_turned_all_the_same() -> None:
    """Regression test: with the first of two name servers down, every read timed out, and the record kept pointing to the old leader."""
    one = StandIn(slow_looks=1)
    world = World(one)
    world.point()
    world.go_on(READ_TIMEOUT_S)
    assert [view.here for view in world.views] == [True]


def test_one_that_fails_again_and_again_is_left_alone_and_found_well_again() -> None:
    one = StandIn(errors={"look": ActionError("it is away")})
    world = World(one)
    world.point()
    world.go_on(10)
    assert world.views[0].circuit is CircuitState.OPEN
    assert world.happened() == [EndpointEventKind.FAILED, EndpointEventKind.CIRCUIT], "a repeated error is reported once"
    asked = one.looks
    world.news.clear()
    world.go_on(3600)
    assert 280 <= one.looks - asked <= 360, "it is polled as often as a healthy endpoint"
    assert not world.happened()
    one.errors.clear()
    world.go_on(13)
    assert world.views[0] == EndpointView("dns db", epoch=7, here=True)
    assert world.happened() == [EndpointEventKind.UPDATED, EndpointEventKind.CIRCUIT]


@pytest.mark.parametrize(("asked_s", "waited_s"), [(40.0, 40.0), (86400.0, MAX_RETRY_AFTER_S)])
def test_a_rate_limit_is_honoured_within_reason(asked_s: float, waited_s: float) -> None:
    one = StandIn(errors={"turn": RateLimited("too often", asked_s)})
    world = World(one)
    world.point()
    one.errors.clear()
    world.go_on(waited_s - 1)
    assert one.turns == 1
    world.go_on(2)
    assert one.turned == 7


def test_a_newer_epoch_is_left_its_way() -> None:
    one = StandIn(errors={"turn": Superseded("epoch 8 has turned it")})
    world = World(one)
    world.point()
    world.go_on(5 * POLL_INTERVAL_S)
    assert world.views == (EndpointView("dns db", epoch=7, here=False, sentence="epoch 8 has turned it"),)
    assert world.happened() == [EndpointEventKind.SUPERSEDED]


def test_a_successor_is_no_drift() -> None:
    one = StandIn()
    world = World(one)
    world.point()
    one.turned = 8
    world.go_on(POLL_INTERVAL_S)
    assert (one.turned, one.turns) == (8, 1)
    assert world.views[0].sentence == f"already updated in epoch 8, which is newer than this node's epoch 7{BOOTSTRAP_HINT}"
    assert world.happened() == [EndpointEventKind.UPDATED, EndpointEventKind.SUPERSEDED]


def test_without_permission_nothing_is_turned_and_nobody_is_blamed() -> None:
    def refuse() -> None:
        if world.seconds < 3600:
            raise ActionTooLate("the lease ran out")

    one = StandIn()
    world = World(one)
    world.point(guard=Guard(refuse, no_step))
    world.go_on(3599)
    assert one.turned is None
    assert world.views[0].circuit is CircuitState.CLOSED
    assert world.happened() == []
    world.go_on(2)
    assert one.turned == 7, "the update happens once the permission returns"


def test_a_mistake_of_ours_ends_nothing() -> None:
    one = StandIn(errors={"look": KeyError("result")})
    world = World(one)
    world.point()
    assert "internal error in the agent (KeyError)" in world.views[0].sentence
    one.errors.clear()
    world.go_on(1)
    assert world.views[0].here


def test_left_alone_it_is_not_looked_at_and_a_new_epoch_begins_anew() -> None:
    one = StandIn(errors={"look": ActionError("it is away")})
    world = World(one)
    world.point()
    world.go_on(100)
    world.do(world.endpoints.release)
    assert world.views == (EndpointView("dns db"),)
    looks = one.looks
    world.go_on(1000)
    assert one.looks == looks
    one.errors.clear()
    world.point(epoch=9)
    assert world.views == (EndpointView("dns db", epoch=9, here=True),), "earlier failures do not delay the update"


def test_at_the_end_connections_are_freed() -> None:
    one = StandIn()
    stuck = StandIn("dns stuck", hangs=True)
    world = World(stuck, one)
    world.point()
    ended = world.loop.create_task(world.endpoints.close())
    world.go_on(0)
    assert not ended.done()
    world.go_on(CLOSE_TIMEOUT_S)
    assert ended.done()
    assert one.closed
    assert one.turned == 7, "closing does not change where it points"
