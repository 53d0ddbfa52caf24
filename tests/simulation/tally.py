"""Runs many seeds and every mutant, and records the clean runs in tests/bench/figures.md.

    python -m tests.simulation.tally [--runs 50000] [--seed 0] [--jobs J]

Seeds run in batches, and each clean batch extends the row of this version. An interrupted run therefore keeps its results, and a run that
starts at the row's next seed continues the row. The exit code is the simulator's.
"""

import argparse
import json
import re
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from agent import __version__

ROOT = Path(__file__).resolve().parents[2]
MEASUREMENTS_PAGE = ROOT / "tests" / "bench" / "figures.md"
BEGIN_MARKER = "<!-- tally:begin -->"
END_MARKER = "<!-- tally:end -->"
RUNS = 50_000
BATCH_SIZE = 1_000
EXIT_USAGE = 64


ROW_PATTERN = re.compile(
    r"\| (?P<version>\S+) \| (?P<first>\d+)-\d+ \| (?P<runs>\d+) \| (?P<violations>\d+) \| (?P<needs_person>\d+) "
    r"\| (?P<healed>[^|]*) \| (?P<mutants>[^|]*) \|"
)


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the table.

    `healing_times_s` holds the times within which 50 %, 99 % and all of the runs healed. For several batches it holds the maximum of each.
    """

    version: str
    first_seed: int
    runs: int
    violations: int
    needs_person: int
    healing_times_s: tuple[float, ...]
    mutants: str

    @property
    def next_seed(self) -> int:
        """Return the first seed after those that the row covers."""
        return self.first_seed + self.runs

    def __str__(self) -> str:
        healed = f"{' / '.join(str(seconds) for seconds in self.healing_times_s)} s" if self.healing_times_s else "-"
        return (
            f"| {self.version} | {self.first_seed}-{self.next_seed - 1} | {self.runs} | {self.violations} | {self.needs_person} "
            f"| {healed} | {self.mutants} |"
        )

    def merged_with(self, later: Row) -> Row:
        """Return a row that covers the seeds of both rows.

        It takes the maximum of each quantile, which is an upper bound of the quantile of all runs.
        """
        pairs = zip(self.healing_times_s or later.healing_times_s, later.healing_times_s or self.healing_times_s, strict=True)
        return replace(
            self,
            runs=self.runs + later.runs,
            violations=self.violations + later.violations,
            needs_person=self.needs_person + later.needs_person,
            healing_times_s=tuple(max(pair) for pair in pairs),
            mutants=self.mutants or later.mutants,
        )


def main() -> int:
    """Run all batches, record each complete and clean one, and return the exit code."""
    arguments = _parse_arguments()
    first = arguments.seed
    end = arguments.seed + arguments.runs
    row = next((recorded for recorded in read_rows() if (recorded.version, recorded.next_seed) == (__version__, first)), None)
    while first < end:
        code, report = _run_batch(first, min(BATCH_SIZE, end - first), arguments.jobs, with_mutants=row is None)
        if report is None:
            return code or 1
        batch = row_from_report(report, __version__)
        sys.stdout.write(f"{batch}\n{format_summary(report)}\n")
        sys.stdout.flush()
        if code != 0:
            return code
        row = batch if row is None else row.merged_with(batch)
        first = row.next_seed
        MEASUREMENTS_PAGE.write_text(with_row(MEASUREMENTS_PAGE.read_text(), row))
    sys.stdout.write(f"{row}\n{MEASUREMENTS_PAGE.relative_to(ROOT)} has been updated\n")
    return 0


def _run_batch(first: int, runs: int, jobs: int | None, *, with_mutants: bool) -> tuple[int, Mapping[str, object] | None]:
    """Run one batch, and return its exit code and its JSON report, or None for the report if the output is not JSON."""
    command = [sys.executable, "-m", "tests.simulator", "--output", "json", "--runs", str(runs), "--seed", str(first)]
    command += [*(("--mutants",) if with_mutants else ()), *(("--jobs", str(jobs)) if jobs else ())]
    process = subprocess.run(command, cwd=ROOT, check=False, stdout=subprocess.PIPE, text=True)
    try:
        report: Mapping[str, object] = json.loads(process.stdout)
    except ValueError:
        return process.returncode, None
    return process.returncode, report


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.tally", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--runs", type=int, default=RUNS, help=f"how many seeds (default {RUNS})")
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--jobs", type=int, help="processes (default: one per core)")
    try:
        return parser.parse_args()
    except SystemExit as error:
        sys.exit(EXIT_USAGE if error.code else 0)


def row_from_report(report: Mapping[str, object], version: str) -> Row:
    """Convert the simulator's JSON report to a row of the table."""
    healing = report["healing"]
    mutants = report["mutants"]
    assert isinstance(healing, dict)
    assert isinstance(mutants, list)
    healed = () if healing["p50_s"] is None else (healing["p50_s"], healing["p99_s"], healing["max_s"])
    caught = sum(bool(mutant["caught"]) for mutant in mutants)
    slowest = max((int(mutant["runs"]) for mutant in mutants if mutant["caught"]), default=0)
    numbers = [report[name] for name in ("seed", "runs", "violations", "needs_person")]
    first, runs, violations, needs_person = (int(str(number)) for number in numbers)
    mutant_summary = f"{caught} of {len(mutants)}, the slowest after {slowest}" if mutants else ""
    return Row(version, first, runs, violations, needs_person, healed, mutant_summary)


def format_summary(report: Mapping[str, object]) -> str:
    """Return a summary of the violations, the surviving mutants and the speed."""
    failed = report["failed"]
    mutants = report["mutants"]
    shrunk = report["shrunk"]
    assert isinstance(failed, list)
    assert isinstance(mutants, list)
    lines = [f"seed {item['seed']} after {item['at_s']} s: {item['invariant']}: {item['sentence']}" for item in failed]
    lines += [f"mutant {item['name']} SURVIVED {item['runs']} runs" for item in mutants if not item["caught"]]
    if isinstance(shrunk, dict):
        lines.append(f"shrunk plan: python -m tests.simulator --trace --plan FILE, with this in FILE:\n{json.dumps(shrunk['plan'])}")
    lines.append(f"{report['runs_per_second']} runs per second, {report['runs_per_core_second']} per second and core")
    return "\n".join(lines)


def read_rows() -> tuple[Row, ...]:
    matches = ROW_PATTERN.finditer(MEASUREMENTS_PAGE.read_text())
    return tuple(_parse_row(match) for match in matches)


def _parse_row(match: re.Match[str]) -> Row:
    healed = tuple(float(part) for part in match["healed"].removesuffix(" s").split(" / ")) if match["healed"] != "-" else ()
    numbers = [int(match[name]) for name in ("first", "runs", "violations", "needs_person")]
    return Row(match["version"], *numbers, healed, match["mutants"])


def with_row(text: str, row: Row) -> str:
    """Return the page with `row` as the table's only row."""
    table = re.search(f"{BEGIN_MARKER}\n(.*?){END_MARKER}", text, re.DOTALL)
    if table is None:
        raise ValueError(f"{MEASUREMENTS_PAGE}: there is no table between {BEGIN_MARKER} and {END_MARKER}")
    header = "".join(table.group(1).splitlines(keepends=True)[:2])
    return text[: table.start(1)] + f"{header}{row}\n" + text[table.end(1) :]


if __name__ == "__main__":
    sys.exit(main())
