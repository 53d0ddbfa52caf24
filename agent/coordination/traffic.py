"""The keys of a traffic split: the wanted weights, the marker of its open rollout, and one report from each node that has a proxy."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from agent.coordination.coordinator import Committed, Coordinator, Snapshot
from agent.coordination.job_marker import TRAFFIC_PREFIX, JobMarker, marker_key
from agent.coordination.values import decode, encode
from agent.decision.transaction import Operation, Verb
from agent.policies.canary import Counts
from agent.policies.traffic import CoordinatorState, TrafficRecord, Weights

TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True)
class ProxyReport:
    """The state of one node's proxy. It is written when it changes, and every second during a rollout."""

    serial: int = 0
    """The serial number of the traffic record that the node is applying."""
    wanted: Weights = field(default_factory=dict)
    actual: Weights = field(default_factory=dict)
    """Empty if unknown."""
    problem: str = ""
    """Why the proxy is not known to serve clients with the wanted weights."""
    missing: Mapping[str, str] = field(default_factory=dict)
    """For each side that cannot be given traffic, the reason."""
    abandoned_job: str = ""
    beat: int = 0
    counts: Mapping[str, Counts] = field(default_factory=dict)
    """By side, since the proxy got this record's weights. Empty if nothing was counted."""
    counts_problem: str = ""
    open_requests: Mapping[str, int] = field(default_factory=dict)
    """By side, if the proxy knows them."""
    down: Mapping[str, str] = field(default_factory=dict)
    """For each side that fails the proxy's own health check, the reason."""
    outage: str = ""
    """Why the proxy itself answers clients with an error."""
    unobserved: tuple[str, ...] | None = None
    """The failures that `counts` does not include. None if nothing was counted."""
    client_connections: int | None = None
    """The open connections on which a client may be waiting, if the proxy knows them instead of `open_requests`."""

    def unavailable(self, side: str) -> str:
        """Return why the proxy has no server for this side, or "" if it has one."""
        return self.missing.get(side) or self.down.get(side, "")


@dataclass(frozen=True, slots=True)
class SplitKeys:
    """All keys of one split at one moment. `index` is that of the record's key, or 0."""

    shared: CoordinatorState
    index: int
    reports: Mapping[str, ProxyReport]


def parse_split_keys(split: str, snapshot: Snapshot) -> SplitKeys:
    entries = snapshot.entries
    proxies_prefix = f"{TRAFFIC_PREFIX}{split}/proxies/"
    decoded = (
        (key.removeprefix(proxies_prefix), decode(ProxyReport, entry.value))
        for key, entry in entries.items()
        if key.startswith(proxies_prefix)
    )
    reports = {node: report for node, report in decoded if report is not None}
    record_entry = entries.get(f"{TRAFFIC_PREFIX}{split}/wanted")
    job_entry = entries.get(marker_key(split, "rollout"))
    marker = None if job_entry is None else decode(JobMarker, job_entry.value)
    shared = CoordinatorState(
        None if record_entry is None else decode(TrafficRecord, record_entry.value),
        "" if marker is None else marker.identity,
        max((report.serial for report in reports.values()), default=0),
    )
    return SplitKeys(shared, 0 if record_entry is None else record_entry.index, reports)


class SplitStore:
    """Every method raises `CoordinationError` if the outcome is unknown."""

    def __init__(self, coordinator: Coordinator, split: str) -> None:
        self._coordinator = coordinator
        self._split = split

    async def read(self) -> SplitKeys:
        return parse_split_keys(self._split, await self._coordinator.read(f"{TRAFFIC_PREFIX}{self._split}/", TIMEOUT_S))

    async def write(self, record: TrafficRecord, index: int) -> bool:
        """Write the traffic split's record if its key still has `index`, and return whether it was written."""
        operation = Operation(Verb.CAS, f"{TRAFFIC_PREFIX}{self._split}/wanted", index=index, value=encode(record))
        return isinstance(await self._coordinator.transact((operation,), TIMEOUT_S), Committed)

    async def report(self, node: str, report: ProxyReport) -> None:
        await self._coordinator.transact(
            (Operation(Verb.SET, f"{TRAFFIC_PREFIX}{self._split}/proxies/{node}", value=encode(report)),), TIMEOUT_S
        )
