"""Helpers that call a coordinator with a timeout and assert the expected outcome."""

import asyncio

from agent.coordination.coordinator import Committed, Coordinator, Refused, Snapshot
from agent.decision.transaction import Entry, Operation, Verb

TIMEOUT_S = 10.0
KEY = "pg/key"


async def commit(coordinator: Coordinator, *operations: Operation) -> int:
    outcome = await coordinator.transact(operations, TIMEOUT_S)
    assert isinstance(outcome, Committed), outcome
    return outcome.index


async def assert_refused(coordinator: Coordinator, *operations: Operation) -> Refused:
    """Assert that the transaction is refused and changes nothing, and return the refusal."""
    before = await coordinator.read("", TIMEOUT_S)
    outcome = await coordinator.transact(operations, TIMEOUT_S)
    assert isinstance(outcome, Refused), outcome
    assert outcome.reason
    assert await coordinator.read("", TIMEOUT_S) == before
    return outcome


async def put(coordinator: Coordinator, key: str, value: bytes = b"v") -> int:
    return await commit(coordinator, Operation(Verb.SET, key, value=value))


async def read_entry(coordinator: Coordinator, key: str) -> Entry:
    return (await coordinator.read(key, TIMEOUT_S)).entries[key]


async def begin_wait(coordinator: Coordinator, prefix: str, index: int) -> asyncio.Task[Snapshot]:
    """Start a blocking wait and return its task. The extra reads give the wait time to finish its first read of the store."""
    task = asyncio.create_task(coordinator.wait(prefix, index, 60))
    for _ in range(3):
        await coordinator.read(prefix, TIMEOUT_S)
    assert not task.done()
    return task


async def read_line(process: asyncio.subprocess.Process) -> str:
    assert process.stdout is not None
    async with asyncio.timeout(60):
        return (await process.stdout.readline()).decode().strip()
