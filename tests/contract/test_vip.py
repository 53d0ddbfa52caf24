"""The contract of every VIP driver: netlink, a real keepalived, and the host's part of a floating address.

Assigning and removing are idempotent, a renewed address stays, a removed one is gone from the host, and nothing is assigned if the guard
refuses.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from actions.base import ActionTooLate, Guard
from actions.vip import external as vip_moved
from agent.configuration.model import Group
from agent.routing.vip_builder import build_vips
from agent.routing.vips import VipDriver
from tests.guards import GUARD, ignore_step
from tests.plugins.left_out import require_part
from tests.servers.keepalived import Keepalived
from tests.unit.actions.netns import ip, veth_pair

IPV4_VIP = "192.0.2.100/24"
IPV6_VIP = "2001:db8::64/64"

OptionsFactory = Callable[[Path, ExitStack], Mapping[str, object]]


def netlink_options(address: str, gateway: str) -> OptionsFactory:
    return lambda _directory, _stack: {"address": address, "routes": ({"to": "default", "via": gateway, "table": 100},)}


def keepalived_options(_: Path, stack: ExitStack) -> Mapping[str, object]:
    keepalived = stack.enter_context(Keepalived(require_part("keepalived"), "near", IPV4_VIP))
    keepalived.start()
    return {"mode": "keepalived", "address": IPV4_VIP, "track_file": str(keepalived.track_file)}


def cloud_options(address: str, **options: str) -> OptionsFactory:
    cloud = {"provider": "hetzner", "servers": {"pg1": 1}, "url": "http://127.0.0.1:1"}
    return lambda _directory, _stack: {"address": address, "cloud": cloud, **options}


MODES: Mapping[str, OptionsFactory] = {
    "netlink ipv4": netlink_options(IPV4_VIP, "192.0.2.254"),
    "netlink ipv6": netlink_options(IPV6_VIP, "2001:db8::fe"),
    "keepalived": keepalived_options,
    "cloud ipv4": cloud_options(IPV4_VIP, interface="near"),
    "cloud ipv6": cloud_options(IPV6_VIP),
}


@pytest.fixture(
    params=[pytest.param(mode, id=name, marks=pytest.mark.extended if name == "keepalived" else ()) for name, mode in MODES.items()]
)
def drivers(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[VipDriver, ...]]:
    """The drivers for one `follows_leader` entry, in a private network namespace. Their timeouts are raised for slow machines."""
    monkeypatch.setattr(vip_moved, "WAIT_S", 20.0)
    with veth_pair(), ExitStack() as stack:
        vip = request.param(tmp_path, stack)
        group = Group.model_validate({"engine": "postgres", "members": {"pg1": {}}, "follows_leader": ({"vip": vip},)})
        yield build_vips("pg-main", group, "pg1")


@pytest.fixture
async def assigned_drivers(drivers: tuple[VipDriver, ...]) -> tuple[VipDriver, ...]:
    for driver in drivers:
        assert not await driver.is_present()
        await driver.assign(GUARD, lambda: 30.0)
        assert await driver.is_present()
    assert is_on_host()
    return drivers


def is_on_host() -> bool:
    output = ip("-o", "addr", "show")
    return any(f" {vip.partition('/')[0]}/" in output for vip in (IPV4_VIP, IPV6_VIP))


@pytest.mark.smoke
async def test_assigned_vip_is_present_and_assigning_is_idempotent(assigned_drivers: tuple[VipDriver, ...]) -> None:
    for driver in assigned_drivers:
        assert await driver.probe_conflict() is None
        await driver.assign(GUARD, lambda: 30.0)
        assert await driver.renew(lambda: 30.0)
        await driver.announce()
        assert await driver.is_present()


@pytest.mark.smoke
async def test_removed_vip_is_gone_and_removing_is_idempotent(assigned_drivers: tuple[VipDriver, ...]) -> None:
    for _ in range(2):
        for driver in assigned_drivers:
            await driver.remove()
            assert not await driver.is_present()
    assert not is_on_host()
    assert not ip("route", "show", "table", "all", "proto", "81") + ip("-6", "route", "show", "table", "all", "proto", "81")


@pytest.mark.smoke
async def test_vip_can_be_removed_after_a_cancelled_assignment(drivers: tuple[VipDriver, ...]) -> None:
    for driver in drivers:
        task = asyncio.ensure_future(driver.assign(GUARD, lambda: 30.0))
        for _ in range(20):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait({task}, timeout=240)
    for driver in drivers:
        await driver.remove()
        assert not await driver.is_present()
    assert not is_on_host()


@pytest.mark.smoke
async def test_vip_is_not_assigned_when_the_guard_refuses(drivers: tuple[VipDriver, ...]) -> None:
    def refuse() -> None:
        raise ActionTooLate("over")

    for driver in drivers:
        with pytest.raises(ActionTooLate):
            await driver.assign(Guard(refuse, ignore_step), lambda: 30.0)
        assert not await driver.is_present()
    assert not is_on_host()
