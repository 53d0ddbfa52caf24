"""Generates the README's failover times and the manual's comparison from the published results. Pure; tests/tidy/generate.py applies it."""

import statistics
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from tests.bench import chart, table
from tests.bench.contenders import BUSY_CONTENDERS, CONTENDERS, Product, contenders_of
from tests.bench.faults import ALL_BUSY_FAULTS, BUSY_FAULTS, Fault
from tests.bench.results import MAX_BLIND_S, Cells, Published, Run, by_cell
from tests.bench.services import SERVICES

OVERLOADED_CPU_SHARE = 0.9
CHART = PurePosixPath("docs/images/failover-times.svg")
BUSY_COLUMNS = dict(
    zip((contender.name for contender in BUSY_CONTENDERS), ("quorate", "Patroni", "Patroni, shortest timeouts"), strict=True)
)


def images(results: Published) -> dict[str, str]:
    return {str(CHART): chart.draw(by_cell(results.runs))}


def headline(results: Published) -> str:
    """Return the README's section, from the runs with a busy database."""
    introduction = (
        "These are the median seconds without writes, for Postgres with 1 GB of data, synchronous replication and 100 clients. quorate has "
        "its default lease (`ttl` 5 s). [Measurements](docs/measurements.md#failover-of-a-busy-database) has the ranges and the method."
    )
    medians = _busy_table(by_cell(results.runs), BUSY_COLUMNS, lambda runs: table.format_seconds(table.median_s(runs), digits=1))
    return f"{table.paragraph(introduction)}\n{medians}"


def busy_section(results: Published) -> str:
    """Return the manual's section, from the runs with a busy database."""
    cells = by_cell(results.runs)
    own, *peers = ([run for fault in BUSY_FAULTS for run in cells.get((name, fault), ())] for name in BUSY_COLUMNS)
    others = [run for runs in peers for run in runs]
    introduction = (
        "Three hosts run Postgres with 1 GB of data, `fsync`, synchronous replication and 100 pgbench clients. quorate has the settings "
        f"that `init` writes, with a `ttl` of 5 s. Each cell has the median (min-max) of {table.runs_per_cell(cells)} with "
        f"{_versions(results, ('quorate', 'Patroni', 'Postgres'))}. [tests/bench](../tests/bench/README.md#a-busy-database) has the "
        "command and the method. The time until all members are back counts from the return of the host or disk, if it was away."
    )
    safety = table.markdown(
        ["in all these runs", "quorate", "Patroni"],
        [
            ["longest split brain", *map(table.overlap_cell, (own, others))],
            ["acknowledged writes lost", *map(table.loss_cell, (own, others))],
        ],
    )
    return "\n".join((table.paragraph(introduction), busy_tables(cells, BUSY_COLUMNS), safety))


def busy_tables(cells: Cells, columns: Mapping[str, str]) -> str:
    """Return the times of these contenders. `columns` has the heading for each contender's name."""
    downtimes = _busy_table(cells, columns, table.outage_cell, "write downtime in s")
    tables = [downtimes, _busy_table(cells, columns, table.rejoin_cell, "all members back, in s")]
    if ahead := {key: runs for key, runs in cells.items() if key[1] is Fault.STANDBY_AHEAD}:
        tables.append(_busy_table(ahead, columns, table.standby_cell, "until a synchronous standby streams, in s"))
    return "\n".join(tables)


def _busy_table(cells: Cells, columns: Mapping[str, str], format_cell: Callable[[Sequence[Run]], str], title: str = "") -> str:
    def cell(runs: Sequence[Run]) -> str:
        if not runs:
            return table.NOT_MEASURED
        return format_cell(runs) if any(run.failed_over or run.recovered for run in runs) else "no failover"

    rows = {description: [cells.get((name, fault), ()) for name in columns] for fault, description in ALL_BUSY_FAULTS.items()}
    return table.markdown([title, *columns.values()], [[description, *map(cell, row)] for description, row in rows.items() if any(row)])


def _versions(results: Published, names: Iterable[str]) -> str:
    return ", ".join(f"{name} {results.machine.versions[name]}" for name in names)


def comparison(results: Published) -> str:
    cells = by_cell(results.runs)
    tables = (f"### {service.title}\n\n{table.comparison(service, cells)}" for service in SERVICES)
    settings = table.markdown(["tool", "defaults", "tuned"], _settings())
    sync = table.paragraph(
        "quorate is synchronous by default. *Sync* adds `synchronous_mode` for Patroni. The other rows are asynchronous."
    )
    image = f'<img src="images/{CHART.name}" width="{chart.WIDTH_PX}" alt="Bar chart of the write downtime under each tool">\n'
    return "\n".join((table.paragraph(" ".join(_describe_conditions(results))), image, *tables, f"### Settings\n\n{settings}", sync))


def _describe_conditions(results: Published) -> Iterator[str]:
    machine = results.machine
    own = _period(run for run in results.runs if CONTENDERS[run.contender].product is Product.QUORATE)
    others = _period(run for run in results.runs if CONTENDERS[run.contender].product is not Product.QUORATE)
    measured = f"Measured {own}" if own == others else f"quorate was measured {own} and the other tools {others},"
    versions = _versions(results, machine.versions)
    yield f"{measured} with {machine.cores} cores, {machine.memory_gib} GiB and Linux {machine.kernel}: {versions}."
    cpu_share = statistics.median(
        run.cpu_share for run in results.runs if run.cpu_share is not None and CONTENDERS[run.contender].runs_alone(run.fault)
    )
    yield f"Each cell has {table.runs_per_cell(by_cell(results.runs))}."
    yield f"In the runs that ran alone, the cores were {100 * cpu_share:.0f} % busy before the fault, at the median."
    if cpu_share > OVERLOADED_CPU_SHARE:
        yield "The cores were overloaded, so short times include waiting for a CPU."
    if late := sum(not run.is_valid for run in results.runs):
        yield f"Runs whose sampler was late by more than {MAX_BLIND_S:g} s were repeated ({late} of {len(results.runs)})."


def _period(runs: Iterable[Run]) -> str:
    days = sorted({run.at[:10] for run in runs})
    return f"on {days[0]}" if len(days) == 1 else f"from {days[0]} to {days[-1]}"


def _settings() -> Iterator[list[str]]:
    for service in SERVICES:
        rows = [contender for contender in contenders_of(service) if contender.has_default_replication]
        for product in dict.fromkeys(contender.product for contender in rows):
            label = f"quorate ({service.title})" if product is Product.QUORATE else product.value
            yield [label, *(str(contender.settings) for contender in rows if contender.product is product)]
    yield ["Consul, for quorate and Patroni", *dict.fromkeys(str(contender.consul) for contender in CONTENDERS.values())]
