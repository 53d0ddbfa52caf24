"""Compares quorate with Patroni on a busy database: `python -m tests.bench.busy [--runs 5] [--beside COMMIT] [--etcd] [--publish]`.

One lab goes through all the faults, and is healthy again before each. Every run is saved at once, so an interrupted benchmark resumes.
`--publish` stores a complete set of runs in the repository, and generates the README's table from it. It needs root and an idle machine.
"""

import argparse
import datetime as dt
import random
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from tests.bench import machine, parts, report, results
from tests.bench.busy_drivers import BusyDriver, create_driver
from tests.bench.contenders import BUSY_CONTENDERS, SWITCHOVER_REFERENCES, Contender, Product
from tests.bench.faults import ALL_BUSY_FAULTS, BUSY_FAULTS, Fault
from tests.bench.results import MAX_REJOIN_S, Run
from tests.bench.run import print_progress, sleep
from tests.bench.table import BOUND_S
from tests.install.parts import cache_bin
from tests.lab.host import LabHost
from tests.lab.measurement import measures
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import LabFailed
from tests.lab.priority import high_cpu_share
from tests.lab.steps import Disk
from tests.polling import WAIT_LIMIT_S, eventually
from tests.tidy import generate

ALL_CONTENDERS = (*BUSY_CONTENDERS, *SWITCHOVER_REFERENCES)
SETTLE_S = 3.0
POLL_S = 0.25
DEAD_HOST_FAULTS = (Fault.HOST_DEAD, Fault.HOST_DEAD_CONSUL_LEADER)
STALL_SYNCHRONOUS_SENDER = """kill -STOP "$(sql "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'")"; sleep 0.1"""
SPARE_LABS = 3
"""How many labs of each contender may fail, or have a late sampler."""


def wait_until(condition: Callable[[], object], timeout_s: float) -> bool:
    """Return whether the condition became true in time. Polling is slow, because it competes with the database for the CPU."""
    deadline_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        sleep(POLL_S)
    return True


def read_samples(driver: BusyDriver) -> measures.Samples:
    return measures.read_sample_files([driver.lab.client.directory / "samples"])


def prepare(driver: BusyDriver, contender: Contender, fault: Fault) -> LabHost:
    """Return the primary, once it has 300 MB of dirty pages and the coordinator's leader is where the fault needs it."""
    primary = eventually(driver.healthy_primary, WAIT_LIMIT_S, "the group is healthy")
    if fault is Fault.HOST_DEAD_CONSUL_LEADER:
        driver.lab.make_coordinator_leader(primary.name)
    else:
        driver.move_coordinator_leader_from(primary)
    driver.run_script(primary, "dirty 300")
    sleep(SETTLE_S + random.uniform(0, contender.settings.period_s))  # noqa: S311 (spread over the loop's phase)
    if driver.healthy_primary() is not primary:
        raise LabFailed("the group did not stay healthy until the fault")
    return primary


def inject(driver: BusyDriver, fault: Fault, primary: LabHost) -> None:
    if fault in (Fault.SERVICE_KILLED, Fault.STANDBY_AHEAD):
        primary.kill_service()
    elif fault in DEAD_HOST_FAULTS:
        primary.crash()
    elif fault is Fault.DISK_HANGS:
        primary.stall_disks([Disk.DATA])
    elif fault is Fault.CUT_FROM_MEMBERS:
        driver.lab.network.partition([primary.name], driver.lab.hosts)
    else:
        driver.switch_over(primary)


def run(driver: BusyDriver, contender: Contender, fault: Fault) -> Run:
    """Inject one fault. A dead host, a hung disk or the network returns after the writes have resumed, or after BOUND_S."""
    lab = driver.lab
    primary = prepare(driver, contender, fault)
    samples_before = read_samples(driver)
    earlier_rows = len(lab.client.ledger())
    if fault is Fault.STANDBY_AHEAD:
        driver.run_script(primary, STALL_SYNCHRONOUS_SENDER)
    fault_ns = now_ns()
    inject(driver, fault, primary)
    injected_ns = now_ns() + 100_000_000  # a stalled disk still completes the writes that it has begun
    recovered = wait_until(lambda: lab.has_write_since(injected_ns), BOUND_S)
    is_protected = fault is Fault.STANDBY_AHEAD and wait_until(driver.has_synchronous_standby, MAX_REJOIN_S)
    standby_s = round((now_ns() - fault_ns) / 1e9, 1) if is_protected else None
    repaired_ns = fault_ns
    if fault in {*DEAD_HOST_FAULTS, Fault.DISK_HANGS, Fault.CUT_FROM_MEMBERS}:
        sleep(SETTLE_S)
        repaired_ns = now_ns()
        if fault in DEAD_HOST_FAULTS:
            driver.boot(primary)
        else:
            primary.resume_disks()
            lab.network.heal()
    has_rejoined = wait_until(driver.healthy_primary, MAX_REJOIN_S)
    rejoin_s = round((now_ns() - repaired_ns) / 1e9, 1) if has_rejoined else None
    sleep(SETTLE_S)
    end_ns = now_ns()
    ledger = lab.client.ledger()
    samples = read_samples(driver)
    new_primary = lab.primary()
    present_ids = None if new_primary is None else lab.engine.read_row_ids(new_primary, WAIT_LIMIT_S)
    return Run(
        contender=contender.name,
        fault=fault,
        outage_s=round(measures.outage_s(ledger, fault_ns, end_ns), 3),
        recovered=recovered,
        failed_over=new_primary is not primary,
        overlap_s=round(measures.overlap_s(samples) - measures.overlap_s(samples_before), 3),
        overlap_went_on=len(lab.engine.leaders(lab.members())) > 1,
        acknowledged=len(ledger) - earlier_rows,
        lost=None if present_ids is None else len(measures.lost_rows(ledger, present_ids)),
        blind_s=round(measures.blind_s(samples) - measures.blind_s(samples_before), 3),
        at=dt.datetime.now(tz=dt.UTC).isoformat(timespec="seconds"),
        rejoin_s=rejoin_s,
        standby_s=standby_s,
    )


def run_lab(contender: Contender, faults: Sequence[Fault], logs: Path) -> Iterator[Run]:
    """Yield the result of each fault. The logs of the contender's last lab are kept."""
    driver = create_driver(contender)
    with driver.lab:
        try:
            driver.start()
            for fault in faults:
                yield run(driver, contender, fault)
        except (LabFailed, AssertionError, OSError, subprocess.TimeoutExpired) as error:
            print_progress(f"{contender.name} was not measured: {str(error)[:2000]}")
        finally:
            driver.lab.save_logs(logs)


def missing_faults(contender: Contender, faults: Iterable[Fault], directory: Path, runs: int) -> list[Fault]:
    """Return one entry for each run that is missing."""
    cells = results.by_cell(results.load_runs(directory))
    wanted = [fault for fault in faults if fault is Fault.SWITCHOVER or contender not in SWITCHOVER_REFERENCES]
    return [fault for done in range(runs) for fault in wanted if len(cells.get((contender.name, fault), ())) <= done]


def measure(contenders: Sequence[Contender], faults: Sequence[Fault], directory: Path, runs: int, *, in_one_lab: bool) -> None:
    """Perform the missing runs. The contenders alternate, so that a temporary slowdown of the machine affects them equally."""
    for _ in range(runs + SPARE_LABS):
        for contender in contenders:
            if missing := missing_faults(contender, faults, directory, runs):
                batch = missing if in_one_lab else sorted(set(missing), key=faults.index)
                for result in run_lab(contender, batch, directory / contender.name):
                    results.append_run(directory, result)
                    print_progress(str(result))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.busy", description=__doc__)
    parser.add_argument("--runs", type=int, default=5, help="runs per cell (default 5)")
    parser.add_argument("--only", action="append", choices=[contender.name for contender in ALL_CONTENDERS])
    parser.add_argument("--fault", action="append", choices=[fault.value for fault in ALL_BUSY_FAULTS], help="only this fault")
    parser.add_argument("--beside", metavar="COMMIT", action="append", default=[], help="also run this version of quorate")
    parser.add_argument("--one-lab", action="store_true", help="perform all runs of a contender in one lab, which is quicker")
    parser.add_argument("--etcd", action="store_true", help="run quorate on etcd instead of Consul")
    parser.add_argument("--folder", type=Path, default=cache_bin().parent / "bench-runs" / "busy", help="where the runs are saved")
    parser.add_argument("--publish", action="store_true", help="update the README, if no cell lacks runs")
    options = parser.parse_args()
    contenders = [contender for contender in ALL_CONTENDERS if options.only is None or contender.name in options.only]
    contenders += [replace(BUSY_CONTENDERS[0], release=commit) for commit in options.beside]
    if options.etcd:
        contenders = [replace(entry, coordinator="etcd") if entry.product is Product.QUORATE else entry for entry in contenders]
    faults = list(BUSY_FAULTS) if options.fault is None else [fault for fault in ALL_BUSY_FAULTS if fault.value in options.fault]
    if parts.prepare(contenders, print_progress):
        return 1
    with high_cpu_share():
        measure(contenders, faults, options.folder, options.runs, in_one_lab=options.one_lab)
    runs = results.load_runs(options.folder)
    sys.stdout.write(report.busy_tables(results.by_cell(runs), {contender.name: contender.name for contender in contenders}))
    if options.publish:
        contenders = list(BUSY_CONTENDERS)
        faults = list(BUSY_FAULTS)
    if any(missing_faults(contender, faults, options.folder, options.runs) for contender in contenders):
        print_progress(f"some cells have fewer than {options.runs} runs")
        return 1
    if options.publish:
        published = tuple(run for run in runs if run.contender in report.BUSY_COLUMNS and run.fault in BUSY_FAULTS)
        results.publish(results.Published(machine.describe(), published), results.PUBLISHED_BUSY)
        generate.main()
    return 0


if __name__ == "__main__":
    sys.exit(main())
