"""`python -m tests.simulation.without_operation NAME`: simulate an agent that omits one operation of the takeover transaction.

It runs directed schedules and random seeds on all cores until an invariant is violated. It then prints the shrunk plan and the end of its
trace, and exits with 1. Exit code 0 means that the omission was not detected.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable
from contextlib import closing

from agent.decision import lease
from agent.decision.lease import CountedVote, Entry, LeaseRecord
from agent.decision.transaction import Operation, Transaction, Verb
from agent.simulation import run, trace
from agent.simulation.directed import catalogue as directed
from agent.simulation.mutants import patching
from agent.simulation.pool import cpu_count, parallel_map
from tests.simulation.failing import LAST_LINES, complaint

VARIANTS = 3
SEEDS = 400

OPERATIONS: dict[str, Callable[[Operation, str], bool]] = {
    "check-of-a-vote": lambda operation, key: operation.verb is Verb.CHECK_INDEX and operation.key != key,
    "check-of-the-lease": lambda operation, key: operation.verb is Verb.CHECK_INDEX and operation.key == key,
    "unlock": lambda operation, _: operation.verb is Verb.UNLOCK,
    "lock": lambda operation, _: operation.verb is Verb.LOCK,
}
"""A predicate that recognises each type of operation in a takeover transaction."""

CAUGHT_BY = {
    "check-of-a-vote": "taker-restarts",
    "check-of-the-lease": "holder-returns-as-it-is-taken",
    "unlock": "witness-on-the-way",
    "lock": "edge-of-the-clocks",
}
"""The directed schedule that detects each omission. It is tried first, because the others take longer to find the same violation."""

Try = tuple[str | None, int]
"""The name of a directed schedule, or None for the seed's random plan, and a seed."""


def main(name: str) -> int:
    """Search for a violation, and return the exit code."""
    tries: list[Try] = [(CAUGHT_BY[name], 0)]
    tries += [(schedule.name, seed) for seed in range(VARIANTS) for schedule in directed.SCHEDULES]
    tries += [(None, seed) for seed in range(SEEDS)]
    with (
        run.quiet(),
        patching.patch_everywhere(lease.takeover_transaction, without(name)),
        closing(parallel_map(broken_in, tries, cpu_count())) as found,
    ):
        failed = next((each for each in found if each is not None), None)
    if failed is None:
        return 0
    with run.quiet(), patching.patch_everywhere(lease.takeover_transaction, without(name)):
        sys.stdout.write(f"{told(failed)}\n")
    return 1


def without(name: str) -> Callable[..., Transaction]:
    """Return a version of `lease.takeover_transaction` that omits the first operation of the named type."""
    real = lease.takeover_transaction
    is_left_out = OPERATIONS[name]

    @functools.wraps(real)
    def takeover(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
        whole = real(record, session, entry, votes)
        left_out = next((number for number, each in enumerate(whole) if is_left_out(each, lease.lease_key(record.group))), None)
        return whole if left_out is None else (*whole[:left_out], *whole[left_out + 1 :])

    return takeover


def broken_in(attempt: Try) -> Try | None:
    """Run the attempt, and return it if it violates an invariant, or else None."""
    schedule, seed = attempt
    ending = run.run(run.draw(seed)) if schedule is None else directed.run_schedule(directed.BY_NAME[schedule], seed)
    return None if ending.violation is None else attempt


def told(attempt: Try) -> str:
    """Run the failing attempt again, and return a report with its trace."""
    schedule, seed = attempt
    if schedule is None:
        return complaint(run.draw(seed)) or "the violation could not be reproduced"
    world = directed.build_world(directed.BY_NAME[schedule], seed, keeps_trace=True)
    ending = run.run_world(world)
    story = directed.BY_NAME[schedule].sentence
    how = f"schedule {schedule} ({story}), variant {seed}, breaks {ending.violation} at {ending.at_s:.3f} s: {ending.sentence}"
    return f"{how}\n\n{trace.format_failure(world, LAST_LINES)}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
