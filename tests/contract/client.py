"""A separate process that uses the same coordinator and prints what it did: `python -m tests.contract.client ADDRESS TASK ARGUMENT`."""

import asyncio
import json
import sys
from itertools import count
from pathlib import Path

import structlog

from agent.coordination.coordinator import Committed, Coordinator
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.lease import CountedVote, LeaseRecord, LeaseState, Terms, decode_record, lease_key, takeover_transaction, vote_key
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clock import SystemClock

TIMEOUT_S = 20.0
GROUP = "pg"


async def connect(address: str) -> Coordinator:
    """Return a coordinator client for `address`, which is `local:PATH` or `consul:` or `etcd:` followed by a JSON configuration."""
    kind, _, location = address.partition(":")
    if kind == "local":
        return await LocalCoordinator.open(Path(location), SystemClock())
    if kind == "etcd":
        from agent.coordination.etcd.client import EtcdConfig  # noqa: PLC0415
        from agent.coordination.etcd.coordinator import EtcdCoordinator  # noqa: PLC0415

        return EtcdCoordinator(EtcdConfig(**json.loads(location)), SystemClock())
    assert kind == "consul", f"no coordinator of kind {kind}"
    from agent.coordination.consul.access import Access, ConsulConfig  # noqa: PLC0415

    # The import takes half a second, which the many processes of the local coordinator can skip.
    from agent.coordination.consul.coordinator import ConsulCoordinator  # noqa: PLC0415

    config = ConsulConfig(**json.loads(location))
    return ConsulCoordinator(config, Access(config), SystemClock())


def print_line(value: object) -> None:
    sys.stdout.write(f"{value}\n")
    sys.stdout.flush()


def make_record(holder: str, epoch: int, sequence: int = 1, state: LeaseState = LeaseState.HELD, nonce: str = "n") -> LeaseRecord:
    """Return a lease record of the group `pg` with default terms."""
    return LeaseRecord(GROUP, holder, "boot-1", epoch, sequence, nonce, Terms(5.0, 0.5), state, ("a", "b", "c"), 2)


async def hold(coordinator: Coordinator, key: str) -> None:
    """Open a session, lock the key, print the session id, and wait until killed."""
    session = await coordinator.open_session("child")
    assert isinstance(await coordinator.transact((Operation(Verb.LOCK, key, session=session, value=b"child"),), TIMEOUT_S), Committed)
    print_line(session)
    await asyncio.Event().wait()


async def set_on_input(coordinator: Coordinator, key: str) -> None:
    """Print `ready`, then write the key once for each line of input and print the new index."""
    print_line("ready")
    while line := await asyncio.to_thread(sys.stdin.readline):
        outcome = await coordinator.transact((Operation(Verb.SET, key, value=line.strip().encode()),), TIMEOUT_S)
        assert isinstance(outcome, Committed)
        print_line(outcome.index)


async def write_forever(coordinator: Coordinator, prefix: str) -> None:
    """Write the same number to two keys in one transaction, endlessly, and print each number that was committed."""
    session = await coordinator.open_session("writer")
    for number in count(1):
        value = str(number).encode()
        outcome = await coordinator.transact(
            (
                Operation(Verb.LOCK, f"{prefix}one", session=session, value=value),
                Operation(Verb.SET, f"{prefix}two", value=value),
                Operation(Verb.UNLOCK, f"{prefix}one", session=session),
                Operation(Verb.SET, f"{prefix}one", value=value),
            ),
            TIMEOUT_S,
        )
        assert isinstance(outcome, Committed)
        print_line(number)


async def race(coordinator: Coordinator, rounds: str) -> None:
    """Try to take over each epoch from its current holder. Print the epochs that were won and the number of refused attempts."""
    session = await coordinator.open_session("racer")
    refused = 0
    epoch = 1
    print_line("ready")
    while epoch <= int(rounds):
        snapshot = await coordinator.read(f"{GROUP}/", TIMEOUT_S)
        if lease_key(GROUP) not in snapshot.entries:
            continue  # the test has not started the race yet
        entry = snapshot.entries[lease_key(GROUP)]
        vote = snapshot.entries[vote_key(GROUP, "c")]
        current_epoch = decode_record(entry.value).epoch
        if current_epoch >= epoch:
            epoch = current_epoch + 1
            continue
        attempt = takeover_transaction(make_record(session, epoch), session, entry, (CountedVote("c", vote.index),))
        if isinstance(await coordinator.transact(attempt, TIMEOUT_S), Committed):
            print_line(f"won {epoch}")
        else:
            refused += 1
    print_line(f"refused {refused}")


TASKS = {"hold": hold, "set": set_on_input, "write": write_forever, "race": race}


async def main(address: str, task: str, argument: str) -> None:
    coordinator = await connect(address)
    try:
        await TASKS[task](coordinator, argument)
    finally:
        await coordinator.close()


if __name__ == "__main__":
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))  # stdout is reserved for the task's output
    asyncio.run(main(*sys.argv[1:4]))
