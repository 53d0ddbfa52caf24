"""Tests of the fencing confirmation (receipt).

It is written only while the service is proven to be fenced, and never by an agent that could resume the old lease.
"""

from dataclasses import replace

import pytest

from agent.coordination.values import decode
from agent.decision.command import FenceService, StartService, WriteReceipt
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Debt, HeldLease, LeaseState, Receipt, receipt_key
from agent.decision.view import InFlight, ServiceState, ServiceView
from agent.group.commands.receipts import write_receipt
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.node_harness import NODE, SPEC, NodeHarness, first_record

DEBT = Debt(6, NODE, 5.6, "life-1", "n39")
COMMAND = WriteReceipt(7, (DEBT,), 0)


@pytest.fixture
def fenced(harness: NodeHarness) -> NodeHarness:
    harness.runtime_state.service = ServiceView(ServiceState.DOWN)
    harness.runtime_state.highest_seen = max(harness.runtime_state.highest_seen, HighWaterMark(7, 1))
    return harness


async def stored_receipt(harness: NodeHarness) -> tuple[int, Receipt | None]:
    key = receipt_key(SPEC.name, NODE)
    entry = (await harness.coordinator.read(key, 5.0)).entries.get(key)
    return (0, None) if entry is None else (entry.index, decode(Receipt, entry.value))


async def test_receipt_names_the_fenced_epoch_and_the_incarnation(fenced: NodeHarness) -> None:
    message = await write_receipt(fenced.context, COMMAND)
    assert message.endswith("fenced for epoch 6")
    _, receipt = await stored_receipt(fenced)
    assert receipt == Receipt(6, fenced.runtime_state.incarnation, ("n39",))
    assert fenced.context.persistent_state.state.highest.epoch == 7, "a restarted agent cannot resume epoch 6"


async def test_receipt_appears_in_the_view_after_a_read(fenced: NodeHarness) -> None:
    await write_receipt(fenced.context, COMMAND)
    await fenced.read()
    view = fenced.runtime_state.view(fenced.clock.now())
    assert view.receipts[NODE].receipt.nonces == ("n39",)


async def test_older_receipt_never_replaces_a_newer_one(fenced: NodeHarness) -> None:
    """The older one arrives late, when the key's index has changed since the decision."""
    await write_receipt(fenced.context, COMMAND)
    with pytest.raises(CoordinationRefused):
        await write_receipt(fenced.context, replace(COMMAND, debts=(replace(DEBT, epoch=5, nonce="n12"),)))
    index, receipt = await stored_receipt(fenced)
    assert receipt is not None
    assert receipt.epoch == 6
    await write_receipt(fenced.context, replace(COMMAND, expected_index=index))


@pytest.mark.parametrize("state", [s for s in ServiceState if s not in (ServiceState.DOWN, ServiceState.STANDBY)])
async def test_no_receipt_while_the_service_may_be_writable(fenced: NodeHarness, state: ServiceState) -> None:
    fenced.runtime_state.service = ServiceView(state)
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.context, COMMAND)
    assert (await stored_receipt(fenced))[1] is None


async def test_no_receipt_while_a_service_command_is_running(fenced: NodeHarness) -> None:
    fenced.runtime_state.in_flight[1] = InFlight(StartService(7), fenced.clock.now())
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.context, COMMAND)
    fenced.runtime_state.in_flight[1] = InFlight(FenceService(7, "x"), fenced.clock.now())
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.context, COMMAND)


async def test_no_receipt_once_the_node_holds_a_lease_again(fenced: NodeHarness) -> None:
    record = replace(first_record(epoch=8), holder=NODE, state=LeaseState.HELD)
    fenced.runtime_state.held_lease = HeldLease(record, 3, "s", fenced.clock.now())
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.context, COMMAND)


async def test_no_receipt_before_a_higher_epoch_was_seen(fenced: NodeHarness) -> None:
    fenced.runtime_state.highest_seen = HighWaterMark(6, fenced.runtime_state.highest_seen.sequence)
    with pytest.raises(CoordinationRefused, match="no longer confirm"):
        await write_receipt(fenced.context, COMMAND)
