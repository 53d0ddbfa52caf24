"""Formats the runs of passing trouble for the terminal, the README and the manual. Pure."""

import itertools
import math
import statistics
from collections.abc import Iterable, Sequence

from tests.bench import table
from tests.bench.contenders import TROUBLE_CONTENDERS, Contender, Product
from tests.bench.results import PublishedTrouble, TroubleCells, TroubleRun, by_trouble_cell
from tests.bench.services import POSTGRES, REDIS, Service
from tests.bench.situations import DEFAULT_SITUATIONS, Situation

HEADLINE_ROWS = (
    (Situation("storm_100", 25), "sync"),
    (Situation("pause_all", 10), "sync"),
    (Situation("cut_off_all", 6, times=4), "sync"),
    (Situation("partition", 6), "async"),
)
HEADLINE_CONTENDERS = {
    "sync": ("quorate-postgres-defaults", "patroni-defaults-sync", "none-postgres-defaults"),
    "async": ("quorate-postgres-defaults-async", "patroni-defaults", "none-postgres-defaults"),
}
COUNTS = {"was_killed": "runs with a kill", "failovers": "failovers", "lost": "lost rows", "pages": "pages"}


def headline(results: PublishedTrouble) -> str:
    """Return the README's table of medians."""
    cells = by_trouble_cell(results.runs)

    def cell(runs: Sequence[TroubleRun]) -> str:
        return table.format_seconds(statistics.median(_downtimes_s(runs)), digits=1) + _harm(runs)

    rows = [
        [f"{situation.description} (`{durability}`)", *(cell(cells[name, situation.name]) for name in HEADLINE_CONTENDERS[durability])]
        for situation, durability in HEADLINE_ROWS
    ]
    return table.markdown(["", "quorate", "Patroni", "no tool"], rows)


def section(results: PublishedTrouble) -> str:
    """Return the manual's section."""
    cells = by_trouble_cell(results.runs)
    versions = ", ".join(f"{name} {results.machine.versions[name]}" for name in ("Patroni", "Postgres", "Redis"))
    introduction = (
        "Nothing has failed here, so a kill or a failover would only add harm. Each cell has the median (min-max) of the seconds without "
        f"writes in {table.runs_per_cell(cells)}, with 1 GB of data, default settings, {versions}. A cell also names any kill, failover, "
        f"lost row or page, and `{table.NOT_MEASURED}` is not measured. [tests/bench](../tests/bench/README.md#trouble-that-passes) has "
        "the command and the method."
    )
    return "\n".join((table.paragraph(introduction), *(_downtime_table(cells, service) for service in (POSTGRES, REDIS))))


def details(cells: TroubleCells, contenders: Sequence[Contender], situations: Sequence[Situation]) -> str:
    """Return a row for each cell. Times are medians with their range, and counts are totals, so that no bad run is hidden."""
    rows = [
        [
            *(situation.description, contender.name, str(len(runs))),
            _times_cell(_downtimes_s(runs)),
            _times_cell(run.after_coordinator_s for run in runs),
            *(table.NOT_MEASURED if (total := _total(runs, field)) is None else str(total) for field in COUNTS),
            f"{sum(run.overlap_s for run in runs):g}",
        ]
        for situation, contender in itertools.product(situations, contenders)
        if (runs := cells.get((contender.name, situation.name)))
    ]
    figures = ["downtime in s", "after the coordinator, in s", *COUNTS.values(), "split brain in s"]
    return table.markdown(["situation", "contender", "runs", *figures], rows)


def _downtime_table(cells: TroubleCells, service: Service) -> str:
    """Return a row for each situation and a column for each contender, if they have any run."""
    measured = {name for name, _ in cells}
    contenders = [contender for contender in TROUBLE_CONTENDERS if contender.service is service and contender.name in measured]
    rows = {situation: [cells.get((contender.name, situation.name), ()) for contender in contenders] for situation in DEFAULT_SITUATIONS}
    lines = [
        [situation.description, *(_times_cell(_downtimes_s(runs)) + _harm(runs) for runs in row)]
        for situation, row in rows.items()
        if any(row)
    ]
    return table.markdown([service.title, *map(_heading, contenders)], lines)


def _heading(contender: Contender) -> str:
    durability = "`sync`" if contender.is_sync else "`async`"
    if contender.product is Product.NONE:
        return "no tool, `WAIT`" if contender.is_sync else "no tool"
    if contender.product is Product.QUORATE:
        return f"quorate, {durability}, {contender.coordinator.replace('consul', 'Consul')}"
    return f"{contender.product.value}, {durability}"


def _downtimes_s(runs: Iterable[TroubleRun]) -> list[float]:
    return [run.downtime_s if run.recovered else math.inf for run in runs]


def _times_cell(times_s: Iterable[float | None]) -> str:
    if not (known := sorted(value for value in times_s if value is not None)):
        return table.NOT_MEASURED
    median, least, most = (table.format_seconds(value, digits=1) for value in (statistics.median(known), known[0], known[-1]))
    return median if least == most else f"{median} ({least}-{most})"


def _total(runs: Sequence[TroubleRun], field: str) -> int | None:
    values = [getattr(run, field) for run in runs]
    return None if None in values else sum(values)


def _harm(runs: Sequence[TroubleRun]) -> str:
    """Return the counts of all runs that are not zero, as a suffix for the cell."""
    counts = [f"; {name}: {total}" for field, name in COUNTS.items() if (total := _total(runs, field))]
    return "".join(counts) + ("; split brain" if any(run.overlap_s for run in runs) else "")
