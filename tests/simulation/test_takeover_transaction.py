"""Removing any one operation from the takeover transaction causes a failing run with a readable trace."""

import subprocess
import sys
import time

import pytest

from agent.decision import lease
from agent.decision.lease import CountedVote, LeaseRecord, LeaseState, Terms
from agent.decision.transaction import Entry
from tests.simulation.without_operation import OPERATIONS, takeover_without

RECORD = LeaseRecord(
    group="g",
    holder="h2",
    incarnation="h2.1",
    epoch=2,
    sequence=1,
    nonce="n",
    terms=Terms(5.0, 0.5),
    state=LeaseState.HELD,
    voters=("h1", "h2", "h3"),
    votes_needed=2,
)

SLOW_THRESHOLD_S = 60.0
"""A search that takes longer than this is reported."""


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("operation", OPERATIONS)
def test_omitting_an_operation_causes_a_violation(operation: str) -> None:
    started_s = time.monotonic()
    command = [sys.executable, "-m", "tests.simulation.without_operation", operation]
    process = subprocess.run(command, check=False, capture_output=True, text=True)
    elapsed_s = time.monotonic() - started_s
    assert process.returncode == 1, f"no violation within {elapsed_s:.0f} s: {process.stdout}{process.stderr}"
    assert process.stderr == ""
    for fragment in (" breaks ", "Each line is an event", "Consul (led by", "h2: service"):
        assert fragment in process.stdout, process.stdout
    if elapsed_s > SLOW_THRESHOLD_S:
        sys.stdout.write(f"without {operation}: detected after {elapsed_s:.0f} s\n")


def test_reduced_takeover_transaction_omits_only_the_named_operation() -> None:
    entry = Entry(b"", 7, "s1")
    votes = (CountedVote("h2", 3), CountedVote("h3", 4))
    complete = lease.takeover_transaction(RECORD, "s2", entry, votes)
    for name, matches in OPERATIONS.items():
        reduced = takeover_without(name)(RECORD, "s2", entry, votes)
        omitted = [operation for operation in complete if operation not in reduced]
        assert len(reduced) == len(complete) - 1
        assert [matches(operation, lease.lease_key(RECORD.group)) for operation in omitted] == [True]
    assert len(complete) == len(OPERATIONS) + 1, "two votes, one operation of each other kind"
