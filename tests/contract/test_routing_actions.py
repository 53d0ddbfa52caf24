"""The contract of client routing actions: they are idempotent, and a cancelled action is completed by running it again.

This is the counterpart of test_action.py for actions that need no Postgres: a VIP in a private network namespace, and hooks.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_interface

import pytest

from actions.hook import HookEvent, Role, run_hook
from actions.vip.address import NetlinkVip, Vip
from tests.guards import GUARD
from tests.unit.actions.netns import ip, veth_pair

pytestmark = pytest.mark.smoke

EVENT = HookEvent("pg-main", 7, Role.ELECTED, "pg1")
VIPS = (Vip(ip_interface("192.0.2.100/24")), Vip(ip_interface("2001:db8::64/64"), "near"))


@dataclass(frozen=True)
class Scenario:
    """An action (`run`), its preparation, and the addresses that must be `present` and `absent` afterwards."""

    run: Callable[[], Awaitable[object]]
    prepare: Callable[[], None] = lambda: None
    present: tuple[Vip, ...] = ()
    absent: tuple[Vip, ...] = ()

    async def is_done(self) -> bool:
        presence = {vip: await NetlinkVip(vip).is_present() for vip in (*self.present, *self.absent)}
        return presence == {**dict.fromkeys(self.present, True), **dict.fromkeys(self.absent, False)}


def add_manually(vip: Vip) -> Callable[[], None]:
    return lambda: (ip("addr", "add", str(vip.address), "dev", "far", *(["nodad"] if ":" in vip.text else [])), None)[1]


SCENARIOS: Mapping[str, Scenario] = {
    **{f"assign {vip.text}": Scenario(lambda vip=vip: NetlinkVip(vip).assign(GUARD, lambda: 5.0), present=(vip,)) for vip in VIPS},  # type: ignore[misc]
    **{f"remove {vip.text}": Scenario(lambda vip=vip: NetlinkVip(vip).remove(), add_manually(vip), absent=(vip,)) for vip in VIPS},  # type: ignore[misc]
    "run a hook": Scenario(lambda: run_hook((sys.executable, "-c", "print(1)"), 20.0, EVENT, GUARD)),
}
ALL_SCENARIOS = pytest.mark.parametrize("scenario", SCENARIOS.values(), ids=SCENARIOS)


@pytest.fixture(autouse=True)
def network() -> Iterator[None]:
    with veth_pair():
        yield


@ALL_SCENARIOS
async def test_action_completes_and_is_idempotent(scenario: Scenario) -> None:
    scenario.prepare()
    assert await scenario.is_done() is not bool(scenario.present or scenario.absent)
    for _ in range(2):
        await scenario.run()
        assert await scenario.is_done()


@ALL_SCENARIOS
async def test_cancelled_action_completes_when_repeated(scenario: Scenario) -> None:
    scenario.prepare()
    task = asyncio.ensure_future(scenario.run())
    for _ in range(20):
        await asyncio.sleep(0)
    task.cancel()
    done, _ = await asyncio.wait({task}, timeout=240)
    assert done
    await scenario.run()
    assert await scenario.is_done()
