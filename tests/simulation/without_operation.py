"""`python -m tests.simulation.without_operation NAME`: simulate an agent that omits one operation of the takeover transaction.

It runs directed schedules and random seeds on all cores until an invariant is violated. It then prints the shrunk plan and the end of its
trace, and exits with 1. Exit code 0 means that the omission was not detected.
"""

import functools
import sys
from collections.abc import Callable
from contextlib import closing

from agent.decision import lease
from agent.decision.lease import CountedVote, Entry, LeaseRecord
from agent.decision.transaction import Operation, Transaction, Verb
from tests.simulation.failure_report import TRACE_TAIL_LINES, failure_report, format_world
from tests.simulator import run
from tests.simulator.directed import catalogue as directed
from tests.simulator.mutants import patching
from tests.simulator.pool import cpu_count, parallel_map

VARIANTS_PER_SCHEDULE = 3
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
    "unlock": "promised-one-excluded",
    "lock": "edge-of-the-clocks",
}
"""The directed schedule that detects each omission. It is tried first, because the others take longer to find the same violation."""

Attempt = tuple[str | None, int]
"""The name of a directed schedule, or None for the seed's random plan, and a seed."""


def main(name: str) -> int:
    """Search for a violation, and return the exit code."""
    attempts: list[Attempt] = [(CAUGHT_BY[name], 0)]
    attempts += [(schedule.name, seed) for seed in range(VARIANTS_PER_SCHEDULE) for schedule in directed.SCHEDULES]
    attempts += [(None, seed) for seed in range(SEEDS)]
    with (
        run.quiet(),
        patching.patch_everywhere(lease.takeover_transaction, takeover_without(name)),
        closing(parallel_map(attempt_if_failing, attempts, cpu_count())) as results,
    ):
        failed = next((result for result in results if result is not None), None)
    if failed is None:
        return 0
    with run.quiet(), patching.patch_everywhere(lease.takeover_transaction, takeover_without(name)):
        sys.stdout.write(f"{format_failure(failed)}\n")
    return 1


def takeover_without(name: str) -> Callable[..., Transaction]:
    """Return a version of `lease.takeover_transaction` that omits the first operation of the named type."""
    original = lease.takeover_transaction
    is_omitted = OPERATIONS[name]

    @functools.wraps(original)
    def takeover(record: LeaseRecord, session: str, entry: Entry, votes: tuple[CountedVote, ...]) -> Transaction:
        complete = original(record, session, entry, votes)
        omitted_index = next(
            (index for index, operation in enumerate(complete) if is_omitted(operation, lease.lease_key(record.group))), None
        )
        return complete if omitted_index is None else (*complete[:omitted_index], *complete[omitted_index + 1 :])

    return takeover


def attempt_if_failing(attempt: Attempt) -> Attempt | None:
    """Run the attempt, and return it if it violates an invariant, or else None."""
    schedule, seed = attempt
    result = run.run(run.draw(seed)) if schedule is None else directed.run_schedule(directed.BY_NAME[schedule], seed)
    return None if result.violation is None else attempt


def format_failure(attempt: Attempt) -> str:
    """Run the failing attempt again, and return a report with its trace."""
    schedule, seed = attempt
    if schedule is None:
        return failure_report(run.draw(seed)) or "the violation could not be reproduced"
    world = directed.build_world(directed.BY_NAME[schedule], seed, keeps_trace=True)
    result = run.run_world(world)
    description = directed.BY_NAME[schedule].sentence
    summary = f"schedule {schedule} ({description}), variant {seed}, breaks {result.violation} at {result.at_s:.3f} s: {result.sentence}"
    return f"{summary}\n\n{format_world(world, TRACE_TAIL_LINES)}"


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
