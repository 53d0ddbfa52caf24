"""Runs the steps of `make release-check` or `make test-all`, one after another. A failed step does not stop the later ones."""

import argparse
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PYTEST = (sys.executable, "-m", "pytest")
EXIT_INTERRUPTED = 130


@dataclass(frozen=True, slots=True)
class Step:
    """A command that passes if it exits with 0."""

    name: str
    command: tuple[str, ...]
    is_final: bool = False
    """It waits until every other step has passed."""


def passed_steps(record: Path | None) -> dict[str, float]:
    """Return the duration in seconds of each step in the record."""
    lines = record.read_text(encoding="utf-8").splitlines() if record is not None and record.exists() else []
    return {name: float(seconds) for name, seconds in map(str.split, lines)}


def run(steps: Sequence[Step], record: Path | None) -> int:
    """Run the steps that `record` does not list, add those that pass, and return the exit code."""
    passed = passed_steps(record)
    failed: list[str] = []
    for number, step in enumerate(steps, 1):
        if step.name in passed or (step.is_final and failed):
            continue
        _say(f"step {number} of {len(steps)}: {step.name}")
        began_s = time.monotonic()
        with subprocess.Popen(step.command, cwd=ROOT) as process:
            try:
                process.wait()
            except KeyboardInterrupt:  # the step has received the signal too, and needs time to stop its servers
                process.wait()
                return EXIT_INTERRUPTED
        if process.returncode:
            failed.append(step.name)
            continue
        passed[step.name] = time.monotonic() - began_s
        if record is not None:
            record.parent.mkdir(parents=True, exist_ok=True)
            with record.open("a", encoding="utf-8") as file:
                file.write(f"{step.name} {passed[step.name]:.0f}\n")
    durations_s = [passed[step.name] for step in steps if step.name in passed]
    _say(f"{len(durations_s)} of {len(steps)} steps have passed, in {sum(durations_s) / 60:.0f} minutes")
    if failed:
        _say(f"these steps failed: {' '.join(failed)}")
    return 1 if failed else 0


def main(steps: Sequence[Step], record: Path | None = None, on_request: Sequence[str] = ()) -> int:
    """Run the steps that the command line selects. Those in `on_request` run only if they are named."""
    parser = argparse.ArgumentParser(description=__doc__, epilog="Other arguments are passed to pytest.", allow_abbrev=False)
    parser.add_argument("--only", type=str.split, default=[], metavar="NAMES", help="names or patterns of steps, separated by spaces")
    parser.add_argument("--list", action="store_true", help="print the steps, with the duration of those that have passed")
    options, pytest_arguments = parser.parse_known_args()
    if unknown := [pattern for pattern in options.only if not any(fnmatchcase(step.name, pattern) for step in steps)]:
        parser.error(f"there is no step {unknown[0]}; expected one of: {', '.join(step.name for step in steps)}")
    if pytest_arguments and record is not None:  # a step that ran only in part must not be recorded
        parser.error(f"unrecognized arguments: {' '.join(pytest_arguments)}")
    patterns = options.only or [step.name for step in steps if step.name not in on_request]
    selected = [step for step in steps if any(fnmatchcase(step.name, pattern) for pattern in patterns)]
    if options.list:
        passed = passed_steps(record)
        for step in selected:
            _say(f"{step.name}: passed in {passed[step.name]:.0f} s" if step.name in passed else step.name)
        return 0
    return run([Step(step.name, (*step.command, *pytest_arguments), step.is_final) for step in selected], record)


def _say(line: str) -> None:
    print(line, flush=True)  # noqa: T201
