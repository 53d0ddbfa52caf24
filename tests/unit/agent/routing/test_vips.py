import asyncio
from collections.abc import AsyncIterator

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from agent.decision.routing.vips import PROBE_FRESH_S
from agent.decision.view import VipState, VipView
from agent.routing import vips as vips_module
from agent.routing.vips import CONFLICT_TTL_S, Vips
from tests.guards import GUARD, ignore_step
from tests.polling import eventually_async, holds_async
from tests.unit.agent.group.fake_routing import FakeVip
from tests.unit.agent.node_harness import ShiftedClock


class VipHarness:
    """Two fake VIPs in a `Vips`, and every view that it has published."""

    def __init__(self) -> None:
        self.clock = ShiftedClock()
        self.first = FakeVip()
        self.second = FakeVip("vip 2001:db8::64", "2001:db8::64/64")
        self.published: list[tuple[VipView, ...]] = []
        self.vips = Vips((self.first, self.second), self.clock, self.published.append)

    def states(self) -> list[VipState]:
        return [view.state for view in self.published[-1]]

    async def assign_all(self) -> tuple[str, ...]:
        return await self.vips.assign_all(GUARD, lambda: 1.5)


@pytest.fixture
async def harness() -> AsyncIterator[VipHarness]:
    new_harness = VipHarness()
    yield new_harness
    await new_harness.vips.close()


async def test_poll_publishes_the_views_only_when_they_change(harness: VipHarness) -> None:
    assert harness.vips.addresses == ("192.0.2.100/24", "2001:db8::64/64")
    harness.first.is_assigned = True
    harness.second.errors["look"] = ActionError("the kernel refused")
    await harness.vips.poll()
    assert harness.states() == [VipState.PRESENT, VipState.UNKNOWN]
    assert harness.published[-1][1].sentence == "the kernel refused"
    before = len(harness.published)
    await harness.vips.poll()
    assert len(harness.published) == before


async def test_assignment_probes_for_a_conflict_unless_a_recent_probe_exists(harness: VipHarness) -> None:
    assert await harness.assign_all() == ()
    assert harness.first.calls[:2] == ["ask", "raise"]
    assert harness.first.lifetimes_s == [1.5]
    await harness.vips.remove_all()
    await harness.assign_all()
    assert harness.first.calls == ["ask", "raise", "drop", "raise"]
    await harness.vips.remove_all()
    harness.clock.shift_s += PROBE_FRESH_S
    await harness.assign_all()
    assert harness.first.calls[-2:] == ["ask", "raise"]
    before = list(harness.first.calls)
    await harness.assign_all()
    assert harness.first.calls == before


async def test_vip_in_use_elsewhere_is_not_assigned_and_is_probed_again(harness: VipHarness) -> None:
    harness.first.conflicting_mac = "02:00:00:00:00:02"
    assert await harness.assign_all() == ("vip 192.0.2.100",)
    assert harness.states() == [VipState.CONFLICT, VipState.PRESENT]
    assert harness.published[-1][0].sentence == "vip 192.0.2.100 is in use by another host (02:00:00:00:00:02)"
    harness.first.conflicting_mac = None
    assert await harness.assign_all() == ()
    assert harness.states() == [VipState.PRESENT] * 2
    assert "raise" not in harness.first.calls[:1]


async def test_detected_conflict_expires(harness: VipHarness) -> None:
    harness.first.conflicting_mac = "02:00:00:00:00:02"
    await harness.vips.probe_all()
    await harness.vips.poll()
    assert harness.states()[0] is VipState.CONFLICT
    harness.clock.shift_s += CONFLICT_TTL_S + 1
    await harness.vips.poll()
    assert harness.published[-1][0] == VipView(harness.first.name, present=False, probed_at=harness.published[-1][0].probed_at)


async def test_failure_of_one_vip_does_not_prevent_assigning_or_removing_the_others(harness: VipHarness) -> None:
    harness.first.errors["raise"] = ActionError("no such interface")
    with pytest.raises(ActionError, match="no such interface"):
        await harness.assign_all()
    assert harness.second.is_assigned
    harness.first.errors = {"drop": ActionError("EPERM")}
    with pytest.raises(ActionError, match="EPERM"):
        await harness.vips.remove_all()
    assert not harness.second.is_assigned


async def test_nothing_is_assigned_after_the_permission_expires(harness: VipHarness) -> None:
    def refuse() -> None:
        raise ActionTooLate("over")

    with pytest.raises(ActionTooLate):
        await harness.vips.assign_all(Guard(refuse, ignore_step), lambda: 1.0)
    assert not harness.first.calls
    assert not harness.second.calls


async def test_renewal_extends_only_vips_that_are_present(harness: VipHarness) -> None:
    await harness.vips.renew(lambda: 2.0)
    assert not harness.first.calls
    await harness.assign_all()
    harness.second.is_assigned = False
    await harness.vips.renew(lambda: 2.0)
    assert harness.first.lifetimes_s == [1.5, 2.0]
    assert harness.states() == [VipState.PRESENT, VipState.ABSENT]
    harness.first.errors["renew"] = ActionTooLate("late: it was taken off")
    await harness.vips.renew(lambda: 2.0)
    assert harness.states()[0] is VipState.ABSENT


async def test_failed_renewal_is_reported_and_does_not_affect_the_other_vips(harness: VipHarness) -> None:
    await harness.assign_all()
    harness.first.errors["renew"] = ActionError("the kernel refused")
    await harness.vips.renew(lambda: 2.0)
    assert harness.published[-1][0].sentence == "the kernel refused"
    assert harness.second.calls[-1] == "renew"


async def test_renewal_does_not_restore_a_vip_that_is_being_removed(harness: VipHarness) -> None:
    await harness.assign_all()
    harness.first.gates["drop"] = asyncio.Event()
    removing = asyncio.create_task(harness.vips.remove_all())
    await eventually_async(lambda: "drop" in harness.first.calls)
    renewing = asyncio.create_task(harness.vips.renew(lambda: 2.0))
    await asyncio.sleep(0)
    harness.first.gates["drop"].set()
    await asyncio.gather(removing, renewing)
    assert "renew" not in harness.first.calls
    assert not harness.first.is_assigned


async def test_slow_conflict_probe_does_not_delay_a_renewal(harness: VipHarness) -> None:
    await harness.assign_all()
    harness.first.gates["ask"] = asyncio.Event()
    probing = asyncio.create_task(harness.vips.probe_all())
    await eventually_async(lambda: harness.first.calls.count("ask") == 2)
    async with asyncio.timeout(60):
        await harness.vips.renew(lambda: 2.0)
    harness.first.gates["ask"].set()
    await probing


async def test_vip_is_announced_repeatedly_until_it_is_removed(harness: VipHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(vips_module, "ANNOUNCE_BURST_S", (0.0, 0.0))
    monkeypatch.setattr(vips_module, "ANNOUNCE_INTERVAL_S", 0.0)
    harness.first.is_assigned = True  # assigned by an earlier run of the agent
    await harness.vips.poll()
    await eventually_async(lambda: harness.first.calls.count("announce") > 3)
    harness.first.errors["announce"] = ActionError("the link is down")
    await eventually_async(lambda: harness.first.calls.count("announce") > 6)
    await harness.vips.remove_all()
    announced = harness.first.calls.count("announce")
    await harness.vips.poll()
    assert harness.first.calls.count("announce") == announced
    assert "announce" not in harness.second.calls


async def test_vip_that_was_removed_externally_is_no_longer_announced(harness: VipHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """A frozen host may resume with an announcement due, after its watchdog has removed the address and another node has become leader."""
    monkeypatch.setattr(vips_module, "ANNOUNCE_BURST_S", (0.0,))
    monkeypatch.setattr(vips_module, "ANNOUNCE_INTERVAL_S", 0.0)
    harness.first.is_assigned = True
    await harness.vips.poll()
    await eventually_async(lambda: "announce" in harness.first.calls)
    harness.first.is_assigned = False
    announced = harness.first.calls.count("announce")
    await holds_async(lambda: harness.first.calls.count("announce") <= announced + 1, 0.1)


async def test_end_of_a_conflict_is_announced(harness: VipHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(vips_module, "ANNOUNCE_BURST_S", (0.0,))
    monkeypatch.setattr(vips_module, "ANNOUNCE_INTERVAL_S", 3600.0)
    await harness.assign_all()
    await eventually_async(lambda: harness.first.calls.count("announce") == 1)
    harness.first.conflicting_mac = "02:00:00:00:00:02"
    await harness.vips.probe_all()
    harness.first.conflicting_mac = None
    await harness.vips.probe_all()
    await eventually_async(lambda: harness.first.calls.count("announce") == 2)
    assert harness.second.calls.count("announce") == 1
