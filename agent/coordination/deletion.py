"""Deletes keys that nothing will use again."""

from __future__ import annotations

from agent.coordination.coordinator import Coordinator, Refused
from agent.coordination.transaction_limits import MAX_OPERATIONS
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationError

TIMEOUT_S = 2.0


async def delete_keys(coordinator: Coordinator, path: str) -> None:
    """Delete the key `path`, or all keys below it if it ends with a slash. Raise CoordinationError if any may remain."""
    entries = (await coordinator.read(path, TIMEOUT_S)).entries
    deletions = [Operation(Verb.DELETE_CAS, key, index=entry.index) for key, entry in entries.items() if key == path or path.endswith("/")]
    for start in range(0, len(deletions), MAX_OPERATIONS):
        if isinstance(await coordinator.transact(tuple(deletions[start : start + MAX_OPERATIONS]), TIMEOUT_S), Refused):
            raise CoordinationError(f"{path} is still being written to")
