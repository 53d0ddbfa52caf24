"""The contract of every VIP driver: netlink, a real keepalived, and external commands.

Assigning and removing are idempotent, a renewed address stays, a removed one is gone from the host, and nothing is assigned if the guard
refuses.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.vip import exec as vip_exec
from actions.vip import external as vip_moved
from agent.configuration.model import Group
from agent.routing.vips import VipDriver
from agent.routing.vips_of_groups import build_vips
from tests.guards import GUARD, no_step
from tests.plugins.left_out import require_part
from tests.servers.keepalived import Keepalived
from tests.unit.actions.netns import MOVE, ip, wired

FOUR = "192.0.2.100/24"
SIX = "2001:db8::64/64"

Make = Callable[[Path, ExitStack], Mapping[str, object]]


def by_netlink(address: str, gateway: str) -> Make:
    return lambda _folder, _stack: {"address": address, "routes": ({"to": "default", "via": gateway, "table": 100},)}


def by_keepalived(_: Path, stack: ExitStack) -> Mapping[str, object]:
    keepalived = stack.enter_context(Keepalived(require_part("keepalived"), "near", FOUR))
    keepalived.start()
    return {"mode": "keepalived", "address": FOUR, "track_file": str(keepalived.track_file)}


def by_commands(folder: Path, _: ExitStack) -> Mapping[str, object]:
    script = folder / "move"
    script.write_text(MOVE)
    script.chmod(0o755)
    return {"mode": "exec", "address": FOUR, "interface": "near", **{verb: (str(script), verb) for verb in ("up", "down", "check")}}


MODES: Mapping[str, Make] = {
    "netlink ipv4": by_netlink(FOUR, "192.0.2.254"),
    "netlink ipv6": by_netlink(SIX, "2001:db8::fe"),
    "keepalived": by_keepalived,
    "exec": by_commands,
}


@pytest.fixture(params=MODES.values(), ids=MODES)
def followers(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[VipDriver, ...]]:
    """The drivers for one `follows_leader` entry, in a private network namespace. Their timeouts are raised for slow machines."""
    monkeypatch.setattr(vip_moved, "WAIT_S", 20.0)
    monkeypatch.setattr(vip_exec, "CHECK_WAIT_S", 20.0)
    with wired(), ExitStack() as stack:
        vip = request.param(tmp_path, stack)
        group = Group.model_validate({"engine": "postgres", "members": {"pg1": {}}, "follows_leader": ({"vip": vip},)})
        yield build_vips("pg-main", group, "pg1")


@pytest.fixture
async def raised(followers: tuple[VipDriver, ...]) -> tuple[VipDriver, ...]:
    for follower in followers:
        assert not await follower.is_present()
        await follower.assign(GUARD, lambda: 30.0)
        assert await follower.is_present()
    assert stands()
    return followers


def stands() -> bool:
    shown = ip("-o", "addr", "show")
    return FOUR in shown or SIX in shown


async def test_raised_it_points_here_and_twice_is_harmless(raised: tuple[VipDriver, ...]) -> None:
    for follower in raised:
        assert await follower.probe_conflict() is None
        await follower.assign(GUARD, lambda: 30.0)
        assert await follower.renew(lambda: 30.0)
        await follower.announce()
        assert await follower.is_present()


async def test_dropped_nothing_points_here_and_twice_is_harmless(raised: tuple[VipDriver, ...]) -> None:
    for _ in range(2):
        for follower in raised:
            await follower.remove()
            assert not await follower.is_present()
    assert not stands()
    assert not ip("route", "show", "table", "all", "proto", "81") + ip("-6", "route", "show", "table", "all", "proto", "81")


async def test_one_whose_raising_is_cut_short_is_dropped(followers: tuple[VipDriver, ...]) -> None:
    for follower in followers:
        raising = asyncio.ensure_future(follower.assign(GUARD, lambda: 30.0))
        for _ in range(20):
            await asyncio.sleep(0)
        raising.cancel()
        await asyncio.wait({raising}, timeout=240)
    for follower in followers:
        await follower.remove()
        assert not await follower.is_present()
    assert not stands()


async def test_without_permission_nothing_is_raised(followers: tuple[VipDriver, ...]) -> None:
    def refuse() -> None:
        raise ActionTooLate("over")

    for follower in followers:
        with pytest.raises(ActionError):
            await follower.assign(Guard(refuse, no_step), lambda: 30.0)
        assert not await follower.is_present()
    assert not stands()
