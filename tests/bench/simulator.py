"""Measures the simulator's speed: `python -m tests.bench.simulator [--runs 60] [--profile]`. It asserts nothing.

It uses one process and the same seeds each time. `--profile` also shows where the time goes, which makes it about 50 % slower.
"""

import argparse
import cProfile
import io
import pstats
import sys
import time
from dataclasses import dataclass

from tests.simulator import run
from tests.simulator.report import RunTotals

RUNS = 60
FIRST_SEED = 1000
TOP_FUNCTIONS = 15


@dataclass(frozen=True, slots=True)
class Speed:
    """The cost of a number of runs. `cpu_s` is CPU time, and `seconds` is wall-clock time."""

    runs: int
    cpu_s: float
    seconds: float
    events: int

    def __str__(self) -> str:
        rate = self.runs / self.cpu_s
        events = self.events / self.cpu_s
        return (
            f"{self.runs} runs in {self.seconds:.1f} s: {rate:.1f} runs a second and core, {events:,.0f} events a second and core, "
            f"{self.events / self.runs:,.0f} events a run"
        )


def measure(runs: int, first_seed: int = FIRST_SEED) -> Speed:
    """Run consecutive seeds, and return their cost."""
    totals = RunTotals()
    began_s = time.monotonic()
    with run.quiet():
        for seed in range(first_seed, first_seed + runs):
            totals.add(run.run_seed(seed))
    return Speed(runs, totals.cpu_s, time.monotonic() - began_s, totals.events)


def profiled(runs: int) -> tuple[Speed, str]:
    """Measure under the profiler. Also return a list of the functions that took the most time."""
    profile = cProfile.Profile()
    speed = profile.runcall(measure, runs)
    profile_text = io.StringIO()
    pstats.Stats(profile, stream=profile_text).strip_dirs().sort_stats("tottime").print_stats(TOP_FUNCTIONS)
    return speed, profile_text.getvalue()


def main() -> int:
    """Measure the speed, print it, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.simulator", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--runs", type=int, default=RUNS, help=f"the number of runs (default {RUNS})")
    parser.add_argument("--profile", action="store_true", help=f"also list the {TOP_FUNCTIONS} functions that take the most time")
    arguments = parser.parse_args()
    if arguments.profile:
        speed, profile_text = profiled(arguments.runs)
    else:
        speed = measure(arguments.runs)
        profile_text = ""
    sys.stdout.write(f"simulator: {speed}\n{profile_text}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
