"""The overview of all checks of all nodes, which the web UI lists, and the form in which nodes exchange their parts of it. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from agent.monitoring.availability.report import HALF_HOUR_MS, Day
from agent.monitoring.packing import pack, unpack
from agent.monitoring.scheduler import RunStatus
from agent.reporting.status import CheckStatus
from checks.base import Status
from checks.measuring import Description

MAX_KEY_SAMPLES = 8
MAX_SENTENCE = 300

CheckRecord = tuple[CheckStatus, tuple[RunStatus, ...], Day]
"""A check, its last runs and its last 24 hours."""


@dataclass(frozen=True, slots=True)
class CheckOverview:
    """One check on one node. `check` has only the key measurements. `availability_ratio` and `states` are those of a `Day`."""

    check: CheckStatus
    latencies_s: tuple[float, ...]
    """The durations of the last runs, the newest last."""
    availability_ratio: float | None
    states: str


@dataclass(frozen=True, slots=True)
class NodeOverview:
    """One node's checks at `wall_s`, which is None if the node has never published them."""

    node: str
    wall_s: float | None = None
    checks: tuple[CheckOverview, ...] = ()
    measurements: tuple[Description, ...] = ()
    omitted: int = 0
    """The number of checks that did not fit into the coordinator's value; the healthy ones are omitted first."""
    is_current: bool = False
    """False if the node does not report or has not yet answered the first request."""


@dataclass(frozen=True, slots=True)
class Overview:
    """This node's checks, then those of the others. `problem` says why those could not be read."""

    nodes: tuple[NodeOverview, ...]
    problem: str = ""
    period_s: int = HALF_HOUR_MS // 1000


def node_overview(node: str, wall_s: float, records: Iterable[CheckRecord], descriptions: Iterable[Description]) -> NodeOverview:
    """Build the overview of this node's checks."""
    key_descriptions = {description.metric: description for description in descriptions if description.is_key}
    checks = []
    for check, runs, day in records:
        samples = tuple(sample for sample in check.measurements if sample.metric in key_descriptions)
        summary = replace(check, sentence=check.sentence[:MAX_SENTENCE], measurements=samples[:MAX_KEY_SAMPLES])
        checks.append(CheckOverview(summary, tuple(float(f"{run.latency_s:.2g}") for run in runs), day.availability_ratio, day.states))
    return NodeOverview(node, wall_s, tuple(checks), tuple(key_descriptions.values()), is_current=True)


def pack_overview(overview: NodeOverview) -> bytes:
    """Encode the overview for the coordinator, omitting checks until it fits."""
    checks = sorted(overview.checks, key=lambda entry: entry.check.status == Status.HEALTHY)
    return pack(replace(overview, checks=tuple(checks)), _shortened)


def _shortened(overview: NodeOverview) -> NodeOverview:
    kept = overview.checks[: len(overview.checks) * 3 // 4]
    return replace(overview, checks=kept, omitted=overview.omitted + len(overview.checks) - len(kept))


def unpack_overview(node: str, value: bytes, *, is_current: bool) -> NodeOverview:
    """Decode the overview that `node` stored. An unreadable value is treated as absent."""
    overview = unpack(NodeOverview, value)
    return NodeOverview(node) if overview is None else replace(overview, node=node, is_current=is_current)
