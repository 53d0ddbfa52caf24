"""The lab's command line.

    python -m tests.lab run SCENARIO.yaml [--output json] [--keep] [--untimed] [--scale N]
    python -m tests.lab repeat N SCENARIO.yaml...
    python -m tests.lab soak --minutes N --seed S [--engine redis] [--mode async|sync|strict] [--short-lease] [--untimed] [--harmless]
    python -m tests.lab fences --runs N

Each takes `--coordinator`. `--untimed` does not check durations, for use on a busy machine.

Progress goes to standard error, and the result to standard output. The exit code is 0 for success, 1 if an expectation failed, 2 if a soak
test was inconclusive, 64 for an invalid file or usage, 70 if the lab failed, and 130 if interrupted.
"""

import argparse
import contextlib
import json
import signal
import statistics
import subprocess
import sys
import threading
from dataclasses import asdict
from pathlib import Path
from typing import NoReturn

from tests.install import needs
from tests.lab import fence_latency, harmless_soak, runner, scenario, soak
from tests.lab.coordinators import COORDINATORS
from tests.lab.network import LabFailed
from tests.lab.priority import high_cpu_share

EX_OK = 0
EX_FAILED = 1
EX_INCONCLUSIVE = 2
EX_USAGE = 64
EX_LAB = 70
EX_INTERRUPTED = 130


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        print(f"{self.prog}: {message}", file=sys.stderr)
        sys.exit(EX_USAGE)


def main() -> int:
    parser = _Parser(prog="python -m tests.lab", description=__doc__.splitlines()[0] if __doc__ else None)
    commands = parser.add_subparsers(dest="command", required=True)
    run_parser = commands.add_parser("run", help="run one scenario")
    run_parser.add_argument("file", type=Path)
    run_parser.add_argument("--output", choices=("text", "json"), default="text")
    run_parser.add_argument("--untimed", action="store_true", help="check no duration except that of a split brain")
    run_parser.add_argument("--scale", type=int, help="use the busy profile with this pgbench scale factor; 64 is 1 GB")
    run_parser.add_argument("--keep", action="store_true", help="leave the lab up afterwards until Ctrl-C")
    run_parser.add_argument("--logs", type=Path, help="copy all logs to this directory at the end")
    repeat_parser = commands.add_parser("repeat", help="run scenarios several times, and report each run and the medians")
    repeat_parser.add_argument("times", type=int)
    repeat_parser.add_argument("files", type=Path, nargs="+")
    repeat_parser.add_argument("--output", choices=("text", "json"), default="text")
    soak_parser = commands.add_parser("soak", help="inject random faults under a write load")
    soak_parser.add_argument("--minutes", type=float, required=True)
    soak_parser.add_argument("--seed", type=int, default=1)
    soak_parser.add_argument("--mode", type=soak.Mode, choices=list(soak.Mode), default=soak.Mode.SYNC, help="the group's durability")
    soak_parser.add_argument("--engine", choices=("postgres", "redis"), default="postgres")
    soak_parser.add_argument("--short-lease", action="store_true", help="use a ttl of 2 s, which gives more rounds, and a VIP")
    soak_parser.add_argument("--untimed", action="store_true", help="for a busy machine: wait longer for the lab")
    soak_parser.add_argument("--output", choices=("text", "json"), default="text")
    soak_parser.add_argument("--logs", type=Path, help="keep every log here, even if the test passes")
    soak_parser.add_argument(
        "--with-frozen-hosts", action="store_true", help="in half of the rounds, freeze a whole host for longer than its lease"
    )
    soak_parser.add_argument(
        "--harmless", action="store_true", help="use the busy profile, and only disturbances that must cause no failover"
    )
    fences_parser = commands.add_parser("fences", help="measure the watchdog's fencing latency on a busy host")
    fences_parser.add_argument("--runs", type=int, default=20)
    fences_parser.add_argument("--output", choices=("text", "json"), default="text")
    for command in (run_parser, repeat_parser, soak_parser, fences_parser):
        command.add_argument("--coordinator", choices=COORDINATORS, help="default: consul, unless the scenario needs another")
    arguments = parser.parse_args()
    if arguments.command == "soak" and arguments.harmless and (arguments.untimed or arguments.mode is not soak.Mode.SYNC):
        parser.error("--harmless cannot be combined with --untimed or another --mode")
    needs.use_cache()
    interrupt_on_signals()
    try:
        with high_cpu_share():
            return {"run": run_once, "repeat": repeat, "soak": run_soak, "fences": run_fences}[arguments.command](arguments)
    except scenario.InvalidScenario as error:
        print(error, file=sys.stderr)
        return EX_USAGE
    except LabFailed as error:
        print(f"the lab failed: {error}", file=sys.stderr)
        return EX_LAB
    except (OSError, subprocess.SubprocessError) as error:
        print(f"the lab failed: {type(error).__name__}: {error}", file=sys.stderr)
        return EX_LAB
    except KeyboardInterrupt:
        return EX_INTERRUPTED


def interrupt_on_signals() -> None:
    for signal_number in (signal.SIGTERM, signal.SIGINT):  # a shell starts background jobs with SIGINT ignored
        signal.signal(signal_number, _interrupt)


def _interrupt(*_: object) -> NoReturn:
    raise KeyboardInterrupt


def print_progress(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def run_once(arguments: argparse.Namespace) -> int:
    """Run one scenario and return the exit code."""
    loaded = scenario.load(arguments.file)
    if arguments.scale is not None:
        busy = (loaded.busy or scenario.Busy()).model_copy(update={"scale": arguments.scale})
        loaded = loaded.model_copy(update={"busy": busy})
    keep = threading.Event() if arguments.keep else None
    outcome = runner.run(
        loaded, arguments.file.stem, print_progress, keep, arguments.logs, untimed=arguments.untimed, coordinator=arguments.coordinator
    )
    return _print_outcome(outcome, arguments)


def _print_outcome(outcome: runner.Outcome, arguments: argparse.Namespace) -> int:
    """Print the outcome of one run, and return the exit code."""
    with contextlib.suppress(BrokenPipeError):
        print(json.dumps(outcome.as_json()) if arguments.output == "json" else format_outcome(outcome), flush=True)
    return EX_OK if outcome.ok else EX_FAILED


def format_outcome(outcome: runner.Outcome) -> str:
    """Format the timeline and then the figures as text."""
    lines = [f"{entry['at_s']:9.3f}  {entry['what']}" for entry in outcome.timeline]
    figures = {key: value for key, value in outcome.as_json().items() if key not in {"timeline", "failed", "outages_s", "downtimes"}}
    lines += ["", *(f"{key:<23}{value}" for key, value in figures.items())]
    lines += [f"outage_s of {phase:<43} {value}" for phase, value in outcome.outages_s.items()]
    for name, comparisons in outcome.downtimes.items():
        lines += [f"downtime at {each.start_s} s: client {each.client_s} s, {name} {each.reported_s} s" for each in comparisons or ()]
    lines += [f"FAILED: {sentence}" for sentence in outcome.failed]
    return "\n".join(lines)


def repeat(arguments: argparse.Namespace) -> int:
    """Run each scenario several times. Print a line for each run, the details of a failed run, and the medians of each scenario."""
    rows: list[dict[str, object]] = []
    exit_code = EX_OK
    for file in arguments.files:
        loaded = scenario.load(file)
        if not loaded.runs_on(arguments.coordinator):
            print_progress(f"{file.stem:<40}skipped: it needs {loaded.coordinator.type}")
            continue
        outcomes: list[runner.Outcome] = []
        for number in range(1, arguments.times + 1):
            progress_lines: list[str] = []
            outcome = runner.run(loaded, file.stem, progress_lines.append, coordinator=arguments.coordinator)
            outcomes.append(outcome)
            if not outcome.ok:
                exit_code = EX_FAILED
                print_progress("\n".join((*progress_lines, format_outcome(outcome))))
            print_progress(_format_run(f"{file.stem} {number}", outcome))
        rows.append(_summarise(file.stem, outcomes))
    print(json.dumps(rows) if arguments.output == "json" else "\n".join(_format_summary(row) for row in rows), flush=True)
    return exit_code


def run_soak(arguments: argparse.Namespace) -> int:
    """Run the soak test. Return 1 if it found a violation, and 2 if it was inconclusive."""
    if arguments.harmless:
        generated = harmless_soak.generate(arguments.minutes * 60, arguments.seed)
        outcome = runner.run(generated, "harmless soak", print_progress, logs=arguments.logs, coordinator=arguments.coordinator)
        return _print_outcome(outcome, arguments)
    report = soak.run(
        arguments.minutes * 60,
        arguments.seed,
        print_progress,
        arguments.logs,
        mode=arguments.mode,
        frozen_hosts=arguments.with_frozen_hosts,
        short_lease=arguments.short_lease,
        untimed=arguments.untimed,
        coordinator=arguments.coordinator,
        engine=arguments.engine,
    )
    with contextlib.suppress(BrokenPipeError):
        print(json.dumps(asdict(report)) if arguments.output == "json" else soak.format_report(report), flush=True)
    if report.is_inconclusive:
        return EX_INCONCLUSIVE
    return EX_OK if report.ok else EX_FAILED


def run_fences(arguments: argparse.Namespace) -> int:
    """Measure the fencing latency on a busy host. Return 1 if a fence was late."""
    latencies = fence_latency.run(arguments.runs, print_progress, arguments.coordinator)
    with contextlib.suppress(BrokenPipeError):
        print(json.dumps(asdict(latencies)) if arguments.output == "json" else fence_latency.format_latencies(latencies), flush=True)
    return EX_OK if latencies.ok else EX_FAILED


def _format_run(name: str, outcome: runner.Outcome) -> str:
    verdict = "ok" if outcome.ok else f"FAILED: {'; '.join(outcome.failed)}"
    figures = f"outage {outcome.outage_s:7.3f} s  overlap {outcome.writable_overlap_s:g}  lost {outcome.acknowledged_lost}"
    figures += f"  vip {outcome.vip_lag_s:.3f} s" if outcome.vip_lag_s is not None else ""
    figures += f"  name {outcome.dns_lag_s} s" if outcome.dns_lag_s is not None else ""
    return f"{name:<40}{figures}  coordinator {outcome.coordinator_outage_s:6.3f} s  changes {outcome.leader_changes}  {verdict}"


def _summarise(name: str, outcomes: list[runner.Outcome]) -> dict[str, object]:
    outages = [outcome.outage_s for outcome in outcomes]
    return {
        "scenario": name,
        "runs": [{key: value for key, value in outcome.as_json().items() if key != "timeline"} for outcome in outcomes],
        "outage_s": outages,
        "outage_s_median": round(statistics.median(outages), 3),
        "outage_s_max": max(outages),
        "coordinator_outage_s_median": round(statistics.median(outcome.coordinator_outage_s for outcome in outcomes), 3),
        "writable_overlap_s_max": max(outcome.writable_overlap_s for outcome in outcomes),
        "acknowledged_lost": [outcome.acknowledged_lost for outcome in outcomes],
        "vip_lag_s": [outcome.vip_lag_s for outcome in outcomes],
        "dns_lag_s": [outcome.dns_lag_s for outcome in outcomes],
        "ok": all(outcome.ok for outcome in outcomes),
    }


def _format_summary(row: dict[str, object]) -> str:
    outages = f"outage median {row['outage_s_median']} s, worst {row['outage_s_max']} s, ok {row['ok']}  {row['outage_s']}"
    return f"{row['scenario']:<40}{outages}  name {row['dns_lag_s']}"


if __name__ == "__main__":
    sys.exit(main())
