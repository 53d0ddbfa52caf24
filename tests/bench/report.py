"""Generates the README's failover times and the manual's comparison from the published results. Pure; tests/tidy/generate.py applies it."""

from __future__ import annotations

import statistics
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from pathlib import PurePosixPath

from tests.bench import chart, table
from tests.bench.contenders import BUSY_CONTENDERS, CONTENDERS, Product, contenders_of
from tests.bench.faults import BUSY_FAULTS
from tests.bench.results import MAX_BLIND_S, Cells, Published, Run, by_cell
from tests.bench.services import SERVICES

OVERLOADED_CPU_SHARE = 0.9
CHART = PurePosixPath("docs/images/failover-times.svg")
LINE_CHARACTERS = 140


def images(results: Published) -> dict[str, str]:
    return {str(CHART): chart.draw(by_cell(results.runs))}


def headline(results: Published) -> str:
    """Return the README's section, from the runs with a busy database."""
    cells = by_cell(results.runs)
    own, *peers = ([run for fault in BUSY_FAULTS for run in cells[contender.name, fault]] for contender in BUSY_CONTENDERS)
    others = [run for runs in peers for run in runs]
    return "\n".join(
        (
            _paragraph(
                "Three hosts run Postgres with 1 GB of data, `fsync`, synchronous replication and 100 pgbench clients. quorate has the "
                "settings that `init` writes. Each cell has the write downtime that a client saw, and below it the time until all "
                f"members were back, as median (min-max) of {_runs_per_cell(cells)} on {results.machine.cores} shared cores."
            ),
            busy_table(cells),
            _paragraph(
                f"Under quorate, the longest split brain was {table.overlap_cell(own)}, and {table.loss_cell(own)} acknowledged writes "
                f"were lost; under Patroni, {table.overlap_cell(others)} and {table.loss_cell(others)}. "
                f"The versions were {_versions(results, ('quorate', 'Patroni', 'Postgres'))}. "
                "[tests/bench](tests/bench/README.md#a-busy-database) has the method."
            ),
        )
    )


def busy_table(cells: Cells) -> str:
    own, *peers = BUSY_CONTENDERS
    rows = []
    for fault, description in BUSY_FAULTS.items():
        own_runs = cells.get((own.name, fault), ())
        rows.append([description, _busy_cell(own_runs, ()), *(_busy_cell(cells.get((peer.name, fault), ()), own_runs) for peer in peers)])
    return table.markdown(["", "quorate", "Patroni, default timeouts", "Patroni, shortest timeouts"], rows)


def _busy_cell(runs: Sequence[Run], quorate: Sequence[Run]) -> str:
    """Format both times, and mark each whose median is below quorate's."""
    downtime = table.outage_cell(runs, " s")
    rejoin = table.rejoin_cell(runs)
    if runs and not any(run.failed_over or run.recovered for run in runs):
        return f"{downtime}<br>no failover"
    if runs and quorate and table.median_s(runs) < table.median_s(quorate):
        downtime += ", **faster**"
    if runs and quorate and table.median_rejoin_s(runs) < table.median_rejoin_s(quorate):
        rejoin += ", **faster**"
    return f"{downtime}<br>{rejoin}"


def _versions(results: Published, names: Iterable[str]) -> str:
    return ", ".join(f"{name} {results.machine.versions[name]}" for name in names)


def comparison(results: Published) -> str:
    cells = by_cell(results.runs)
    tables = (f"### {service.title}\n\n{table.comparison(service, cells)}" for service in SERVICES)
    settings = table.markdown(["tool", "defaults", "tuned"], _settings())
    sync = _paragraph("*Sync* adds `durability: sync` for quorate, and `synchronous_mode` for Patroni. The other rows are asynchronous.")
    image = f'<img src="images/{CHART.name}" width="{chart.WIDTH_PX}" alt="Bar chart of the write downtime under each tool">\n'
    return "\n".join((_paragraph(" ".join(_describe_conditions(results))), image, *tables, f"### Settings\n\n{settings}", sync))


def _describe_conditions(results: Published) -> Iterator[str]:
    machine = results.machine
    days = sorted({run.at[:10] for run in results.runs})
    versions = _versions(results, machine.versions)
    period = f"on {days[0]}" if len(days) == 1 else f"from {days[0]} to {days[-1]}"
    yield f"Measured {period} with {machine.cores} cores, {machine.memory_gib} GiB and Linux {machine.kernel}: {versions}."
    cpu_share = statistics.median(
        run.cpu_share for run in results.runs if run.cpu_share is not None and CONTENDERS[run.contender].runs_alone(run.fault)
    )
    yield f"Each cell has {_runs_per_cell(by_cell(results.runs))}."
    yield f"In the runs that ran alone, the cores were {100 * cpu_share:.0f} % busy before the fault, at the median."
    if cpu_share > OVERLOADED_CPU_SHARE:
        yield "The cores were overloaded, so short times include waiting for a CPU."
    if late := sum(not run.is_valid for run in results.runs):
        yield f"Runs whose sampler was late by more than {MAX_BLIND_S:g} s were repeated ({late} of {len(results.runs)})."


def _settings() -> Iterator[list[str]]:
    for service in SERVICES:
        asynchronous = [contender for contender in contenders_of(service) if not contender.is_sync]
        for product in dict.fromkeys(contender.product for contender in asynchronous):
            label = f"quorate ({service.title})" if product is Product.QUORATE else product.value
            yield [label, *(str(contender.settings) for contender in asynchronous if contender.product is product)]
    yield ["Consul, for quorate and Patroni", *dict.fromkeys(str(contender.consul) for contender in CONTENDERS.values())]


def _runs_per_cell(cells: Cells) -> str:
    fewest = min(map(len, cells.values()))
    most = max(map(len, cells.values()))
    return f"{fewest} to {most} runs" if fewest != most else f"{fewest} runs" if fewest > 1 else "one run"


def _paragraph(text: str) -> str:
    return textwrap.fill(text, LINE_CHARACTERS, break_long_words=False, break_on_hyphens=False) + "\n"
