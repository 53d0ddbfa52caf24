from __future__ import annotations

import asyncio

import pytest

from agent.simulation import loop as loops
from agent.simulation.loop import Livelock, VirtualLoop


class Turned:
    """A virtual loop whose time the test sets."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.loop = VirtualLoop(lambda: self.now_s)

    def at(self, now_s: float) -> None:
        self.now_s = now_s
        self.loop.run_due()


def test_tasks_sleep_in_virtual_time() -> None:
    turned = Turned()
    woke = []

    async def sleeper(seconds: float) -> None:
        await asyncio.sleep(seconds)
        woke.append((seconds, turned.now_s))

    for seconds in (2.0, 1.0):
        turned.loop.create_task(sleeper(seconds))
    turned.at(0.0)
    assert turned.loop.next_timer_s() == 1.0
    turned.at(1.0)
    turned.at(2.5)
    assert woke == [(1.0, 1.0), (2.0, 2.5)]


def test_a_deadline_ends_what_waits() -> None:
    turned = Turned()
    told = []

    async def waits() -> None:
        try:
            async with asyncio.timeout(1.0):
                await asyncio.Event().wait()
        except TimeoutError:
            told.append("late")

    turned.loop.create_task(waits())
    turned.at(0.0)
    turned.at(1.0)
    assert told == ["late"]


def test_callbacks_of_one_moment_run_in_the_order_in_which_they_were_asked_for() -> None:
    turned = Turned()
    order = []
    for number in range(5):
        turned.loop.call_later(1.0, order.append, number)
    turned.at(1.0)
    assert order == list(range(5))


def test_a_cancelled_timer_is_no_reason_to_turn() -> None:
    turned = Turned()
    turned.loop.call_later(1.0, lambda: None).cancel()
    turned.at(0.0)
    assert turned.loop.next_timer_s() is None


def test_a_bug_is_kept_and_not_printed() -> None:
    turned = Turned()
    turned.loop.call_soon(lambda: 1 / 0)
    turned.at(0.0)
    assert "ZeroDivisionError" in turned.loop.errors[0]


def test_a_loop_that_never_rests_is_said(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loops, "MAX_CALLBACKS_PER_INSTANT", 50)
    turned = Turned()

    def again() -> None:
        turned.loop.call_soon(again)

    again()
    with pytest.raises(Livelock):
        turned.at(0.0)
