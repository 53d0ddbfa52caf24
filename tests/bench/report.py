"""Generates the README's failover times and the manual's comparison from the published results. Pure; tests/tidy/generate.py applies it."""

from __future__ import annotations

import statistics
import textwrap
from collections.abc import Iterator

from tests.bench import chart, table
from tests.bench.contenders import CONTENDERS, Product, contenders_of
from tests.bench.faults import Fault
from tests.bench.results import MAX_BLIND_S, Cells, Published, by_cell
from tests.bench.services import SERVICES

CHART = "docs/images/failover-times.svg"
LINE_CHARACTERS = 140
HEADLINE = {
    Fault.SERVICE_KILLED: "Postgres on the primary is killed",
    Fault.HOST_DEAD: "the primary's host dies",
    Fault.HOST_DEAD_CONSUL_LEADER: "the same, and that host was also the Consul leader",
}


def sections(results: Published) -> dict[str, dict[str, str]]:
    """Return the generated text, by page and by marker name."""
    return {"README.md": {"failover-times": headline(results)}, "docs/measurements.md": {"comparison": comparison(results)}}


def images(results: Published) -> dict[str, str]:
    return {CHART: chart.draw(by_cell(results.runs))}


def headline(results: Published) -> str:
    cells = by_cell(results.runs)
    default = CONTENDERS["quorate-postgres-defaults-sync"]
    tuned = CONTENDERS["quorate-postgres-tuned-sync"]
    headings = [f"default lease (`ttl` {default.settings.timeout_s:g} s)", f"tuned lease (`ttl` {tuned.settings.timeout_s:g} s)"]
    rows = [
        [text, *(table.outage_cell(cells[contender.name, fault], " s") for contender in (default, tuned))]
        for fault, text in HEADLINE.items()
    ]
    runs = [run for contender in (default, tuned) for fault in Fault for run in cells[contender.name, fault]]
    return "\n".join(
        (
            _paragraph("The write downtime that a client saw on three hosts with Postgres 15 and `durability: sync`, as median (min-max):"),
            table.markdown(["failure", *headings], rows),
            _paragraph(
                f"Each cell has {_runs_per_cell(cells)} on {results.machine.cores} cores. The client tries each member's address; a crash "
                "can take [longer with a VIP](docs/measurements.md#profile-of-a-failover-after-a-crash). "
                "The default lease ran with Consul's defaults, "
                "and the tuned lease with its [recommended settings](docs/install.md#consul), which shorten its election. "
                f"In {len(runs)} runs, which include partitions and killed agents, the longest split brain was {table.overlap_cell(runs)} "
                f"and the most acknowledged writes lost were {table.loss_cell(runs)}."
            ),
            f'<img src="{CHART}" width="{chart.WIDTH_PX}" alt="Bar chart of the write downtime under quorate, Patroni and repmgrd">\n',
            _paragraph(
                "`make bench` repeats the measurement. The [comparison](docs/measurements.md#comparison-with-other-tools) lists each "
                "tool's settings, adds Sentinel and keepalived, and marks where another tool wins."
            ),
        )
    )


def comparison(results: Published) -> str:
    cells = by_cell(results.runs)
    tables = (f"### {service.title}\n\n{table.comparison(service, cells)}" for service in SERVICES)
    settings = table.markdown(["tool", "defaults", "tuned"], _settings())
    sync = _paragraph("*Sync* adds `durability: sync` for quorate, and `synchronous_mode` for Patroni. The other rows are asynchronous.")
    return "\n".join((_paragraph(" ".join(_describe_conditions(results))), *tables, f"### Settings\n\n{settings}", sync))


def _describe_conditions(results: Published) -> Iterator[str]:
    machine = results.machine
    days = sorted({run.at[:10] for run in results.runs})
    versions = ", ".join(f"{name} {version}" for name, version in machine.versions.items())
    period = f"on {days[0]}" if len(days) == 1 else f"from {days[0]} to {days[-1]}"
    yield f"Measured {period} with {machine.cores} cores, {machine.memory_gib} GiB and Linux {machine.kernel}: {versions}."
    load = statistics.median(run.load for run in results.runs if CONTENDERS[run.contender].runs_alone(run.fault))
    yield f"Each cell has {_runs_per_cell(by_cell(results.runs))}. The median load average in the runs that ran alone was {load:.1f}."
    if load > machine.cores:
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
