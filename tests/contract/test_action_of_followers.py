"""The contract of client routing actions: they are idempotent, and a cancelled action is completed by running it again.

This is the counterpart of test_action.py for actions that need no Postgres: a VIP in a private network namespace, and hooks.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_interface

import pytest

from actions.base import ActionTooLate, Guard
from actions.hook import HookEvent, Role, run_hook
from actions.vip.address import NetlinkVip, Vip
from tests.guards import GUARD
from tests.unit.actions.netns import ip, wired

OCCASION = HookEvent("pg-main", 7, Role.ELECTED, "pg1")
VIPS = (Vip(ip_interface("192.0.2.100/24")), Vip(ip_interface("2001:db8::64/64"), "near"))


@dataclass(frozen=True)
class Situation:
    """An action (`run`), its preparation, and the addresses that must be `present` and `absent` afterwards."""

    do: Callable[[], Awaitable[object]]
    before: Callable[[], None] = lambda: None
    stands: tuple[Vip, ...] = ()
    others: tuple[Vip, ...] = ()

    async def is_so(self) -> bool:
        found = {one: await NetlinkVip(one).is_present() for one in (*self.stands, *self.others)}
        return found == {**dict.fromkeys(self.stands, True), **dict.fromkeys(self.others, False)}


def by_hand(one: Vip) -> Callable[[], None]:
    return lambda: (ip("addr", "add", str(one.address), "dev", "far", *(["nodad"] if ":" in one.text else [])), None)[1]


SITUATIONS: Mapping[str, Situation] = {
    **{f"assign {one.text}": Situation(lambda one=one: NetlinkVip(one).assign(GUARD, lambda: 5.0), stands=(one,)) for one in VIPS},  # type: ignore[misc]
    **{f"remove {one.text}": Situation(lambda one=one: NetlinkVip(one).remove(), by_hand(one), others=(one,)) for one in VIPS},  # type: ignore[misc]
    "run a hook": Situation(lambda: run_hook((sys.executable, "-c", "print(1)"), 20.0, OCCASION, GUARD)),
}
ALL = pytest.mark.parametrize("scenario", SITUATIONS.values(), ids=SITUATIONS)


@pytest.fixture(autouse=True)
def network() -> Iterator[None]:
    with wired():
        yield


@ALL
async def test_applied_it_is_done_and_twice_is_harmless(scenario: Situation) -> None:
    scenario.before()
    assert await scenario.is_so() is not bool(scenario.stands or scenario.others)
    for _ in range(2):
        await scenario.do()
        assert await scenario.is_so()


@ALL
async def test_one_that_is_cancelled_is_mended_by_the_next(scenario: Situation) -> None:
    scenario.before()
    running = asyncio.ensure_future(scenario.do())
    for _ in range(20):
        await asyncio.sleep(0)
    running.cancel()
    done, _ = await asyncio.wait({running}, timeout=240)
    assert done
    await scenario.do()
    assert await scenario.is_so()


@pytest.mark.parametrize("one", VIPS, ids=lambda one: one.text)
async def test_nothing_is_raised_without_permission(one: Vip) -> None:
    def refuse() -> None:
        raise ActionTooLate("over")

    with pytest.raises(ActionTooLate):
        await NetlinkVip(one).assign(Guard(refuse), lambda: 5.0)
    assert not await NetlinkVip(one).is_present()
