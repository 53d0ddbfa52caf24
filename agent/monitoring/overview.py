"""The overview of all checks of all nodes, which the web UI lists, and the form in which nodes exchange their parts of it. Pure."""

from __future__ import annotations

import base64
import zlib
from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cache

from pydantic import TypeAdapter

from agent.monitoring.check_history import PERIOD_S, day_of
from agent.monitoring.scheduler import RunStatus
from agent.reporting.status import CheckStatus
from checks.base import Status
from checks.measuring import Description

MAX_KEY_SAMPLES = 8
MAX_SENTENCE = 300
MAX_STORED_BYTES = 192 << 10
MAX_UNPACKED_BYTES = 8 << 20

CheckRecord = tuple[CheckStatus, tuple[RunStatus, ...], bytes]
"""A check, its last runs and its ring of the history."""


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
    """False if the node does not report, runs an older version, or has not yet answered the first request."""


@dataclass(frozen=True, slots=True)
class Overview:
    """This node's checks, then those of the others. `problem` says why those could not be read."""

    nodes: tuple[NodeOverview, ...]
    problem: str = ""
    period_s: int = PERIOD_S


def node_overview(node: str, wall_s: float, records: Iterable[CheckRecord], descriptions: Iterable[Description]) -> NodeOverview:
    """Build the overview of this node's checks."""
    key_descriptions = {description.metric: description for description in descriptions if description.is_key}
    checks = []
    for check, runs, ring in records:
        day = day_of(ring, wall_s)
        samples = tuple(sample for sample in check.measurements if sample.metric in key_descriptions)
        summary = replace(check, sentence=check.sentence[:MAX_SENTENCE], measurements=samples[:MAX_KEY_SAMPLES])
        checks.append(CheckOverview(summary, tuple(float(f"{run.latency_s:.2g}") for run in runs), day.availability_ratio, day.states))
    return NodeOverview(node, wall_s, tuple(checks), tuple(key_descriptions.values()), is_current=True)


@cache
def _adapter() -> TypeAdapter[NodeOverview]:
    return TypeAdapter(NodeOverview)


def pack(overview: NodeOverview) -> bytes:
    """Encode the overview as compressed JSON in base64, omitting checks until it fits into MAX_STORED_BYTES."""
    checks = sorted(overview.checks, key=lambda entry: entry.check.status == Status.HEALTHY)
    while True:
        text = _adapter().dump_json(replace(overview, checks=tuple(checks), omitted=len(overview.checks) - len(checks)))
        value = base64.b64encode(zlib.compress(text))
        if not checks or (len(value) <= MAX_STORED_BYTES and len(text) <= MAX_UNPACKED_BYTES):
            return value
        checks = checks[: len(checks) * 3 // 4]


def unpack(node: str, value: bytes, *, is_current: bool) -> NodeOverview:
    """Decode the overview that `node` stored. An unreadable value is treated as absent."""
    try:
        overview = _adapter().validate_json(zlib.decompressobj().decompress(base64.b64decode(value), MAX_UNPACKED_BYTES))
    except (ValueError, zlib.error):
        return NodeOverview(node)
    return replace(overview, node=node, is_current=is_current)
