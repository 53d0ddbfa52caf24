"""`python -m tests.simulation.caught [--most 2000] [NAME ...]`: record in caught.json a seed that catches each mutant.

It uses all cores, and exits with 1 if a mutant survives. The tests only try the recorded seed first, so an outdated seed slows them down
but does not fail them.
"""

from __future__ import annotations

import argparse
import json
import sys
from pathlib import Path

from agent.simulation import run
from agent.simulation.mutants import catalogue as mutants
from agent.simulation.mutants import hunting
from agent.simulation.pool import cpu_count
from agent.simulation.report import MutantResult

FILE = Path(__file__).with_name("caught.json")


def main() -> int:
    """Search for a seed that catches each mutant, update the file, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.caught", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("names", nargs="*", metavar="NAME", help="mutants to check (default: all)")
    parser.add_argument("--most", type=int, default=mutants.MAX_RUNS, help="maximum number of runs for each mutant")
    arguments = parser.parse_args()
    known: dict[str, int] = json.loads(FILE.read_text(encoding="utf-8")) if FILE.exists() else {}
    survived = []

    def told(result: MutantResult) -> None:
        sys.stdout.write(f"{result.name}: {'caught' if result.caught else 'SURVIVED'} after {result.runs} runs\n")
        sys.stdout.flush()
        if result.seed is not None:
            known[result.name] = result.seed
        else:
            survived.append(result.name)

    with run.quiet():
        is_whole = hunting.check_all_mutants(told, cpu_count(), max_runs=arguments.most, names=arguments.names or None)
    kept = {name: known[name] for name in sorted(known) if name in mutants.BY_NAME}
    FILE.write_text(json.dumps(kept, indent=1) + "\n", encoding="utf-8")
    return int(bool(survived) or not is_whole)


if __name__ == "__main__":
    sys.exit(main())
