"""Removing any one operation from the takeover transaction causes a failing run with a readable trace."""

from __future__ import annotations

import subprocess
import sys
import time

import pytest

from agent.decision import lease
from agent.decision.lease import CountedVote, LeaseRecord, LeaseState, Terms
from agent.decision.transaction import Entry
from tests.simulation.without_operation import OPERATIONS, without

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

WITHIN_S = 60.0
"""A search that takes longer than this is reported."""


@pytest.mark.slow
@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_operation_less_is_noticed(operation: str) -> None:
    began_s = time.monotonic()
    command = [sys.executable, "-m", "tests.simulation.without_operation", operation]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    took_s = time.monotonic() - began_s
    assert done.returncode == 1, f"no violation within {took_s:.0f} s: {done.stdout}{done.stderr}"
    assert done.stderr == ""
    for word in (" breaks ", "Each line is an event", "Consul (led by", "h1: service"):
        assert word in done.stdout, done.stdout
    if took_s > WITHIN_S:
        sys.stdout.write(f"without {operation}: detected after {took_s:.0f} s\n")


def test_one_operation_is_left_out_and_the_others_stay() -> None:
    entry = Entry(b"", 7, "s1")
    votes = (CountedVote("h2", 3), CountedVote("h3", 4))
    whole = lease.takeover_transaction(RECORD, "s2", entry, votes)
    for name, is_it in OPERATIONS.items():
        less = without(name)(RECORD, "s2", entry, votes)
        left_out = [each for each in whole if each not in less]
        assert len(less) == len(whole) - 1
        assert [is_it(each, lease.lease_key(RECORD.group)) for each in left_out] == [True]
    assert len(whole) == len(OPERATIONS) + 1, "two votes, one operation of each other kind"
