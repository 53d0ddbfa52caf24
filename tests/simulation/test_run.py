"""A seed always produces the same run, regardless of the process, the hash seed, earlier runs and the number of processes."""

import hashlib
import json
import os
import subprocess
import sys
from collections.abc import Sequence

import pytest

from tests.simulator import run

pytestmark = pytest.mark.extended

SEEDS = (2, 5, 7)

DIGEST_SCRIPT = """
import sys
from tests.simulation.test_run import digest_of
from tests.simulator import run
with run.quiet():
    for seed in sys.argv[1:]:
        print(digest_of(int(seed)))
"""


def digest_of(seed: int) -> str:
    """Return a digest of the seed's whole trace and of its result."""
    _, result = run.run_traced(run.draw(seed))
    trace_text = "\n".join(map(str, result.trace))
    return (
        f"{seed} {hashlib.sha256(trace_text.encode()).hexdigest()} {len(result.trace)} {result.events} {result.at_s!r} {result.healed_s!r}"
    )


def digests_in_subprocess(hash_seed: str, seeds: Sequence[int]) -> list[str]:
    """Return the digests from a new interpreter, whose hash seed changes the order of sets of strings."""
    process = subprocess.run(
        [sys.executable, "-c", DIGEST_SCRIPT, *map(str, seeds)],
        env=os.environ | {"PYTHONHASHSEED": hash_seed},
        check=True,
        capture_output=True,
        text=True,
    )
    return process.stdout.splitlines()


@pytest.mark.slow
def test_seed_produces_the_same_run_in_any_interpreter() -> None:
    digests = digests_in_subprocess("1", SEEDS)
    assert len(set(digests)) == len(SEEDS), "traces of different seeds are different"
    assert digests_in_subprocess("2", SEEDS[::-1]) == digests[::-1], "a run depends on the order of sets, or on the runs before it"


def test_result_does_not_depend_on_the_number_of_processes() -> None:
    command = [sys.executable, "-m", "tests.simulator", "--runs", "4", "--seed", "20", "--output", "json"]
    reports = []
    for jobs in ("1", "3"):
        process = subprocess.run([*command, "--jobs", jobs], check=True, capture_output=True, text=True)
        report = json.loads(process.stdout)
        reports.append({name: value for name, value in report.items() if "second" not in name})
    assert reports[0] == reports[1]
    assert reports[0]["runs"] == 4


def test_tracing_does_not_change_the_run() -> None:
    with run.quiet():
        untraced = run.run(run.draw(6))
        (_, traced) = run.run_traced(run.draw(6))
    assert (untraced.events, untraced.at_s, untraced.healed_s) == (traced.events, traced.at_s, traced.healed_s)
