"""`python -m tests.simulation.without_operation NAME`: the agent with one operation less in the transaction that takes a lease over.

What somebody would see who broke it: directed schedules and seeds, over all cores, until something breaks; then the plan made smaller and
the end of its trace, and exit 1. Exit 0: nobody noticed.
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
"""Of each directed schedule."""
SEEDS = 400

OPERATIONS: dict[str, Callable[[Operation, str], bool]] = {
    "check-of-a-vote": lambda operation, key: operation.verb is Verb.CHECK_INDEX and operation.key != key,
    "check-of-the-lease": lambda operation, key: operation.verb is Verb.CHECK_INDEX and operation.key == key,
    "unlock": lambda operation, _: operation.verb is Verb.UNLOCK,
    "lock": lambda operation, _: operation.verb is Verb.LOCK,
}
"""Each operation that a takeover may have, by what it is."""

CAUGHT_BY = {
    "check-of-a-vote": "taker-restarts",
    "check-of-the-lease": "holder-returns-as-it-is-taken",
    "unlock": "witness-on-the-way",
    "lock": "edge-of-the-clocks",
}
"""The schedule that notices it. It is tried first; the others say the same later."""

Try = tuple[str | None, int]
"""A directed schedule's name (None: the seed's own plan) and a seed."""


def main(name: str) -> int:
    """Hunt; the exit code."""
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
    """`lease.takeover` with the first operation of this kind left out."""
    real = lease.takeover_transaction
    is_left_out = OPERATIONS[name]

    @functools.wraps(real)
    def takeover(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
        whole = real(record, session, entry, votes)
        left_out = next((number for number, each in enumerate(whole) if is_left_out(each, lease.lease_key(record.group))), None)
        return whole if left_out is None else (*whole[:left_out], *whole[left_out + 1 :])

    return takeover


def broken_in(attempt: Try) -> Try | None:
    """The same, if something broke in it."""
    schedule, seed = attempt
    ending = run.run(run.draw(seed)) if schedule is None else directed.run_schedule(directed.BY_NAME[schedule], seed)
    return None if ending.violation is None else attempt


def told(attempt: Try) -> str:
    """For the person who broke it."""
    schedule, seed = attempt
    if schedule is None:
        return complaint(run.draw(seed)) or "it does not break again"
    world = directed.build_world(directed.BY_NAME[schedule], seed, keeps_trace=True)
    ending = run.run_world(world)
    story = directed.BY_NAME[schedule].sentence
    how = f"schedule {schedule} ({story}), variant {seed}, breaks {ending.violation} at {ending.at_s:.3f} s: {ending.sentence}"
    return f"{how}\n\n{trace.format_failure(world, LAST_LINES)}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
