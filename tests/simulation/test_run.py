"""A seed always produces the same run, regardless of the process, the hash seed, earlier runs and the number of processes."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import sys
from collections.abc import Sequence

import pytest

from agent.simulation import run
from agent.simulation.pool import parallel_map

SEEDS = (2, 5, 7)

DIGESTS = """
import sys
from tests.simulation.test_run import digest_of
from agent.simulation import run
with run.quiet():
    for seed in sys.argv[1:]:
        print(digest_of(int(seed)))
"""


def digest_of(seed: int) -> str:
    """Return a digest of the seed's whole trace and of its result."""
    _, ending = run.run_traced(run.draw(seed))
    told = "\n".join(map(str, ending.trace))
    return f"{seed} {hashlib.sha256(told.encode()).hexdigest()} {len(ending.trace)} {ending.events} {ending.at_s!r} {ending.healed_s!r}"


def digests_elsewhere(hash_seed: str, seeds: Sequence[int]) -> list[str]:
    """Return the digests from a new interpreter, whose hash seed changes the order of sets of strings."""
    done = subprocess.run(
        [sys.executable, "-c", DIGESTS, *map(str, seeds)],
        env=os.environ | {"PYTHONHASHSEED": hash_seed},
        check=True,
        capture_output=True,
        text=True,
    )
    return done.stdout.splitlines()


@pytest.mark.slow
def test_one_seed_is_one_run_in_any_interpreter() -> None:
    here = digests_elsewhere("1", SEEDS)
    assert len(set(here)) == len(SEEDS), "traces of different seeds are different"
    assert digests_elsewhere("2", SEEDS[::-1]) == here[::-1], "a run depends on the order of sets, or on the runs before it"


def test_the_number_of_processes_changes_nothing() -> None:
    command = [sys.executable, "-m", "agent", "simulate", "--runs", "4", "--seed", "20", "--output", "json"]
    told = []
    for jobs in ("1", "3"):
        done = subprocess.run([*command, "--jobs", jobs], check=True, capture_output=True, text=True)
        answer = json.loads(done.stdout)
        told.append({name: value for name, value in answer.items() if "second" not in name})
    assert told[0] == told[1]
    assert told[0]["runs"] == 4


def test_a_trace_is_not_part_of_the_run() -> None:
    with run.quiet():
        plain = run.run(run.draw(6))
        (_, traced) = run.run_traced(run.draw(6))
    assert (plain.events, plain.at_s, plain.healed_s) == (traced.events, traced.at_s, traced.healed_s)


def test_work_is_spread_over_processes_and_all_is_done() -> None:
    assert sorted(parallel_map(abs, range(-20, 0), 3)) == list(range(1, 21))
