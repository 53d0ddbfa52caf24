"""`make sim`: many seeds and every mutant, before a release; what was clean is noted in docs/measurements.md.

    python -m tests.simulation.tally [--runs 50000] [--seed 0] [--jobs J]

It goes in portions, and each clean one makes the row longer: an interrupted night keeps what it has, and a run that begins at
the seed after the row's last goes on with it. Exit code: as `quorate simulate`.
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
    """One line of the table. `healed`: seconds after which 50 %, 99 % and all runs were well; of several portions the worst."""

    version: str
    first: int
    runs: int
    violations: int
    needs_person: int
    healed: tuple[float, ...]
    mutants: str

    @property
    def end(self) -> int:
        """The first seed that it is not about."""
        return self.first + self.runs

    def __str__(self) -> str:
        healed = f"{' / '.join(str(seconds) for seconds in self.healed)} s" if self.healed else "-"
        return (
            f"| {self.version} | {self.first}-{self.end - 1} | {self.runs} | {self.violations} | {self.needs_person} "
            f"| {healed} | {self.mutants} |"
        )

    def joined(self, later: Row) -> Row:
        """One row about the seeds of both. A quantile of all runs is never above the worst one of their portions."""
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
    """Run them all, and note each portion that is whole and clean; the exit code."""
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
    sys.stdout.write(f"{row}\n{PAGE.relative_to(ROOT)} holds it\n")
    return 0


def _run(first: int, runs: int, jobs: int | None, *, with_mutants: bool) -> tuple[int, Mapping[str, object] | None]:
    """One portion: the exit code, and what it said; None: nothing that could be read."""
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
    parser.add_argument("--seed", type=int, default=0, help="the first of them")
    parser.add_argument("--jobs", type=int, help="processes (default: one a core)")
    try:
        return parser.parse_args()
    except SystemExit as error:
        sys.exit(USAGE if error.code else 0)


def row_of(answer: Mapping[str, object], version: str) -> Row:
    """What `quorate simulate --mutants --output json` said, as a line of the table."""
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
    """What a person wants to know at the end: what broke, who survived, how fast it was."""
    failed = answer["failed"]
    mutants = answer["mutants"]
    shrunk = answer["shrunk"]
    assert isinstance(failed, list)
    assert isinstance(mutants, list)
    lines = [f"seed {each['seed']} after {each['at_s']} s: {each['invariant']}: {each['sentence']}" for each in failed]
    lines += [f"mutant {each['name']} SURVIVED {each['runs']} runs" for each in mutants if not each["caught"]]
    if isinstance(shrunk, dict):
        lines.append(f"made smaller; quorate simulate --trace --plan FILE, with this in FILE:\n{json.dumps(shrunk['plan'])}")
    lines.append(f"{answer['runs_per_second']} runs a second, {answer['runs_per_core_second']} a second and core")
    return "\n".join(lines)


def rows(text: str | None = None) -> tuple[Row, ...]:
    """The table as it is noted."""
    found = LINE.finditer(PAGE.read_text(encoding="utf-8") if text is None else text)
    return tuple(_row(match) for match in found)


def _row(match: re.Match[str]) -> Row:
    healed = tuple(float(part) for part in match["healed"].removesuffix(" s").split(" / ")) if match["healed"] != "-" else ()
    numbers = [int(match[name]) for name in ("first", "runs", "violations", "needs_person")]
    return Row(match["version"], *numbers, healed, match["mutants"])


def with_row(text: str, row: Row) -> str:
    """The page with this row: in the place of that version's, else at the end of the table."""
    found = re.search(f"{BEGIN}\n(.*?){END}", text, re.DOTALL)
    if found is None:
        raise ValueError(f"{PAGE}: there is no table between {BEGIN} and {END}")
    for before in rows(found.group(1)):
        if before.version == row.version:
            return text.replace(str(before), str(row))
    return text[: found.end(1)] + f"{row}\n" + text[found.end(1) :]


if __name__ == "__main__":
    sys.exit(main())
