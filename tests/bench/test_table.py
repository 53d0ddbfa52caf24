"""The tables, the README's section and the chart are generated correctly from runs. These tests start no process."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from tests.bench import chart, report, results, table
from tests.bench.contenders import BUSY_CONTENDERS, CONTENDERS
from tests.bench.faults import BUSY_FAULTS, Fault
from tests.bench.results import Machine, Published, Run, by_cell
from tests.bench.services import POSTGRES, PROXY_PAIR, REDIS
from tests.tidy import generate

pytestmark = pytest.mark.extended

RUN = Run(
    contender="quorate-postgres-tuned",
    fault=Fault.HOST_DEAD,
    outage_s=3.0,
    recovered=True,
    failed_over=True,
    overlap_s=0.0,
    overlap_went_on=False,
    acknowledged=400,
    lost=0,
    blind_s=0.0,
    cpu_share=0.5,
    at="2026-11-21T12:00:00+00:00",
)
ENDLESS = replace(RUN, outage_s=80.1, recovered=False)
SPLIT = replace(RUN, overlap_s=5.16, overlap_went_on=True)
COMPLETE = Published(
    Machine(2, 24, "6.1.0", {"quorate": "0.1.0"}),
    tuple(
        replace(RUN, contender=name, fault=fault, outage_s=contender.settings.timeout_s + 0.25)
        for name, contender in CONTENDERS.items()
        for fault in contender.faults
    ),
)
BUSY = Published(
    Machine(2, 24, "6.1.0", {"quorate": "0.1.0", "Patroni": "4.1", "Postgres": "15.1"}),
    tuple(
        replace(RUN, contender=entry.name, fault=fault, outage_s=entry.settings.timeout_s + 0.25, rejoin_s=30 - entry.settings.timeout_s)
        for entry in BUSY_CONTENDERS
        for fault in BUSY_FAULTS
    ),
)


def runs(*outages_s: float) -> list[Run]:
    return [replace(RUN, outage_s=outage_s) for outage_s in outages_s]


def row(text: str, first_cells: str) -> list[str]:
    (line,) = (line for line in text.splitlines() if line.startswith(f"| {first_cells} |"))
    return line.strip("| ").split(" | ")


@pytest.mark.parametrize(
    ("cell_runs", "text"),
    [
        (runs(19.04, 0.414, 3.0), "3.00 (0.41-19.0)"),
        (runs(66.6), "66.6"),
        ([], "-"),
        ([ENDLESS], "> 60"),
        ([*runs(3.0, 4.0), ENDLESS], "4.00 (3.00-> 60)"),
        ([*runs(3.0), ENDLESS], "> 60 (3.00-> 60)"),
    ],
)
def test_downtime_is_the_median_and_the_range(cell_runs: list[Run], text: str) -> None:
    assert table.outage_cell(cell_runs) == text


@pytest.mark.parametrize(
    ("cell_runs", "text"),
    [
        ([RUN], "0 s, 0 lost"),
        ([RUN, SPLIT, replace(RUN, lost=7)], "> 5.2 s, 7 lost"),
        ([replace(RUN, overlap_s=0.004)], "0.004 s, 0 lost"),
        ([RUN, replace(RUN, lost=None)], "0 s, unknown lost"),
        ([replace(RUN, lost=3), replace(RUN, lost=None)], "0 s, at least 3 lost"),
        ([RUN, ENDLESS], "0 s, 0 lost, outage > 60 s"),
        ([], "-"),
    ],
)
def test_safety_cell_shows_the_worst_run(cell_runs: list[Run], text: str) -> None:
    assert table.safety_cell(cell_runs, POSTGRES) == text


def test_safety_cell_of_a_proxy_omits_the_lost_row_count() -> None:
    assert table.safety_cell([replace(SPLIT, lost=None)], PROXY_PAIR) == "> 5.2 s"


@pytest.mark.parametrize(
    ("fault", "peer", "quorate", "advantage"),
    [
        (Fault.HOST_DEAD, runs(1.0, 1.5), runs(2.0, 3.0), "faster"),
        (Fault.HOST_DEAD, runs(1.0, 2.5), runs(2.0, 3.0), "faster, but the ranges overlap"),
        (Fault.HOST_DEAD, runs(2.001), runs(2.004), ""),
        (Fault.HOST_DEAD, runs(30.0), [ENDLESS], "faster"),
        (Fault.HOST_DEAD, [replace(ENDLESS, outage_s=1.0)], runs(2.0), ""),
        (Fault.CUT_FROM_MEMBERS, [RUN], [SPLIT], "less split brain"),
        (Fault.CUT_FROM_MEMBERS, [replace(RUN, lost=5)], [replace(RUN, lost=70)], "fewer rows lost"),
        (Fault.CUT_FROM_MEMBERS, [SPLIT], [replace(RUN, lost=70)], ""),
        (Fault.CUT_FROM_MEMBERS, [replace(RUN, lost=None)], [replace(RUN, lost=70)], ""),
        (Fault.AGENT_KILLED, [replace(RUN, failed_over=False)], [RUN], "needs no failover"),
        (Fault.AGENT_KILLED, [replace(ENDLESS, failed_over=False)], [RUN], ""),
        (Fault.AGENT_KILLED, [replace(RUN, lost=5)], [ENDLESS], "recovers"),
        (Fault.AGENT_KILLED, [RUN], [RUN], ""),
    ],
)
def test_advantage_names_how_a_peer_beats_quorate(fault: Fault, peer: list[Run], quorate: list[Run], advantage: str) -> None:
    assert table.advantage(fault, peer, quorate) == advantage


def test_a_peer_is_compared_with_quorate_in_its_own_category() -> None:
    text = table.comparison(REDIS, by_cell(COMPLETE.runs))
    assert row(text, "tuned | Sentinel")[3:5] == ["1.25; **wins: faster**", "as host dead; **wins: faster**"]
    assert row(text, "defaults | Sentinel")[3:5] == ["30.2", "as host dead"]
    assert len({line.count("|") for line in text.splitlines()}) == 1


def test_run_with_a_delayed_sampler_is_excluded_from_the_table() -> None:
    text = table.comparison(POSTGRES, by_cell([RUN, replace(RUN, outage_s=50.0, blind_s=1.5)]))
    assert row(text, "tuned | quorate")[2:4] == ["-", "3.00"]
    assert len(text.splitlines()) == 3, "a contender without runs has no row"


def test_split_brain_and_loss_are_shown_for_downtime_faults_too() -> None:
    text = table.comparison(POSTGRES, by_cell([RUN, replace(RUN, overlap_s=2.0, lost=4)]))
    assert row(text, "tuned | quorate")[-1] == "2.0 s, 4 lost"


def test_readme_table_shows_both_times_where_a_peer_wins_and_any_lost_write() -> None:
    lossy = replace(RUN, contender="quorate-postgres-defaults-sync", fault=Fault.SWITCHOVER, lost=2)
    text = report.headline(replace(BUSY, runs=(*BUSY.runs, lossy)))
    assert row(text, "the primary's host dies")[1:] == ["5.25 s<br>25 s", "30.2 s<br>0 s, **faster**", "20.2 s<br>10 s, **faster**"]
    assert row(text, "switchover")[1] == "4.12 s (3.00-5.25)<br>> 180 s (25-> 180)"
    assert "and 2 acknowledged writes were lost; under Patroni, 0 s and 0." in " ".join(text.split())


def test_an_overloaded_machine_is_reported() -> None:
    assert "overloaded" not in report.comparison(COMPLETE)
    assert "overloaded" in report.comparison(replace(COMPLETE, runs=tuple(replace(run, cpu_share=0.99) for run in COMPLETE.runs)))


def test_the_bars_are_proportional_to_the_medians() -> None:
    svg = ET.fromstring(chart.draw(by_cell(COMPLETE.runs)))  # noqa: S314 - generated above
    bars = [float(shape.attrib["width"]) for shape in svg if shape.get("class") in {"own", "peer"}]
    medians_s = (5.25, 30.2, 62.2, 2.25, 20.2, 2.25)
    assert bars[::2] == pytest.approx([chart.BAR_PX * median_s / 62.2 for median_s in medians_s], abs=0.1)


def test_readme_and_measurements_page_are_generated_from_the_published_results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    results.publish(COMPLETE, tmp_path / "published.json")
    stored = results.published(tmp_path / "published.json")
    assert stored == COMPLETE
    monkeypatch.setattr(results, "published", lambda file=None: BUSY if file == results.PUBLISHED_BUSY else stored)
    files = generate.files()
    assert report.headline(BUSY) in files["README.md"]
    assert report.comparison(COMPLETE) in files["docs/measurements.md"]
    assert files[str(report.CHART)].startswith("<svg")
