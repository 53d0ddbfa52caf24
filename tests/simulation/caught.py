"""`python -m tests.simulation.caught [--most 2000] [NAME ...]`: record in caught.json a seed that catches each mutant.

It uses all cores, and exits with 1 if a mutant survives. The tests only try the recorded seed first, so an outdated seed slows them down
but does not fail them.
"""

import argparse
import json
import sys
from pathlib import Path

from tests.simulator import run
from tests.simulator.mutants import catalogue as mutants
from tests.simulator.mutants import runner
from tests.simulator.pool import cpu_count
from tests.simulator.report import MutantResult

CAUGHT_SEEDS_FILE = Path(__file__).with_name("caught.json")


def main() -> int:
    """Search for a seed that catches each mutant, update the file, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.caught", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("names", nargs="*", metavar="NAME", help="mutants to check (default: all)")
    parser.add_argument("--most", type=int, default=mutants.MAX_RUNS, help="maximum number of runs for each mutant")
    arguments = parser.parse_args()
    seeds: dict[str, int] = json.loads(CAUGHT_SEEDS_FILE.read_text()) if CAUGHT_SEEDS_FILE.exists() else {}
    survived = []

    def record_result(result: MutantResult) -> None:
        sys.stdout.write(f"{result.name}: {'caught' if result.caught else 'SURVIVED'} after {result.runs} runs\n")
        sys.stdout.flush()
        if result.seed is not None:
            seeds[result.name] = result.seed
        else:
            survived.append(result.name)

    with run.quiet():
        is_complete = runner.check_all_mutants(record_result, cpu_count(), max_runs=arguments.most, names=arguments.names or None)
    current_seeds = {name: seeds[name] for name in sorted(seeds) if name in mutants.BY_NAME}
    CAUGHT_SEEDS_FILE.write_text(json.dumps(current_seeds, indent=1) + "\n")
    return int(bool(survived) or not is_complete)


if __name__ == "__main__":
    sys.exit(main())
