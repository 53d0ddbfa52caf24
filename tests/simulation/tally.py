"""`make sim`: run many seeds and every mutant before a release, and record the clean runs in docs/measurements.md.

    python -m tests.simulation.tally [--runs 50000] [--seed 0] [--jobs J]

Seeds run in batches, and each clean batch extends the row of this version. An interrupted run therefore keeps its results, and a run that
starts at the row's next seed continues the row. The exit code is that of `quorate simulate`.
"""

from __future__ import annotations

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
PAGE = ROOT / "docs" / "measurements.md"
BEGIN = "<!-- tally:begin -->"
END = "<!-- tally:end -->"
RUNS = 50_000
PORTION = 1_000
USAGE = 64


LINE = re.compile(
    r"\| (?P<version>\S+) \| (?P<first>\d+)-\d+ \| (?P<runs>\d+) \| (?P<violations>\d+) \| (?P<needs_person>\d+) "
    r"\| (?P<healed>[^|]*) \| (?P<mutants>[^|]*) \|"
)


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the table.

    `healing_times_s` holds the times within which 50 %, 99 % and all of the runs healed. For several batches it holds the maximum of each.
    """

    version: str
    first: int
    runs: int
    violations: int
    needs_person: int
    healed: tuple[float, ...]
    mutants: str

    @property
    def end(self) -> int:
        """Return the first seed after those that the row covers."""
        return self.first + self.runs

    def __str__(self) -> str:
        healed = f"{' / '.join(str(seconds) for seconds in self.healed)} s" if self.healed else "-"
        return (
            f"| {self.version} | {self.first}-{self.end - 1} | {self.runs} | {self.violations} | {self.needs_person} "
            f"| {healed} | {self.mutants} |"
        )

    def joined(self, later: Row) -> Row:
        """Return a row that covers the seeds of both rows.

        It takes the maximum of each quantile, which is an upper bound of the quantile of all runs.
        """
        pairs = zip(self.healed or later.healed, later.healed or self.healed, strict=True)
        return replace(
            self,
            runs=self.runs + later.runs,
            violations=self.violations + later.violations,
            needs_person=self.needs_person + later.needs_person,
            healed=tuple(max(pair) for pair in pairs),
            mutants=self.mutants or later.mutants,
        )


def main() -> int:
    """Run all batches, record each complete and clean one, and return the exit code."""
    arguments = _arguments()
    first = arguments.seed
    end = arguments.seed + arguments.runs
    row = next((noted for noted in rows() if (noted.version, noted.end) == (__version__, first)), None)
    while first < end:
        code, answer = _run(first, min(PORTION, end - first), arguments.jobs, with_mutants=row is None)
        if answer is None:
            return code or 1
        portion = row_of(answer, __version__)
        sys.stdout.write(f"{portion}\n{told(answer)}\n")
        sys.stdout.flush()
        if code != 0:
            return code
        row = portion if row is None else row.joined(portion)
        first = row.end
        PAGE.write_text(with_row(PAGE.read_text(encoding="utf-8"), row), encoding="utf-8")
    sys.stdout.write(f"{row}\n{PAGE.relative_to(ROOT)} has been updated\n")
    return 0


def _run(first: int, runs: int, jobs: int | None, *, with_mutants: bool) -> tuple[int, Mapping[str, object] | None]:
    """Run one batch, and return its exit code and its JSON report, or None for the report if the output is not JSON."""
    command = [sys.executable, "-m", "agent", "simulate", "--output", "json", "--runs", str(runs), "--seed", str(first)]
    command += [*(("--mutants",) if with_mutants else ()), *(("--jobs", str(jobs)) if jobs else ())]
    done = subprocess.run(command, cwd=ROOT, check=False, stdout=subprocess.PIPE, text=True)
    try:
        answer: Mapping[str, object] = json.loads(done.stdout)
    except ValueError:
        return done.returncode, None
    return done.returncode, answer


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.tally", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--runs", type=int, default=RUNS, help=f"how many seeds (default {RUNS})")
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--jobs", type=int, help="processes (default: one per core)")
    try:
        return parser.parse_args()
    except SystemExit as error:
        sys.exit(USAGE if error.code else 0)


def row_of(answer: Mapping[str, object], version: str) -> Row:
    """Convert the output of `quorate simulate --mutants --output json` to a row of the table."""
    healing = answer["healing"]
    mutants = answer["mutants"]
    assert isinstance(healing, dict)
    assert isinstance(mutants, list)
    healed = () if healing["p50_s"] is None else (healing["p50_s"], healing["p99_s"], healing["max_s"])
    caught = sum(bool(each["caught"]) for each in mutants)
    slowest = max((int(each["runs"]) for each in mutants if each["caught"]), default=0)
    numbers = [answer[name] for name in ("seed", "runs", "violations", "needs_person")]
    first, runs, violations, needs_person = (int(str(number)) for number in numbers)
    hunted = f"{caught} of {len(mutants)}, the slowest after {slowest}" if mutants else ""
    return Row(version, first, runs, violations, needs_person, healed, hunted)


def told(answer: Mapping[str, object]) -> str:
    """Return a summary of the violations, the surviving mutants and the speed."""
    failed = answer["failed"]
    mutants = answer["mutants"]
    shrunk = answer["shrunk"]
    assert isinstance(failed, list)
    assert isinstance(mutants, list)
    lines = [f"seed {each['seed']} after {each['at_s']} s: {each['invariant']}: {each['sentence']}" for each in failed]
    lines += [f"mutant {each['name']} SURVIVED {each['runs']} runs" for each in mutants if not each["caught"]]
    if isinstance(shrunk, dict):
        lines.append(f"shrunk plan: quorate simulate --trace --plan FILE, with this in FILE:\n{json.dumps(shrunk['plan'])}")
    lines.append(f"{answer['runs_per_second']} runs per second, {answer['runs_per_core_second']} per second and core")
    return "\n".join(lines)


def rows(text: str | None = None) -> tuple[Row, ...]:
    """Return the rows of the table in `text`, by default those of the measurements page."""
    found = LINE.finditer(PAGE.read_text(encoding="utf-8") if text is None else text)
    return tuple(_row(match) for match in found)


def _row(match: re.Match[str]) -> Row:
    healed = tuple(float(part) for part in match["healed"].removesuffix(" s").split(" / ")) if match["healed"] != "-" else ()
    numbers = [int(match[name]) for name in ("first", "runs", "violations", "needs_person")]
    return Row(match["version"], *numbers, healed, match["mutants"])


def with_row(text: str, row: Row) -> str:
    """Return the page with `row` in place of the row of the same version, or appended to the table if there is none."""
    found = re.search(f"{BEGIN}\n(.*?){END}", text, re.DOTALL)
    if found is None:
        raise ValueError(f"{PAGE}: there is no table between {BEGIN} and {END}")
    for before in rows(found.group(1)):
        if before.version == row.version:
            return text.replace(str(before), str(row))
    return text[: found.end(1)] + f"{row}\n" + text[found.end(1) :]


if __name__ == "__main__":
    sys.exit(main())
