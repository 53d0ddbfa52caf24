import asyncio
from ipaddress import ip_interface

import pytest

from actions.base import ActionError
from actions.vip import external as vip_moved
from actions.vip.address import Vip
from actions.vip.external import ExternalVip
from tests.guards import GUARD
from tests.polling import eventually_async


class SlowVip(ExternalVip):
    """A VIP whose operations wait until the test sets `may_finish`, and then fail with `fault` if that is set."""

    def __init__(self) -> None:
        super().__init__(Vip(ip_interface("192.0.2.100/24")))
        self.assigned: bool | None = False
        self.may_finish = asyncio.Event()
        self.fault = ""
        self.started: list[str] = []

    async def is_assigned(self) -> bool:
        if self.assigned is None:
            raise ActionError("nobody can say")
        return self.assigned

    async def _move(self, operation: str, *, assigned: bool) -> None:
        self.started.append(operation)
        await self.may_finish.wait()
        if self.fault:
            raise ActionError(self.fault)
        self.assigned = assigned

    async def assign_address(self) -> None:
        await self._move("bring", assigned=True)

    async def remove_address(self) -> None:
        await self._move("send away", assigned=False)


@pytest.fixture
def vip(monkeypatch: pytest.MonkeyPatch) -> SlowVip:
    monkeypatch.setattr(vip_moved, "WAIT_S", 0.01)
    return SlowVip()


async def test_slow_assignment_does_not_block_and_is_started_once(vip: SlowVip) -> None:
    for _ in range(2):
        await vip.assign(GUARD, lambda: 5.0)
    assert await vip.is_present(), "an assignment in progress counts as present"
    vip.may_finish.set()
    await eventually_async(lambda: vip.assigned)
    vip.assigned = False
    assert not await vip.is_present()
    assert vip.started == ["bring"]


async def test_vip_is_not_reported_present_after_a_failed_assignment_until_a_retry_succeeds(vip: SlowVip) -> None:
    await vip.assign(GUARD, lambda: 5.0)
    vip.fault = "no such router"
    vip.may_finish.set()
    await eventually_async(lambda: vip.problem == "no such router")
    assert not await vip.is_present()
    vip.may_finish.clear()
    with pytest.raises(ActionError, match="no such router"):
        await vip.assign(GUARD, lambda: 5.0)
    assert not await vip.is_present()
    vip.fault = ""
    vip.may_finish.set()
    await eventually_async(lambda: not vip.problem)
    assert await vip.is_present()


async def test_vip_in_an_unknown_state_raises_until_it_is_observed_again(vip: SlowVip) -> None:
    vip.assigned = None
    with pytest.raises(ActionError, match="nobody can say"):
        await vip.is_present()
    with pytest.raises(ActionError, match="nobody can say"):
        await vip.assign(GUARD, lambda: 5.0)
    vip.may_finish.set()
    await vip.assign(GUARD, lambda: 5.0)
    assert await vip.is_present()


async def test_remove_cancels_the_assignment_and_reports_while_it_is_unfinished(vip: SlowVip) -> None:
    await vip.assign(GUARD, lambda: 5.0)
    with pytest.raises(ActionError, match=r"^vip 192\.0\.2\.100 is still being removed$"):
        await vip.remove()
    vip.may_finish.set()
    await vip.remove()
    assert vip.started == ["bring", "send away"]
    assert not vip.assigned
