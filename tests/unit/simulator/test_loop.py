import asyncio

import pytest

from tests.simulator import loop as loops
from tests.simulator.loop import Livelock, VirtualLoop


class ManualLoop:
    """A virtual loop whose time the test sets."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.loop = VirtualLoop(lambda: self.now_s)

    def advance_to(self, now_s: float) -> None:
        self.now_s = now_s
        self.loop.run_due()


def test_tasks_sleep_in_virtual_time() -> None:
    manual = ManualLoop()
    wakeups = []

    async def sleeper(seconds: float) -> None:
        await asyncio.sleep(seconds)
        wakeups.append((seconds, manual.now_s))

    for seconds in (2.0, 1.0):
        manual.loop.create_task(sleeper(seconds))
    manual.advance_to(0.0)
    assert manual.loop.next_timer_s() == 1.0
    manual.advance_to(1.0)
    manual.advance_to(2.5)
    assert wakeups == [(1.0, 1.0), (2.0, 2.5)]


def test_asyncio_timeout_fires_in_virtual_time() -> None:
    manual = ManualLoop()
    outcomes = []

    async def wait_with_timeout() -> None:
        try:
            async with asyncio.timeout(1.0):
                await asyncio.Event().wait()
        except TimeoutError:
            outcomes.append("late")

    manual.loop.create_task(wait_with_timeout())
    manual.advance_to(0.0)
    manual.advance_to(1.0)
    assert outcomes == ["late"]


def test_callbacks_due_at_the_same_time_run_in_scheduling_order() -> None:
    manual = ManualLoop()
    order = []
    for number in range(5):
        manual.loop.call_later(1.0, order.append, number)
    manual.advance_to(1.0)
    assert order == list(range(5))


def test_cancelled_timer_is_not_the_next_timer() -> None:
    manual = ManualLoop()
    manual.loop.call_later(1.0, lambda: None).cancel()
    manual.advance_to(0.0)
    assert manual.loop.next_timer_s() is None


def test_exception_in_a_callback_is_recorded() -> None:
    manual = ManualLoop()
    manual.loop.call_soon(lambda: 1 / 0)
    manual.advance_to(0.0)
    assert "ZeroDivisionError" in manual.loop.errors[0]


def test_endless_rescheduling_raises_livelock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loops, "MAX_CALLBACKS_PER_INSTANT", 50)
    manual = ManualLoop()

    def reschedule() -> None:
        manual.loop.call_soon(reschedule)

    reschedule()
    with pytest.raises(Livelock):
        manual.advance_to(0.0)
