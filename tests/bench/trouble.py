"""Measures what trouble that passes by itself costs the clients of a busy database: under quorate, under Patroni, and without a tool.

One lab goes through all the situations, and is healthy again before each. Every run is saved at once, so an interrupted benchmark resumes.
Each option that selects something can be repeated. It needs root and an idle machine.
"""

import argparse
import datetime as dt
import itertools
import random
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from tests.bench import machine, parts, results, trouble_report
from tests.bench.busy import SETTLE_S, SPARE_LABS, read_samples, wait_until
from tests.bench.busy_drivers import BusyDriver, create_driver
from tests.bench.contenders import TROUBLE_CONTENDERS, Contender, Product
from tests.bench.results import MAX_REJOIN_S, TroubleCells, TroubleRun
from tests.bench.run import print_progress, sleep
from tests.bench.services import REDIS
from tests.bench.situations import DEFAULT_SITUATIONS, KINDS, Situation, Stage
from tests.install.parts import cache_bin
from tests.lab.lab import Lab
from tests.lab.measurement import measures
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import LabFailed
from tests.lab.priority import high_cpu_share
from tests.lab.scenario import Busy
from tests.polling import WAIT_LIMIT_S, eventually
from tests.tidy import generate

MIN_GAP_S = 1.0
"""A shorter pause between two rows is a slow commit, not downtime."""
AFTERMATH_S = 12.0
"""How long a run goes on after the trouble. It covers Patroni's loop, and the delay of quorate's notifications."""


def prepare(driver: BusyDriver, contender: Contender) -> Stage:
    primary = eventually(driver.healthy_primary, WAIT_LIMIT_S, "the group is healthy")
    driver.move_coordinator_leader_from(primary)
    sleep(SETTLE_S + random.uniform(0, contender.settings.period_s))  # noqa: S311 (spread over the loop's phase)
    if driver.healthy_primary() is not primary:
        raise LabFailed("the group did not stay healthy until the trouble")
    return Stage(driver.lab, contender, primary)


def run(driver: BusyDriver, contender: Contender, situation: Situation) -> TroubleRun:
    lab = driver.lab
    stage = prepare(driver, contender)
    pids = set(lab.engine.processes(stage.primary))
    samples_before = read_samples(driver)
    lost_before = lost_rows(lab) or frozenset()
    began_ns = now_ns()
    situation.run(stage)
    sleep(AFTERMATH_S)
    settled_ns = now_ns()
    recovered = wait_until(lambda: lab.has_write_since(settled_ns) and driver.healthy_primary(), MAX_REJOIN_S)
    end_ns = now_ns()
    ledger = lab.client.ledger()
    samples = read_samples(driver)
    lost = lost_rows(lab)
    pages = sum(sent.is_page and sent.at_ns > began_ns for sent in lab.notifications())
    return TroubleRun(
        contender=contender.name,
        situation=situation.name,
        scale=driver.scale,
        downtime_s=round(sum(measures.gaps_s(ledger, began_ns, end_ns, MIN_GAP_S)), 2),
        longest_s=round(measures.outage_s(ledger, began_ns, end_ns), 2),
        after_coordinator_s=after_coordinator_s(lab, ledger, began_ns),
        recovered=recovered,
        was_killed=pids.isdisjoint(lab.engine.processes(stage.primary)),
        failovers=count_failovers(samples, stage.primary.name, began_ns),
        lost=None if lost is None else len(lost - lost_before),
        pages=pages if contender.product is Product.QUORATE else None,
        overlap_s=round(measures.overlap_s(samples) - measures.overlap_s(samples_before), 3),
        blind_s=round(measures.blind_s(samples) - measures.blind_s(samples_before), 3),
        at=dt.datetime.now(tz=dt.UTC).isoformat(timespec="seconds"),
    )


def lost_rows(lab: Lab) -> frozenset[int] | None:
    ledger = lab.client.ledger()
    primary = lab.primary()
    present_ids = None if primary is None else lab.engine.read_row_ids(primary, WAIT_LIMIT_S)
    return None if present_ids is None else frozenset(measures.lost_rows(ledger, present_ids))


def count_failovers(samples: measures.Samples, primary: str, began_ns: int) -> int:
    starts = sorted((span.first_sent_ns, name) for name, spans in samples.spans.items() for span in spans if span.first_sent_ns > began_ns)
    return sum(before != after for before, after in itertools.pairwise([primary, *(name for _, name in starts)]))


def after_coordinator_s(lab: Lab, ledger: Sequence[measures.AcknowledgedRow], began_ns: int) -> float | None:
    """Return the longest time by which a gap went on after the coordinator had returned."""
    changes = itertools.pairwise(lab.observer.coordinator_takes_writes)
    returns = [up_ns for (_, was_up), (up_ns, is_up) in changes if is_up and not was_up and up_ns > began_ns]
    gaps = [(start, end) for start, end in itertools.pairwise(row.at_ns for row in ledger) if end - start >= MIN_GAP_S * 1e9]
    delays_ns = [end - up_ns for up_ns in returns for start, end in gaps if start < up_ns < end]
    return round(max(delays_ns, default=0) / 1e9, 2) if returns else None


def run_lab(contender: Contender, situations: Sequence[Situation], scale: int, logs: Path) -> Iterator[TroubleRun]:
    """Yield the result of each situation. The logs of the contender's last lab are kept."""
    driver = create_driver(contender, scale)
    with driver.lab:
        try:
            driver.start()
            for host in driver.lab.members():
                host.faults.create_cgroups()
            for situation in situations:
                yield run(driver, contender, situation)
        except (LabFailed, AssertionError, OSError, subprocess.TimeoutExpired) as error:
            print_progress(f"{contender.name} was not measured: {str(error)[:2000]}")
        finally:
            for host in driver.lab.hosts.values():
                host.faults.thaw()
            driver.lab.save_logs(logs)


def load_cells(options: argparse.Namespace) -> TroubleCells:
    return results.by_trouble_cell(entry for entry in results.load_runs_of(TroubleRun, options.folder) if entry.scale == options.scale)


def missing_situations(contender: Contender, options: argparse.Namespace) -> list[Situation]:
    """Return one entry for each run that is missing."""
    cells = load_cells(options)
    wanted = [situation for situation in options.situation if situation.applies_to(contender)]
    return [entry for done in range(options.runs) for entry in wanted if len(cells.get((contender.name, entry.name), ())) <= done]


def measure(contenders: Sequence[Contender], options: argparse.Namespace) -> None:
    """Perform the missing runs. The contenders alternate, so that a temporary slowdown of the machine affects them equally."""
    for _ in range(options.runs + SPARE_LABS):
        for contender in contenders:
            if missing := missing_situations(contender, options):
                batch = missing if options.one_lab else list(dict.fromkeys(missing))
                for result in run_lab(contender, batch, options.scale, options.folder / contender.name):
                    results.append_run(options.folder, result)
                    print_progress(str(result))


def publish(cells: TroubleCells, runs: int) -> None:
    """Store the default cells that have enough runs, keep the other published ones, and update the README and the manual."""
    complete = {key: entries for key, entries in cells.items() if len(entries) >= runs}
    merged = {**results.by_trouble_cell(results.published_trouble().runs), **complete}
    keys = ((contender.name, situation.name) for situation in DEFAULT_SITUATIONS for contender in TROUBLE_CONTENDERS)
    published = tuple(entry for key in keys for entry in merged.get(key, ()))
    results.publish(results.PublishedTrouble(machine.describe(), published), results.PUBLISHED_TROUBLE)
    generate.main()


def select_contenders(options: argparse.Namespace) -> list[Contender]:
    """Postgres without a tool has no replication, and only quorate runs on etcd."""

    def is_selected(contender: Contender) -> bool:
        values = {"tool": contender.product.value.lower(), "engine": contender.service.engine}
        if contender.product is not Product.NONE or contender.service is REDIS:
            values["durability"] = "sync" if contender.is_sync else "async"
        if contender.product is Product.QUORATE:
            values["coordinator"] = contender.coordinator
        return all(value in (getattr(options, key) or [value]) for key, value in values.items())

    selected = list(filter(is_selected, TROUBLE_CONTENDERS))
    own = [contender for contender in selected if contender.product is Product.QUORATE]
    return [*selected, *(replace(contender, release=commit) for commit in options.beside for contender in own)]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench.trouble", description=__doc__)
    parser.add_argument("--situation", action="append", type=Situation.parse, metavar="KIND:[TIMESx]SECONDS", help=", ".join(KINDS))
    parser.add_argument("--tool", action="append", choices=("quorate", "patroni", "none"))
    parser.add_argument("--engine", action="append", choices=("postgres", "redis"))
    parser.add_argument("--durability", action="append", choices=("sync", "async"))
    parser.add_argument("--coordinator", action="append", choices=("consul", "etcd"), help="quorate's; Patroni always has Consul")
    parser.add_argument("--beside", metavar="COMMIT", action="append", default=[], help="also run this version of quorate")
    parser.add_argument("--runs", type=int, default=3, help="runs per cell (default 3)")
    parser.add_argument("--scale", type=int, default=Busy().scale, help="the size of the database, in units of 16 MB (default 64)")
    parser.add_argument("--one-lab", action="store_true", help="perform all runs of a contender in one lab, which is quicker")
    parser.add_argument("--folder", type=Path, default=cache_bin().parent / "bench-runs" / "trouble", help="where the runs are saved")
    parser.add_argument("--publish", action="store_true", help="update the README and the manual with the folder's cells")
    options = parser.parse_args()
    options.situation = list(dict.fromkeys(options.situation or DEFAULT_SITUATIONS))
    if options.runs < 1 or options.scale < 1:
        parser.error("--runs and --scale must be at least 1")
    if options.publish and options.scale != Busy().scale:
        parser.error("--publish needs the default --scale")
    if not any(entry.applies_to(contender) for entry in options.situation for contender in select_contenders(options)):
        parser.error("these options select no cell")
    return options


def main() -> int:
    options = parse_arguments()
    contenders = select_contenders(options)
    if parts.prepare(contenders, print_progress):
        return 1
    with high_cpu_share():
        measure(contenders, options)
    cells = load_cells(options)
    sys.stdout.write(trouble_report.details(cells, contenders, options.situation))
    if any(missing_situations(contender, options) for contender in contenders):
        print_progress(f"some cells have fewer than {options.runs} runs")
        return 1
    if options.publish:
        publish(cells, options.runs)
    return 0


if __name__ == "__main__":
    sys.exit(main())
