from dataclasses import dataclass, replace

import pytest
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse_open_metrics
from prometheus_client.parser import text_string_to_metric_families as parse_text

from agent.monitoring.probing import Prober
from agent.monitoring.worker.protocol import decode_reply, encode_reply, reply_of
from agent.reporting.exposition import content_type_for, render
from agent.reporting.metrics import Metrics
from checks.base import Check, CheckOptions, Facts, Level, Measurement, Result, Status, Unit
from checks.measuring import MAX_SAMPLES, MAX_SERIES, Measured
from tests.unit.agent.reporting.samples import check_status, document

SPECIAL_CHARACTERS = 'a "b" \\n\n\u00fc}'


@dataclass(frozen=True, slots=True)
class QueueFacts(Facts):
    headroom: object
    depths: dict


async def outcome_of(measurements, facts, kind="my-queue", causes=()):
    """Run a fake check plugin, and return its outcome after a round trip through the worker protocol."""

    class Plugin(Check):
        async def probe(self, timeout_s, log):  # noqa: ARG002
            return Result(Status.DEGRADED, "slow", facts=facts, causes=causes)

    Plugin.kind = kind
    Plugin.measurements = measurements
    return decode_reply(encode_reply(reply_of(1, await Prober(Plugin(Level.DEEP, CheckOptions())).run(5), ""))).outcome


def exported(measured, accept="", parse=parse_text):
    status = replace(document(), checks=(replace(check_status("jobs"), measurements=measured.samples),), measurements=measured.descriptions)
    samples = (sample for family in parse(render(Metrics(), status, content_type_for(accept)).decode()) for sample in family.samples)
    return [
        (sample.name, sample.labels, sample.value)
        for sample in samples
        if sample.labels.get("check") == "jobs" and "kind" not in sample.labels
    ]


@pytest.mark.parametrize("format_", [("", parse_text), ("application/openmetrics-text;version=1.0.0,*/*;q=0.1", parse_open_metrics)])
async def test_declared_measurements_become_metrics(format_) -> None:
    measurements = (
        Measurement("depth", Unit.BYTES, SPECIAL_CHARACTERS, lambda facts: facts.depths, labels=("queue",)),
        Measurement("sent", Unit.NONE, "Messages.", lambda _: 2**53, is_counter=True),
        Measurement("age", Unit.SECONDS, "Unknown.", lambda _: None),
    )
    facts = QueueFacts({"memory": 1.5, "disk": None}, {SPECIAL_CHARACTERS: 7, "nan": float("nan"), "unknown": None})
    assert exported((await outcome_of(measurements, facts)).measured, *format_) == [
        ("quorate_headroom_ratio", {"check": "jobs", "resource": "memory"}, 1.0),
        ("quorate_my_queue_depth_bytes", {"check": "jobs", "queue": SPECIAL_CHARACTERS}, 7.0),
        ("quorate_my_queue_sent_total", {"check": "jobs"}, 2**53),
    ]
    assert (await outcome_of(measurements, None)).measured == Measured()


@pytest.mark.extended
async def test_the_number_of_series_is_bounded() -> None:
    measurements = [Measurement(f"m{number}", Unit.NONE, "", lambda facts: facts.depths, labels=("queue",)) for number in range(10)]
    facts = QueueFacts(None, {f"{number:<200}": 1 for number in range(1000)})
    assert len((await outcome_of(measurements[:1], facts)).measured.samples) == MAX_SERIES
    measured = (await outcome_of(measurements, facts)).measured
    assert (len(measured.samples), measured.omitted) == (MAX_SAMPLES, 10_000 - MAX_SAMPLES)


async def test_faulty_plugin_measurement_breaks_neither_its_status_nor_the_scrape() -> None:
    facts = QueueFacts(12, {})
    broken = await outcome_of((Measurement("depth", Unit.NONE, "", lambda facts: facts.depths["x"]),), facts, causes=("backlog", "No!"))
    assert (broken.result.status, broken.result.causes, broken.bug.origin.split()[0]) == (Status.DEGRADED, ("backlog",), "KeyError")
    unrelated = await outcome_of({"its own": "attribute"}, facts)
    assert (unrelated.bug, unrelated.measured) == (None, Measured())
    assert exported((await outcome_of((Measurement("status", Unit.NONE, "", lambda _: 1),), facts, kind="check")).measured) == []


@pytest.mark.parametrize(("name", "labels"), [("Depth", ()), ("depth", ("a-b",)), ("depth", ("check",)), ("depth", ("a", "a"))])
def test_invalid_names_are_refused_when_they_are_declared(name, labels) -> None:
    with pytest.raises(ValueError, match="measurement"):
        Measurement(name, Unit.NONE, "", lambda _: 1, labels=labels)
