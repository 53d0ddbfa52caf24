"""`make bench`: injects the same faults under quorate and under other tools, and compares the results.

    python -m tests.bench run [--runs 3] [--only NAME,...] [--faults NAME,...] [--side-by-side 4] [--folder DIR] [--publish]
    python -m tests.bench run --keep-peers --publish            # only quorate, for a new release
    python -m tests.bench table [--folder DIR] [--publish]      # the saved results, without measuring

Each run is saved in DIR at once, so an interrupted benchmark resumes; use a new DIR to start again. `--publish` stores a complete set of
runs in the repository, and generates the comparison in docs/measurements.md from it.

The exit code is 0 for success, 1 if a cell lacks runs, 64 for invalid usage, 70 if this machine cannot run it, and 130 if interrupted.
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from pathlib import Path

from agent.toolkit.codec import dumps
from tests.bench import machine, parts, results, table
from tests.bench.contenders import CONTENDERS, Contender, Product
from tests.bench.drivers import create_driver
from tests.bench.faults import COMPARED_FAULTS, Fault
from tests.bench.results import Published, Run
from tests.bench.run import print_progress, run
from tests.bench.services import SERVICES
from tests.install.parts import CannotObtain, cache_bin
from tests.lab.network import LabFailed, unsupported_reason
from tests.lab.priority import high_cpu_share
from tests.lab.servers.consul.consul import ConsulNotReady
from tests.tidy import generate

PASSES = 3
"""A run that did not start, or whose sampler was late, is repeated in the next pass."""
SHARED_SERVERS = ("Postgres", "Redis", "Traefik", "Consul")
EX_USAGE = 64
EX_SOFTWARE = 70
EX_INTERRUPTED = 130

Cell = tuple[Contender, Fault]


def main() -> int:
    arguments = _arguments()
    needed = [contender for contender in CONTENDERS.values() if contender.product is Product.QUORATE or not arguments.keep_peers]
    contenders = [contender for contender in needed if contender.name in arguments.only]
    cells = [(contender, fault) for contender in contenders for fault in contender.faults if fault.value in arguments.faults]
    if arguments.command == "run":
        try:
            available = _available(contenders)
        except CannotObtain as error:
            print_progress(f"the benchmark cannot run: {error}")
            return EX_SOFTWARE
        with high_cpu_share():
            for _ in range(PASSES):
                _measure([cell for cell in _remaining(cells, arguments) if cell[0] in available], arguments)
    runs = results.load_runs(arguments.folder)
    if arguments.output == "json":
        sys.stdout.write(dumps(runs, indent=1).decode() + "\n")
    else:
        for service in (service for service in SERVICES if any(CONTENDERS[entry.contender].service is service for entry in runs)):
            sys.stdout.write(table.comparison(service, results.by_cell(runs)) + "\n")
    if arguments.publish:
        cells = [(contender, fault) for contender in needed for fault in contender.faults]
    if incomplete := dict.fromkeys(f"{contender.name} {fault.value}" for contender, fault in _remaining(cells, arguments)):
        print_progress(f"{len(incomplete)} cells have fewer than {arguments.runs} runs, such as {', '.join(list(incomplete)[:5])}")
        if arguments.publish:
            print_progress("nothing was published")
        return 1
    if not arguments.publish:
        return 0
    return _publish([entry for entry in runs if CONTENDERS[entry.contender] in needed], keep_peers=arguments.keep_peers)


def _publish(runs: Sequence[Run], *, keep_peers: bool) -> int:
    measured = Published(machine.describe(), tuple(runs))
    try:
        results.publish(_with_published_peers(measured) if keep_peers else measured)
    except ValueError as error:
        print_progress(f"nothing was published: {error}; run without --keep-peers")
        return 1
    generate.main()
    print_progress("updated docs/measurements.md and its chart")
    return 0


def _with_published_peers(measured: Published) -> Published:
    """Add the published runs of the other tools. Raise ValueError unless they had the same kind of machine and the same servers."""
    if (earlier := results.published()) is None:
        raise ValueError("there are no published runs")
    versions = {**earlier.machine.versions, **{name: measured.machine.versions[name] for name in ("quorate", *SHARED_SERVERS)}}
    machine_now = replace(measured.machine, versions=versions)
    if machine_now != replace(earlier.machine, versions={**earlier.machine.versions, "quorate": versions["quorate"]}):
        raise ValueError(f"the other tools ran on {earlier.machine}, and this is {machine_now}")
    peers = (entry for entry in earlier.runs if CONTENDERS[entry.contender].product is not Product.QUORATE)
    return Published(machine_now, (*peers, *measured.runs))


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("command", choices=("run", "table"))
    parser.add_argument("--runs", type=_positive, default=3, help="runs per cell (default 3)")
    parser.add_argument("--only", type=_names(CONTENDERS), default=list(CONTENDERS), help=f"some of {', '.join(CONTENDERS)}")
    faults = [fault.value for fault in COMPARED_FAULTS]
    parser.add_argument("--faults", type=_names(faults), default=faults, help=f"some of {', '.join(faults)}")
    parser.add_argument("--side-by-side", type=_positive, default=4, help="concurrent runs of the cells that mostly wait (default 4)")
    parser.add_argument("--folder", type=Path, default=cache_bin().parent / "bench-runs", help="where the runs are saved")
    parser.add_argument("--publish", action="store_true", help="update docs/measurements.md, if no cell lacks runs")
    parser.add_argument("--keep-peers", action="store_true", help="measure only quorate, and keep the published runs of the other tools")
    parser.add_argument("--output", choices=("table", "json"), default="table")
    try:
        return parser.parse_args()
    except SystemExit as error:
        sys.exit(EX_USAGE if error.code else 0)


def _positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError("expected a whole number of at least 1")
    return int(text)


def _names(valid_names: Iterable[str]) -> Callable[[str], list[str]]:
    choices = list(valid_names)

    def names(text: str) -> list[str]:
        selected = text.split(",")
        if unknown := [name for name in selected if name not in choices]:
            raise argparse.ArgumentTypeError(f"{', '.join(unknown)}: unknown; expected some of {', '.join(choices)}")
        return selected

    return names


def _available(contenders: Sequence[Contender]) -> list[Contender]:
    """Obtain the required programs, and return the contenders for which all are available."""
    missing = parts.prepare(contenders, print_progress)
    if (reason := unsupported_reason()) is not None:
        raise CannotObtain(reason)
    for entry in missing.values():
        print_progress(f"LEFT OUT: {entry.part.left_out}: {entry.cause} ({entry.part.hint})")
    return [contender for contender in contenders if missing.keys().isdisjoint(parts.parts_of(contender))]


def _remaining(cells: Sequence[Cell], arguments: argparse.Namespace) -> list[Cell]:
    """Return a (contender, fault) pair for each run that is still missing.

    The pairs are interleaved, so that a temporary slowdown of the machine affects at most one run of each pair.
    """
    finished_runs = results.by_cell(results.load_runs(arguments.folder))
    return [
        (contender, fault)
        for number in range(arguments.runs)
        for contender, fault in cells
        if number >= len(finished_runs.get((contender.name, fault), ()))
    ]


def _measure(todo: Sequence[Cell], arguments: argparse.Namespace) -> None:
    for runs_alone, workers in ((True, 1), (False, arguments.side_by_side)):
        batch = [(contender, fault) for contender, fault in todo if contender.runs_alone(fault) is runs_alone]
        if batch:
            print_progress(f"{len(batch)} runs, {workers} at a time; saving to {arguments.folder}")
        with ThreadPoolExecutor(workers) as pool:
            futures = [pool.submit(_run, contender, fault) for contender, fault in batch]
            try:
                for number, future in enumerate(as_completed(futures), start=1):
                    result, message = future.result()
                    if result is not None:
                        results.append_run(arguments.folder, result)
                    print_progress(f"{number}/{len(batch)} {message}")
            except KeyboardInterrupt:
                print_progress("interrupted; the finished runs are saved")
                os._exit(EX_INTERRUPTED)  # the current runs would take minutes to end, and their hosts end with this process


def _run(contender: Contender, fault: Fault) -> tuple[Run | None, str]:
    began_s = time.monotonic()
    result = None
    try:
        result = run(contender, fault, create_driver)
        summary = _summary(result)
    except (LabFailed, ConsulNotReady, AssertionError, OSError, subprocess.TimeoutExpired) as error:
        summary = f"not measured: {str(error)[:2000]}"
    return result, f"{contender.name} {fault.value} ({time.monotonic() - began_s:.0f} s): {summary}"


def _summary(result: Run) -> str:
    figures = (
        f"downtime {table.outage_cell([result])} s",
        "failover" if result.failed_over else "no failover",
        f"split brain {table.overlap_cell([result])}",
        *([] if result.lost is None else [f"lost {result.lost} of {result.acknowledged}"]),
        *([] if result.cpu_share is None else [f"CPU {result.cpu_share:.0%}"]),
        *([] if result.is_valid else [f"discarded because the sampler was {result.blind_s:.1f} s late"]),
    )
    return ", ".join(figures)


if __name__ == "__main__":
    sys.exit(main())
