from __future__ import annotations

import asyncio
from ipaddress import ip_interface

import pytest

from actions.base import ActionError
from actions.vip import external as vip_moved
from actions.vip.address import Vip
from actions.vip.external import ExternalVip
from tests.guards import GUARD
from tests.polling import eventually_async


class Slow(ExternalVip):
    """A VIP whose operations wait until the test sets `may_finish`, and then fail with `fault` if that is set."""

    def __init__(self) -> None:
        super().__init__(Vip(ip_interface("192.0.2.100/24")))
        self.here: bool | None = False
        self.done = asyncio.Event()
        self.fault = ""
        self.begun: list[str] = []

    async def is_assigned(self) -> bool:
        if self.here is None:
            raise ActionError("nobody can say")
        return self.here

    async def _move(self, what: str, *, here: bool) -> None:
        self.begun.append(what)
        await self.done.wait()
        if self.fault:
            raise ActionError(self.fault)
        self.here = here

    async def assign_address(self) -> None:
        await self._move("bring", here=True)

    async def remove_address(self) -> None:
        await self._move("send away", here=False)


@pytest.fixture
def slow(monkeypatch: pytest.MonkeyPatch) -> Slow:
    monkeypatch.setattr(vip_moved, "WAIT_S", 0.01)
    return Slow()


async def test_what_takes_its_time_holds_up_nobody_and_is_begun_once(slow: Slow) -> None:
    for _ in range(2):
        await slow.assign(GUARD, lambda: 5.0)
    assert await slow.is_present(), "an assignment in progress counts as present"
    slow.done.set()
    await eventually_async(lambda: slow.here)
    slow.here = False
    assert not await slow.is_present()
    assert slow.begun == ["bring"]


async def test_one_that_failed_counts_as_here_only_when_it_is_seen(slow: Slow) -> None:
    await slow.assign(GUARD, lambda: 5.0)
    slow.fault = "no such router"
    slow.done.set()
    await eventually_async(lambda: slow.problem == "no such router")
    assert not await slow.is_present()
    slow.done.clear()
    with pytest.raises(ActionError, match="no such router"):
        await slow.assign(GUARD, lambda: 5.0)
    assert not await slow.is_present()
    slow.fault = ""
    slow.done.set()
    await eventually_async(lambda: not slow.problem)
    assert await slow.is_present()


async def test_one_that_was_lost_counts_as_here_only_when_it_is_seen(slow: Slow) -> None:
    slow.here = None
    with pytest.raises(ActionError, match="nobody can say"):
        await slow.is_present()
    with pytest.raises(ActionError, match="nobody can say"):
        await slow.assign(GUARD, lambda: 5.0)
    slow.done.set()
    await slow.assign(GUARD, lambda: 5.0)
    assert await slow.is_present()


async def test_a_drop_ends_what_brings_it_and_says_when_it_is_not_over(slow: Slow) -> None:
    await slow.assign(GUARD, lambda: 5.0)
    with pytest.raises(ActionError, match=r"^vip 192\.0\.2\.100 is still being removed$"):
        await slow.remove()
    slow.done.set()
    await slow.remove()
    assert slow.begun == ["bring", "send away"]
    assert not slow.here
