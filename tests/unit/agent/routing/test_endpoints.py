"""Tests the loop that points endpoints at the leader. It runs on virtual time, so nothing sleeps."""

import asyncio
import contextlib
from collections.abc import Callable

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.endpoint import POLL_INTERVAL_S, EndpointEvent, EndpointEventKind, EndpointState, PausableEndpoint, RateLimited, Superseded
from agent.decision.view import CircuitState, EndpointView
from agent.routing.endpoints import (
    BOOTSTRAP_HINT,
    CLOSE_TIMEOUT_S,
    MAX_PAUSE_S,
    MAX_RETRY_AFTER_S,
    READ_TIMEOUT_S,
    UPDATE_TIMEOUT_S,
    LeaderEndpoints,
)
from agent.toolkit.instant import NANOSECONDS, Instant
from tests.guards import GUARD, ignore_step
from tests.simulator.loop import VirtualLoop
from tests.unit.agent.group.fake_routing import LEADER
from tests.unit.agent.group.fake_routing import FakeEndpoint as FakeDnsEndpoint


class Harness:
    """Endpoints on a virtual event loop, with a clock that only `advance` moves."""

    def __init__(self, *endpoints: FakeDnsEndpoint) -> None:
        self.seconds = 0.0
        self.loop = VirtualLoop(lambda: self.seconds)
        self.views: tuple[EndpointView, ...] = ()
        self.events: list[EndpointEvent] = []
        self.run_on_loop(lambda: setattr(self, "endpoints", LeaderEndpoints(endpoints, LEADER, self, self._set_views, self.events.append)))

    def _set_views(self, views: tuple[EndpointView, ...]) -> None:
        self.views = views

    def now(self) -> Instant:
        return Instant(round(self.seconds * NANOSECONDS), round(self.seconds * NANOSECONDS))

    def wall_s(self) -> float:
        return self.seconds

    def nonce(self) -> str:
        return "n"

    def fraction(self) -> float:
        return 0.0

    def run_on_loop(self, call: Callable[[], object]) -> None:
        self.loop.call_soon(call)
        self.loop.run_due()

    def point_here(self, epoch: int = 7, guard: Guard = GUARD) -> None:
        self.run_on_loop(lambda: self.endpoints.point_here(epoch, guard))

    def advance(self, for_s: float) -> None:
        """Advance the clock by `for_s`, and run each timer that becomes due."""
        end_s = self.seconds + for_s
        while (due_s := self.loop.next_timer_s()) is not None and due_s <= end_s:
            self.seconds = max(self.seconds, due_s)
            self.loop.run_due()
        self.seconds = end_s
        self.loop.run_due()
        assert self.loop.errors == []

    def drain_event_kinds(self) -> list[EndpointEventKind]:
        kinds = [event.kind for event in self.events]
        self.events.clear()
        return kinds


def test_endpoint_is_updated_immediately_and_then_polled() -> None:
    endpoint = FakeDnsEndpoint()
    harness = Harness(endpoint)
    assert harness.views == (EndpointView("dns db"),)
    harness.point_here()
    assert (endpoint.updated_epoch, endpoint.update_count, endpoint.read_count) == (7, 1, 2)
    assert harness.views == (EndpointView("dns db", epoch=7, here=True),)
    assert harness.events[0].sentence == "dns db: now points to pg1 (updated in 0.00 s)"
    harness.advance(10 * POLL_INTERVAL_S)
    assert (endpoint.update_count, endpoint.read_count) == (1, 12)
    assert harness.drain_event_kinds() == [EndpointEventKind.UPDATED]


def test_external_change_is_reported_as_drift_and_reverted() -> None:
    endpoint = FakeDnsEndpoint()
    harness = Harness(endpoint)
    harness.point_here()
    endpoint.updated_epoch = None
    harness.advance(POLL_INTERVAL_S)
    assert endpoint.updated_epoch == 7
    assert harness.drain_event_kinds() == [EndpointEventKind.UPDATED, EndpointEventKind.DRIFTED, EndpointEventKind.UPDATED]


def test_update_that_becomes_visible_late_is_awaited() -> None:
    endpoint = FakeDnsEndpoint(stale_reads=3)
    harness = Harness(endpoint)
    harness.point_here()
    assert harness.views[0].here is False
    assert harness.views[0].sentence == "it points to pg9"
    harness.advance(1.0)
    assert harness.views[0] == EndpointView("dns db", epoch=7, here=True)
    assert harness.drain_event_kinds() == [EndpointEventKind.UPDATED]


def test_wrong_target_is_shown_while_the_first_update_runs() -> None:
    class SlowEndpoint(FakeDnsEndpoint):
        async def update(self, *_: object) -> None:
            await asyncio.Event().wait()

    harness = Harness(SlowEndpoint())
    harness.point_here()
    assert (harness.views, harness.events) == ((EndpointView("dns db", epoch=7, here=False, sentence="it points to pg9"),), [])


def test_endpoint_may_ask_for_a_shorter_interval() -> None:
    class OftenRead(FakeDnsEndpoint):
        poll_interval_s = 1.0

    endpoint = OftenRead()
    harness = Harness(endpoint)
    harness.point_here()
    endpoint.updated_epoch = None
    harness.advance(1.0)
    assert endpoint.updated_epoch == 7


def test_hanging_endpoint_does_not_delay_the_others() -> None:
    hung = FakeDnsEndpoint("dns hung", hangs=True)
    healthy = FakeDnsEndpoint("dns well")
    harness = Harness(hung, healthy)
    harness.point_here()
    assert [view.here for view in harness.views] == [None, True]
    harness.advance(READ_TIMEOUT_S + UPDATE_TIMEOUT_S)
    assert "timed out" in harness.views[0].sentence
    hung.hangs = False
    harness.advance(1.0)
    assert [view.here for view in harness.views] == [True, True]


def test_endpoint_may_take_as_long_as_its_own_timeout() -> None:
    slow = FakeDnsEndpoint(hangs=True)
    slow.timeout_s = 60.0
    harness = Harness(slow)
    harness.point_here()
    harness.advance(119.0)
    assert (slow.read_count, slow.update_count, harness.events) == (1, 1, [])


def test_endpoint_is_updated_even_if_reading_its_state_times_out() -> None:
    """Regression test: with the first of two name servers down, every read timed out, and the record kept pointing to the old leader."""
    endpoint = FakeDnsEndpoint(hanging_reads=1)
    harness = Harness(endpoint)
    harness.point_here()
    harness.advance(READ_TIMEOUT_S)
    assert [view.here for view in harness.views] == [True]


def test_circuit_opens_for_a_failing_endpoint_and_closes_when_it_recovers() -> None:
    endpoint = FakeDnsEndpoint(errors={"look": ActionError("it is away")})
    harness = Harness(endpoint)
    harness.point_here()
    harness.advance(10)
    assert harness.views[0].circuit is CircuitState.OPEN
    assert harness.drain_event_kinds() == [EndpointEventKind.FAILED, EndpointEventKind.CIRCUIT], "a repeated error is reported once"
    reads_before = endpoint.read_count
    harness.events.clear()
    harness.advance(3600)
    assert 280 <= endpoint.read_count - reads_before <= 360, "it is polled as often as a healthy endpoint"
    assert not harness.drain_event_kinds()
    endpoint.errors.clear()
    harness.advance(13)
    assert harness.views[0] == EndpointView("dns db", epoch=7, here=True)
    assert harness.drain_event_kinds() == [EndpointEventKind.UPDATED, EndpointEventKind.CIRCUIT]


@pytest.mark.parametrize(("retry_after_s", "waited_s"), [(40.0, 40.0), (86400.0, MAX_RETRY_AFTER_S)])
def test_retry_after_of_a_rate_limit_is_honoured_up_to_a_maximum(retry_after_s: float, waited_s: float) -> None:
    endpoint = FakeDnsEndpoint(errors={"turn": RateLimited("too often", retry_after_s)})
    harness = Harness(endpoint)
    harness.point_here()
    endpoint.errors.clear()
    harness.advance(waited_s - 1)
    assert endpoint.update_count == 1
    harness.advance(2)
    assert endpoint.updated_epoch == 7


def test_update_superseded_by_a_newer_epoch_is_reported_once() -> None:
    endpoint = FakeDnsEndpoint(errors={"turn": Superseded("epoch 8 has turned it")})
    harness = Harness(endpoint)
    harness.point_here()
    harness.advance(5 * POLL_INTERVAL_S)
    assert harness.views == (EndpointView("dns db", epoch=7, here=False, sentence="epoch 8 has turned it"),)
    assert harness.drain_event_kinds() == [EndpointEventKind.SUPERSEDED]


def test_update_by_a_newer_leader_is_not_treated_as_drift() -> None:
    endpoint = FakeDnsEndpoint()
    harness = Harness(endpoint)
    harness.point_here()
    endpoint.updated_epoch = 8
    harness.advance(POLL_INTERVAL_S)
    assert (endpoint.updated_epoch, endpoint.update_count) == (8, 1)
    assert harness.views[0].sentence == f"already updated in epoch 8, which is newer than this node's epoch 7{BOOTSTRAP_HINT}"
    assert harness.drain_event_kinds() == [EndpointEventKind.UPDATED, EndpointEventKind.SUPERSEDED]


def test_missing_permission_prevents_the_update_without_counting_as_a_failure() -> None:
    def refuse() -> None:
        if harness.seconds < 3600:
            raise ActionTooLate("the lease ran out")

    endpoint = FakeDnsEndpoint()
    harness = Harness(endpoint)
    harness.point_here(guard=Guard(refuse, ignore_step))
    harness.advance(3599)
    assert endpoint.updated_epoch is None
    assert harness.views[0].circuit is CircuitState.CLOSED
    assert harness.drain_event_kinds() == []
    harness.advance(2)
    assert endpoint.updated_epoch == 7, "the update happens once the permission returns"


def test_internal_error_is_reported_and_the_loop_continues() -> None:
    endpoint = FakeDnsEndpoint(errors={"look": KeyError("result")})
    harness = Harness(endpoint)
    harness.point_here()
    assert "internal error in the agent (KeyError)" in harness.views[0].sentence
    endpoint.errors.clear()
    harness.advance(1)
    assert harness.views[0].here


def test_released_endpoint_is_not_polled_and_a_new_epoch_resets_its_failures() -> None:
    endpoint = FakeDnsEndpoint(errors={"look": ActionError("it is away")})
    harness = Harness(endpoint)
    harness.point_here()
    harness.advance(100)
    harness.run_on_loop(harness.endpoints.release)
    assert harness.views == (EndpointView("dns db"),)
    reads_before = endpoint.read_count
    harness.advance(1000)
    assert endpoint.read_count == reads_before
    endpoint.errors.clear()
    harness.point_here(epoch=9)
    assert harness.views == (EndpointView("dns db", epoch=9, here=True),), "earlier failures do not delay the update"


def test_close_releases_connections_even_if_an_endpoint_hangs() -> None:
    endpoint = FakeDnsEndpoint()
    stuck = FakeDnsEndpoint("dns stuck", hangs=True)
    harness = Harness(stuck, endpoint)
    harness.point_here()
    close_task = harness.loop.create_task(harness.endpoints.close())
    harness.advance(0)
    assert not close_task.done()
    harness.advance(CLOSE_TIMEOUT_S)
    assert close_task.done()
    assert endpoint.closed
    assert endpoint.updated_epoch == 7, "closing does not change where it points"


class Pooler(FakeDnsEndpoint, PausableEndpoint):
    """Like PgBouncer's endpoint, it ends its own pause whenever it is polled."""

    is_paused = False

    async def pause(self) -> None:
        self.is_paused = True

    async def resume(self) -> None:
        self.is_paused = False

    async def read_state(self, leader):
        self.is_paused = False
        return await super().read_state(leader)


@pytest.mark.parametrize(("does_stop_fail", "paused_s"), [(False, MAX_PAUSE_S), (True, 15.0)], ids=["no successor", "failed stop"])
def test_pause_outlasts_the_polls_and_ends_without_a_successor(does_stop_fail: bool, paused_s: float) -> None:
    pooler = Pooler("pooler")
    harness = Harness(pooler)

    async def stop() -> None:
        with contextlib.suppress(ActionError):
            async with harness.endpoints.clients_paused():
                await asyncio.wait({harness.loop.create_future()}, timeout=15.0)
                if does_stop_fail:
                    raise ActionError("cannot stop")

    harness.point_here()
    harness.run_on_loop(lambda: harness.loop.create_task(stop()))
    harness.advance(paused_s - 1)
    assert pooler.is_paused
    harness.advance(2)
    assert not pooler.is_paused


class Reporting(FakeDnsEndpoint):
    """Once it is written, it reports `state`."""

    state = EndpointState(is_current=True)

    async def read_state(self, leader):
        state = await super().read_state(leader)
        return self.state if state.is_current else state


def test_pending_route_is_read_often_and_written_rarely() -> None:
    endpoint = Reporting()
    endpoint.state = EndpointState(is_current=False, sentence="ns2 lags", is_pending=True)
    harness = Harness(endpoint)
    harness.point_here()
    harness.advance(25)
    assert (harness.views[0].here, harness.views[0].sentence, endpoint.update_count) == (False, "ns2 lags", 1)
    endpoint.state = EndpointState(is_current=True)
    harness.advance(2)
    assert harness.views[0].here
    endpoint.state = EndpointState(is_current=False, sentence="ns2 lags", is_pending=True)
    harness.advance(600)
    assert 9 <= endpoint.update_count <= 11, "a change that is never applied is sent again once a minute"
    assert harness.drain_event_kinds() == [EndpointEventKind.UPDATED]


@pytest.mark.parametrize(
    ("state", "here"),
    [(EndpointState(is_current=True, warning="why"), True), (EndpointState(is_current=True, problem="why", warning="other"), False)],
)
def test_route_with_a_warning_or_a_problem_is_not_written_again(state: EndpointState, here: bool) -> None:
    endpoint = Reporting()
    endpoint.state = state
    harness = Harness(endpoint)
    harness.point_here()
    harness.advance(600)
    assert (harness.views[0].here, harness.views[0].sentence, endpoint.update_count) == (here, "why", 1)


def test_late_update_of_a_former_leader_is_corrected_within_two_seconds() -> None:
    class FloatingAddress(FakeDnsEndpoint):
        watches_for_late_updates = True

    endpoint = FloatingAddress()
    harness = Harness(endpoint)
    harness.point_here()
    harness.advance(51)
    endpoint.updated_epoch = None
    harness.advance(2)
    assert endpoint.updated_epoch == 7
    harness.advance(10)
    reads_before = endpoint.read_count
    harness.advance(3600)
    assert endpoint.read_count - reads_before == 360


@pytest.mark.parametrize("fault", [{"errors": {"turn": ActionError("refused")}}, {"stale_reads": 1000}, {"hangs": True}])
def test_route_that_is_not_right_for_30_seconds_is_a_lasting_problem(fault: dict) -> None:
    broken = FakeDnsEndpoint("dns broken")
    harness = Harness(FakeDnsEndpoint("dns well"), broken)
    harness.advance(100)
    assert harness.endpoints.faults() == (), "a standby has no routes"
    harness.point_here()
    harness.advance(105)
    vars(broken).update(fault, updated_epoch=None)
    while harness.views[1].here:
        harness.advance(0.5)
    harness.advance(29)
    assert harness.endpoints.faults() == ()
    harness.advance(1)
    assert harness.endpoints.faults() == (harness.views[1].as_fault("pg1"),)
    harness.point_here(epoch=8)
    assert harness.endpoints.faults() == (), "each epoch has its own 30 s"
