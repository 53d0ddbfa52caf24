"""Runs the test tiers in order and prints a summary: `python -m tests.run fast`, `default` (`make test`) or `all` (`make test-all`).

Each tier is a separate pytest process, so that one broken tier does not hide another. The simulator's tier uses virtual time, so it runs in
the background at a low priority. No test asserts a duration; `make lab` does that. The summary has a table, the totals, and what was left
out with how to get it. An empty tier is an error, because it would appear to pass. The exit code is the first nonzero one of any tier.
Standard library only.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO

from tests.install import needs, system
from tests.install.parts import Missing, Part
from tests.plugins.left_out import BUILDING, DEFAULT_ONLY, is_ci

ROOT = Path(__file__).resolve().parents[1]
CORES = os.cpu_count() or 1
NO_TESTS_COLLECTED = 5
NOT_CONFIRMED = 2
INTERRUPTED = 130
CLEANUP_TIMEOUT_S = 60
BACKGROUND_TEST_TIMEOUT_S = 1800
"""The timeout of one test in a background tier, which gets only the CPU time that the others leave."""


@dataclass(frozen=True)
class Tier:
    """One directory of tests.

    `extra_dirs`: further directories for the same pytest process. Tests that mostly wait leave the CPUs to the others.
    `workers`: the number of parallel workers. It may exceed the number of CPUs if the tests mostly wait.
    `in_background`: its results do not depend on the machine's speed, so it runs beside the other tiers at a low priority.
    `markers`: which of its tests run, as for pytest's `-m`.
    `label`: its name in the report, if that differs from the directory's.
    `python`: the name of the part whose Python runs it, instead of this one. Without that part, the tier is left out.
    """

    name: str
    workers: int
    extra_dirs: tuple[str, ...] = ()
    in_background: bool = False
    markers: str = "not walk"
    label: str = ""
    python: str = ""

    @property
    def directory(self) -> Path:
        return ROOT / "tests" / self.name

    @property
    def directories(self) -> tuple[Path, ...]:
        return (*(self.directory.with_name(name) for name in self.extra_dirs), self.directory)

    @property
    def exists(self) -> bool:
        return any(self.directory.rglob("test_*.py"))


FAST = (
    Tier("tidy", min(CORES, 2), extra_dirs=("scenarios", "snapshots")),
    Tier("unit", 4),
    Tier("contract", min(CORES + 3, 6)),
    Tier("simulation", CORES, in_background=True),
)
DEFAULT = tuple(replace(tier, markers="not extended") for tier in (*FAST, Tier("integration", 5, extra_dirs=("lab", "forecasts"))))
ALL = (
    *FAST,
    Tier("integration", 4, extra_dirs=("forecasts",)),
    Tier("lab", 2),
    Tier("unit", 4, label=f"unit, {needs.NEWEST_PYTHON}", python=f"Python {needs.NEWEST_PYTHON}"),
    Tier("bench", 1),
    Tier("lab", 1, markers="walk", label="walks"),
)


LOW_PRIORITY_PREFIX = ("nice", "-n", "10", "sh", "-c", 'echo 10 2>/dev/null > /proc/self/autogroup; exec "$@"', "sh")
"""Lowers the priority of a whole session. Linux divides CPU time among sessions first, and applies `nice` only within one.

At an even lower priority, a busy loop elsewhere would starve it.
"""


@dataclass(frozen=True)
class BackgroundRun:
    """The output file of a pytest that runs in the background, and the list to which its process is added."""

    output: IO[bytes]
    processes: list[subprocess.Popen[bytes]]


@dataclass
class Outcome:
    """The result of one pytest run."""

    name: str
    exit_code: int = 0
    seconds: float = 0.0
    counts: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    left_out: Mapping[str, str] = field(default_factory=dict)
    postponed: Sequence[str] = ()
    """The ids of the tests that need a part which was still being built."""
    error: str = ""

    def total(self, outcome: str) -> int:
        return sum(counts.get(outcome, 0) for counts in self.counts.values())

    @property
    def failed(self) -> int:
        """The number of failures. It is at least 1 if pytest exited with an error."""
        return max(self.total("failed"), int(self.exit_code != 0))


def main() -> int:
    """Run the tiers that the command line selects, and return the exit code."""
    parser = argparse.ArgumentParser(prog="python -m tests.run", description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("which", choices=("fast", "default", "all"))
    selection = parser.parse_args().which
    try:
        if selection == "fast":
            return report([run_fast(FAST)], ())
        if selection == "all":
            return prepare_and_run(ALL, tuple(needs.PARTS.values()), ())
        os.environ[DEFAULT_ONLY] = "1"
        return prepare_and_run(DEFAULT, [needs.PARTS[name] for name in needs.DEFAULT_PARTS], ("the tests marked `extended`",))
    except system.NotConfirmed as error:
        print_line(str(error))
        return NOT_CONFIRMED
    except KeyboardInterrupt:
        print_line("interrupted")
        return INTERRUPTED


def prepare_and_run(tiers: Sequence[Tier], parts: Sequence[Part], extended_topics: Sequence[str]) -> int:
    """Obtain the parts, run the tiers, report, and return the exit code. Tests whose part is still being built run last."""
    missing = needs.install_system_packages(parts, _print_part_progress)
    parts = [part for part in parts if part not in [entry.part for entry in missing]]
    to_build = [part for part in parts if part.is_built and part.find() is None]
    missing += prepare([part for part in parts if part not in to_build])
    tiers = [tier for tier in tiers if tier.python not in [entry.part.name for entry in missing]]
    needs.use_cache()
    with ThreadPoolExecutor(2) as threads:  # one build waits for the disk, the other computes
        builds = {part.name: threads.submit(prepare, [part]) for part in to_build}
        os.environ[BUILDING] = ",".join(builds)
        try:
            outcomes = run(tiers)
        finally:
            del os.environ[BUILDING]
        missing += tuple(entry for build in builds.values() for entry in build.result())
    for tier in tiers:
        outcomes += [
            run_postponed(tier, entry.postponed) for entry in outcomes if entry.name == (tier.label or tier.name) and entry.postponed
        ]
    return report(outcomes, missing, extended_topics)


def prepare(parts: Iterable[Part]) -> tuple[Missing, ...]:
    """Obtain these parts, and return those that are unavailable."""
    return tuple(missing for part in parts if (missing := needs.prepare_part(part, _print_part_progress)) is not None)


def _print_part_progress(sentence: str) -> None:
    print_line(f"needs: {sentence}")


def print_line(line: str) -> None:
    """Print a line and flush it, so that it stays in order with pytest's output."""
    print(line, flush=True)


def run_fast(tiers: Sequence[Tier]) -> Outcome:
    """Run the tiers in one pytest process without the `slow` tests, for use during development. An empty tier is an error."""
    directories = [directory for tier in tiers for directory in tier.directories]
    print_line(f"\n== fast: {', '.join(directory.name for directory in directories)} ({CORES} at a time)")
    xdist_args = ["-n", str(CORES), "--dist", "worksteal"]
    outcome = _pytest("fast", ["-m", "not slow and not extended", *xdist_args, *map(str, directories)])
    empty = [directory.name for directory in directories if not outcome.counts.get(directory.name)]
    if empty:
        outcome.exit_code = outcome.exit_code or 1
        outcome.error = f"no test was found in {', '.join(empty)}"
    return outcome


def run(tiers: Iterable[Tier]) -> list[Outcome]:
    """Run the tiers one after another, with the background tiers running concurrently."""
    all_tiers = tuple(tiers)
    with ExitStack() as stack:
        background_tiers = [tier for tier in all_tiers if tier.in_background and tier.exists]
        finishes = [stack.enter_context(run_in_background(tier)) for tier in background_tiers]
        outcomes = [run_tier(tier) for tier in all_tiers if tier not in background_tiers]
        outcomes += [finish() for finish in finishes]
    for outcome in outcomes:
        if outcome.exit_code == NO_TESTS_COLLECTED:
            outcome.error = "no test was found in it"
    return outcomes


def run_tier(tier: Tier) -> Outcome:
    """Run all tests of one tier."""
    print_line(f"\n== {', '.join((tier.label or tier.name, *tier.extra_dirs))} ({tier.workers} at a time)")
    if not tier.exists:
        return Outcome(tier.name, exit_code=1, error="there is no test file in its directory")
    return _pytest(tier.label or tier.name, _selection_args(tier), python=tier.python)


def run_postponed(tier: Tier, test_ids: Sequence[str]) -> Outcome:
    """Run the tests of a tier that had to wait for a build."""
    name = f"{tier.label or tier.name} (2)"
    print_line(f"\n== {name}: {len(test_ids)} tests that waited for a build")
    return _pytest(name, _selection_args(tier, sorted(test_ids)), python=tier.python)


@contextmanager
def run_in_background(tier: Tier) -> Iterator[Callable[[], Outcome]]:
    """Start a tier at a low priority. Yield a function that waits for it, prints its output and returns its outcome."""
    print_line(f"\n== {tier.name} begins, beside the others")
    processes: list[subprocess.Popen[bytes]] = []
    with tempfile.TemporaryFile() as output, ThreadPoolExecutor(1) as thread, _kill_on_exit(processes):
        pytest_args = ["--timeout", str(BACKGROUND_TEST_TIMEOUT_S), *_selection_args(tier)]
        running = thread.submit(_pytest, tier.name, pytest_args, BackgroundRun(output, processes))

        def finish() -> Outcome:
            print_line(f"\n== {tier.name} ({tier.workers} at a time, beside the others)")
            for process in processes:  # the other tiers have finished, so restore the normal priority
                with suppress(OSError):
                    Path(f"/proc/{process.pid}/autogroup").write_text("0", encoding="ascii")
            outcome = running.result()
            output.seek(0)
            print_line(output.read().decode("utf-8", "replace"))
            return outcome

        yield finish


@contextmanager
def _kill_on_exit(processes: Sequence[subprocess.Popen[bytes]]) -> Iterator[None]:
    """Kill the processes at the end, because Ctrl-C does not reach their sessions.

    SIGKILL is safe, since they start no servers. On a busy machine they would be slow to handle any other signal.
    """
    try:
        yield
    finally:
        for process in processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def _selection_args(tier: Tier, test_ids: Sequence[str] = ()) -> list[str]:
    xdist_args = ["-n", str(tier.workers), "--dist", "worksteal"] if tier.workers > 1 else ["-p", "no:xdist"]
    return ["-m", tier.markers, *xdist_args, *(test_ids or map(str, tier.directories))]


def _pytest(name: str, arguments: list[str], background: BackgroundRun | None = None, python: str = "") -> Outcome:
    """Run pytest with the tally plugin, and return its results."""
    began_s = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="q-tally-") as directory:
        tally = Path(directory) / "tally.json"
        command = [str(needs.find(python)) if python else sys.executable, "-m", "pytest", "-q", "-p", "tests.plugins.tally", *arguments]
        environment = os.environ | {"QUORATE_TALLY": str(tally)}
        if background is None:
            exit_code = _wait(subprocess.Popen(command, cwd=ROOT, env=environment))
        else:
            command = [*LOW_PRIORITY_PREFIX, *command]
            process = subprocess.Popen(
                command, cwd=ROOT, env=environment, stdout=background.output, stderr=background.output, start_new_session=True
            )
            background.processes.append(process)
            exit_code = process.wait()
        tally_data = json.loads(tally.read_text(encoding="utf-8")) if tally.exists() else {"counts": {}, "left_out": {}, "postponed": []}
    return Outcome(name, exit_code, time.monotonic() - began_s, tally_data["counts"], tally_data["left_out"], tally_data["postponed"])


def _wait(process: subprocess.Popen[bytes]) -> int:
    """Wait for pytest and return its exit code. On Ctrl-C, which pytest also receives, give it time to stop its servers."""
    try:
        return process.wait()
    except KeyboardInterrupt:
        try:
            process.wait(CLEANUP_TIMEOUT_S)
        except (KeyboardInterrupt, subprocess.TimeoutExpired):
            process.kill()
        raise


def report(outcomes: list[Outcome], missing: tuple[Missing, ...], extended_topics: Sequence[str] = ()) -> int:
    """Print the table, the totals and what was left out. Return the exit code."""
    print_line(f"\n{'tier':<16}{'passed':>8}{'failed':>8}{'skipped':>9}{'seconds':>9}")
    for outcome in outcomes:
        error = f"  {outcome.error}" if outcome.error else ""
        numbers = f"{outcome.total('passed'):>8}{outcome.failed:>8}{outcome.total('skipped'):>9}{outcome.seconds:>9.1f}"
        print_line(f"{outcome.name:<16}{numbers}{error}")
    unmet = [f"{entry.part.name}: {entry.cause}" for entry in missing] if is_ci() else []
    for sentence in unmet:
        print_line(f"with CI=true a missing part is a failure: {sentence}")
    skipped = sum(outcome.total("skipped") for outcome in outcomes)
    failed = sum(outcome.failed for outcome in outcomes) + len(unmet)
    totals = f"{sum(outcome.total('passed') for outcome in outcomes)} passed, {failed} failed"
    print_line(f"{totals}, {skipped} skipped" if skipped else totals)
    if extended_topics:
        print_line("\n  - ".join(("Left to `make test-all`:", *extended_topics)))
    if (line := left_out_line(outcomes, missing)) or not extended_topics:
        print_line(line or "Nothing was left out.")
    return next((outcome.exit_code for outcome in outcomes if outcome.exit_code), int(bool(unmet)))


def left_out_line(outcomes: Iterable[Outcome], missing: Iterable[Missing]) -> str:
    """Return a line with everything that this machine could not run and how to get it, or an empty string."""
    reasons = {part_error.part.left_out: part_error.part.hint for part_error in missing}
    for outcome in outcomes:
        reasons |= outcome.left_out
    if not reasons:
        return ""
    return "LEFT OUT: " + "; ".join(f"{reason} ({hint})" for reason, hint in reasons.items())


if __name__ == "__main__":
    sys.exit(main())
