from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from importlib import util
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from agent.decision.view import VipState, VipView
from agent.decision.vips import PROBE_FRESH_S
from agent.routing import vips as module
from agent.routing.vips import CONFLICT_TTL_S, Vips
from tests.guards import GUARD, no_step
from tests.polling import eventually_async, holds_async
from tests.unit.agent.group.standing import StandInFollower
from tests.unit.agent.stage import ShiftedClock


class Kept:
    """Two fake VIPs in a `Vips`, and every view that it has published."""

    def __init__(self) -> None:
        self.clock = ShiftedClock()
        self.one = StandInFollower()
        self.two = StandInFollower("vip 2001:db8::64", "2001:db8::64/64")
        self.said: list[tuple[VipView, ...]] = []
        self.routes = Vips((self.one, self.two), self.clock, self.said.append)

    def states(self) -> list[VipState]:
        return [route.state for route in self.said[-1]]

    async def raise_all(self) -> tuple[str, ...]:
        return await self.routes.assign_all(GUARD, lambda: 1.5)


@pytest.fixture
async def kept() -> AsyncIterator[Kept]:
    one = Kept()
    yield one
    await one.routes.close()


async def test_it_looks_and_says_what_changed(kept: Kept) -> None:
    assert kept.routes.addresses == ("192.0.2.100/24", "2001:db8::64/64")
    kept.one.here = True
    kept.two.errors["look"] = ActionError("the kernel refused")
    await kept.routes.poll()
    assert kept.states() == [VipState.PRESENT, VipState.UNKNOWN]
    assert kept.said[-1][1].sentence == "the kernel refused"
    before = len(kept.said)
    await kept.routes.poll()
    assert len(kept.said) == before


async def test_it_asks_before_it_raises_unless_that_was_just_done(kept: Kept) -> None:
    assert await kept.raise_all() == ()
    assert kept.one.calls[:2] == ["ask", "raise"]
    assert kept.one.lifetimes_s == [1.5]
    await kept.routes.remove_all()
    await kept.raise_all()
    assert kept.one.calls == ["ask", "raise", "drop", "raise"]
    await kept.routes.remove_all()
    kept.clock.shift_s += PROBE_FRESH_S
    await kept.raise_all()
    assert kept.one.calls[-2:] == ["ask", "raise"]
    before = list(kept.one.calls)
    await kept.raise_all()
    assert kept.one.calls == before


async def test_what_answers_elsewhere_is_not_raised_and_asked_again(kept: Kept) -> None:
    kept.one.other = "02:00:00:00:00:02"
    assert await kept.raise_all() == ("vip 192.0.2.100",)
    assert kept.states() == [VipState.CONFLICT, VipState.PRESENT]
    assert kept.said[-1][0].sentence == "vip 192.0.2.100 is in use by another host (02:00:00:00:00:02)"
    kept.one.other = None
    assert await kept.raise_all() == ()
    assert kept.states() == [VipState.PRESENT] * 2
    assert "raise" not in kept.one.calls[:1]


async def test_what_was_learnt_of_a_rival_is_forgotten_in_time(kept: Kept) -> None:
    kept.one.other = "02:00:00:00:00:02"
    await kept.routes.probe_all()
    await kept.routes.poll()
    assert kept.states()[0] is VipState.CONFLICT
    kept.clock.shift_s += CONFLICT_TTL_S + 1
    await kept.routes.poll()
    assert kept.said[-1][0] == VipView(kept.one.name, present=False, probed_at=kept.said[-1][0].probed_at)


async def test_one_that_fails_does_not_keep_the_others_down(kept: Kept) -> None:
    kept.one.errors["raise"] = ActionError("no such interface")
    with pytest.raises(ActionError, match="no such interface"):
        await kept.raise_all()
    assert kept.two.here
    kept.one.errors = {"drop": ActionError("EPERM")}
    with pytest.raises(ActionError, match="EPERM"):
        await kept.routes.remove_all()
    assert not kept.two.here


async def test_a_permission_that_ended_ends_the_raise(kept: Kept) -> None:
    def refuse() -> None:
        raise ActionTooLate("over")

    with pytest.raises(ActionTooLate):
        await kept.routes.assign_all(Guard(refuse, no_step), lambda: 1.0)
    assert not kept.one.calls
    assert not kept.two.calls


async def test_a_renewal_renews_what_stands_and_never_raises(kept: Kept) -> None:
    await kept.routes.renew(lambda: 2.0)
    assert not kept.one.calls
    await kept.raise_all()
    kept.two.here = False
    await kept.routes.renew(lambda: 2.0)
    assert kept.one.lifetimes_s == [1.5, 2.0]
    assert kept.states() == [VipState.PRESENT, VipState.ABSENT]
    kept.one.errors["renew"] = ActionTooLate("late: it was taken off")
    await kept.routes.renew(lambda: 2.0)
    assert kept.states()[0] is VipState.ABSENT


async def test_a_renewal_that_the_kernel_refuses_is_told_and_harmless(kept: Kept) -> None:
    await kept.raise_all()
    kept.one.errors["renew"] = ActionError("the kernel refused")
    await kept.routes.renew(lambda: 2.0)
    assert kept.said[-1][0].sentence == "the kernel refused"
    assert kept.two.calls[-1] == "renew"


async def test_a_renewal_never_brings_back_what_a_drop_takes_off(kept: Kept) -> None:
    await kept.raise_all()
    kept.one.wait["drop"] = asyncio.Event()
    dropping = asyncio.create_task(kept.routes.remove_all())
    await eventually_async(lambda: "drop" in kept.one.calls)
    renewing = asyncio.create_task(kept.routes.renew(lambda: 2.0))
    await asyncio.sleep(0)
    kept.one.wait["drop"].set()
    await asyncio.gather(dropping, renewing)
    assert "renew" not in kept.one.calls
    assert not kept.one.here


async def test_a_question_to_the_link_does_not_hold_up_a_renewal(kept: Kept) -> None:
    await kept.raise_all()
    kept.one.wait["ask"] = asyncio.Event()
    asking = asyncio.create_task(kept.routes.probe_all())
    await eventually_async(lambda: kept.one.calls.count("ask") == 2)
    async with asyncio.timeout(60):
        await kept.routes.renew(lambda: 2.0)
    kept.one.wait["ask"].set()
    await asking


async def test_what_stands_is_announced_again_and_what_falls_is_not(kept: Kept, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "ANNOUNCE_BURST_S", (0.0, 0.0))
    monkeypatch.setattr(module, "ANNOUNCE_INTERVAL_S", 0.0)
    kept.one.here = True  # assigned by an earlier run of the agent
    await kept.routes.poll()
    await eventually_async(lambda: kept.one.calls.count("announce") > 3)
    kept.one.errors["announce"] = ActionError("the link is down")
    await eventually_async(lambda: kept.one.calls.count("announce") > 6)
    await kept.routes.remove_all()
    announced = kept.one.calls.count("announce")
    await kept.routes.poll()
    assert kept.one.calls.count("announce") == announced
    assert "announce" not in kept.two.calls


async def test_what_was_taken_away_meanwhile_is_not_announced(kept: Kept, monkeypatch: pytest.MonkeyPatch) -> None:
    """A frozen host may resume with an announcement due, after its watchdog has removed the address and another node has become leader."""
    monkeypatch.setattr(module, "ANNOUNCE_BURST_S", (0.0,))
    monkeypatch.setattr(module, "ANNOUNCE_INTERVAL_S", 0.0)
    kept.one.here = True
    await kept.routes.poll()
    await eventually_async(lambda: "announce" in kept.one.calls)
    kept.one.here = False
    announced = kept.one.calls.count("announce")
    await holds_async(lambda: kept.one.calls.count("announce") <= announced + 1, 0.1)


def test_pyroute2_comes_only_with_a_vip() -> None:
    """This keeps the agent's memory use low: none of the modules that every group needs may import it."""
    assert util.find_spec("pyroute2") is not None
    for path in ("agent/app.py", "agent/routing/vips.py", "agent/group/commands/followers.py", "agent/group/tools.py"):
        text = (Path(__file__).parents[4] / path).read_text(encoding="utf-8")
        imported = [line for line in text.splitlines() if line.startswith(("from ", "import "))]
        assert not [line for line in imported if "route_vip" in line or "actions.vip.address" in line]
