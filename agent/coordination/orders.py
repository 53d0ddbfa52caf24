"""Orders as stored in the coordinator. A closed order stays in its key, with its outcome, until the next one replaces it."""

from __future__ import annotations

from dataclasses import replace

from agent.coordination.coordinator import Committed, Coordinator
from agent.coordination.intents import MAX_TEXT_LENGTH
from agent.coordination.values import decode, encode
from agent.decision.command import IntentOutcome
from agent.decision.lease import order_key
from agent.decision.operator.order import Order, slot_of
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationRefused


async def submit(coordinator: Coordinator, group: str, order: Order, timeout_s: float = 5.0) -> None:
    """Store a confirmed order. Raises `CoordinationRefused` if another is open, and `CoordinationError` if the outcome is unknown."""
    key = order_key(group, slot_of(order.request))
    entry = (await coordinator.read(key, timeout_s)).entries.get(key)
    existing = None if entry is None else decode(Order, entry.value)
    if existing is not None and existing.outcome is None:
        raise CoordinationRefused(f"{existing.who} is already running `{existing.request.command_line(group)}`. Wait until it has finished")
    write = Operation(Verb.CAS, key, index=0 if entry is None else entry.index, value=encode(order))
    is_stored = isinstance(await coordinator.transact((write,), timeout_s), Committed)
    if not is_stored and await read(coordinator, group, order.identity, timeout_s) is None:  # a duplicated request is refused
        raise CoordinationRefused(f"another operator has just issued a command for {group}. See: quorate status {group}")


async def read(coordinator: Coordinator, group: str, identity: str, timeout_s: float = 5.0) -> Order | None:
    """Return the order with this ID, or None if it is unknown or a later order has replaced it."""
    found = await _find(coordinator, group, identity, timeout_s)
    return None if found is None else found[0]


async def withdraw(coordinator: Coordinator, group: str, identity: str, who: str, timeout_s: float = 5.0) -> Order | None:
    """Close an order unless it has already ended, and return its resulting state. A rebuild that has begun continues."""
    found = await _find(coordinator, group, identity, timeout_s)
    if found is not None and found[0].outcome is None:
        order, index = found
        operation = close_operation(group, replace(order, cancelled_by=who), index, IntentOutcome.REFUSED, f"cancelled by {who}")
        await coordinator.transact((operation,), timeout_s)
    return await read(coordinator, group, identity, timeout_s)


def close_operation(group: str, order: Order, index: int, outcome: IntentOutcome, sentence: str) -> Operation:
    """Build the operation that stores the order's outcome. It fails if the order was closed after it was read at `index`."""
    value = encode(replace(order, outcome=outcome, sentence=sentence[:MAX_TEXT_LENGTH]))
    return Operation(Verb.CAS, order_key(group, slot_of(order.request)), index=index, value=value)


async def _find(coordinator: Coordinator, group: str, identity: str, timeout_s: float) -> tuple[Order, int] | None:
    key_prefix = order_key(group, "")
    entries = (entry for key, entry in (await coordinator.read(key_prefix, timeout_s)).entries.items() if key.startswith(key_prefix))
    stored = ((decode(Order, entry.value), entry.index) for entry in entries)
    return next(((order, index) for order, index in stored if order is not None and order.identity == identity), None)
