"""Tests of the fencing confirmation (receipt).

It is written only while the service is proven to be fenced, and never by an agent that could resume the old lease.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.coordination.values import decode
from agent.decision.command import FenceService, StartService, WriteReceipt
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Debt, HeldLease, LeaseState, Receipt, receipt_key
from agent.decision.view import InFlight, ServiceState, ServiceView
from agent.group.commands.receipts import write_receipt
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.stage import NODE, SPEC, Stage, first_record

DEBT = Debt(6, NODE, 5.6, "life-1", "n39")
ORDER = WriteReceipt(7, (DEBT,), 0)


@pytest.fixture
def fenced(stage: Stage) -> Stage:
    stage.runtime_state.service = ServiceView(ServiceState.DOWN)
    stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(7, 1))
    return stage


async def stored(stage: Stage) -> tuple[int, Receipt | None]:
    key = receipt_key(SPEC.name, NODE)
    entry = (await stage.wires.read(key, 5.0)).entries.get(key)
    return (0, None) if entry is None else (entry.index, decode(Receipt, entry.value))


async def test_it_says_which_epoch_is_over_and_who_says_so(fenced: Stage) -> None:
    said = await write_receipt(fenced.tools, ORDER)
    assert said.endswith("fenced for epoch 6")
    _, receipt = await stored(fenced)
    assert receipt == Receipt(6, fenced.runtime_state.incarnation, ("n39",))
    assert fenced.tools.persistent_state.state.highest.epoch == 7, "a restarted agent cannot resume epoch 6"


async def test_it_is_read_back_as_it_was(fenced: Stage) -> None:
    await write_receipt(fenced.tools, ORDER)
    await fenced.read()
    view = fenced.runtime_state.view(fenced.clock.now())
    assert view.receipts[NODE].receipt.nonces == ("n39",)


async def test_an_older_one_never_replaces_a_newer_one(fenced: Stage) -> None:
    """The older one arrives late, when the key's index has changed since the decision."""
    await write_receipt(fenced.tools, ORDER)
    with pytest.raises(CoordinationRefused):
        await write_receipt(fenced.tools, replace(ORDER, debts=(replace(DEBT, epoch=5, nonce="n12"),)))
    index, receipt = await stored(fenced)
    assert receipt is not None
    assert receipt.epoch == 6
    await write_receipt(fenced.tools, replace(ORDER, expected_index=index))


@pytest.mark.parametrize("state", [s for s in ServiceState if s not in (ServiceState.DOWN, ServiceState.STANDBY)])
async def test_a_service_that_may_be_writable_is_not_over(fenced: Stage, state: ServiceState) -> None:
    fenced.runtime_state.service = ServiceView(state)
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.tools, ORDER)
    assert (await stored(fenced))[1] is None


async def test_nothing_may_be_under_way_at_the_service(fenced: Stage) -> None:
    fenced.runtime_state.in_flight[1] = InFlight(StartService(7), fenced.clock.now())
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.tools, ORDER)
    fenced.runtime_state.in_flight[1] = InFlight(FenceService(7, "x"), fenced.clock.now())
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.tools, ORDER)


async def test_who_holds_a_lease_again_says_nothing(fenced: Stage) -> None:
    record = replace(first_record(epoch=8), holder=NODE, state=LeaseState.HELD)
    fenced.runtime_state.held_lease = HeldLease(record, 3, "s", fenced.clock.now())
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.tools, ORDER)


async def test_nothing_is_said_before_a_higher_epoch_was_seen(fenced: Stage) -> None:
    fenced.runtime_state.highest_seen = HighWaterMark(6, fenced.runtime_state.highest_seen.sequence)
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.tools, ORDER)
