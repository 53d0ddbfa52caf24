"""The table of all metrics. Most are read from the status document at scrape time; the rest count events.

Every label value is a name from the configuration or an enum value, never free text from a user or a server.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from itertools import permutations

from agent.decision.blocker import Blocker
from agent.decision.group import FenceLayer
from agent.decision.situation import SentinelSituation, Situation
from agent.decision.view import CircuitState, EndpointView, RefusalCause
from agent.policies.gates import GateState
from agent.reporting import job_metrics
from checks.base import Status
lazy from agent.reporting.backup_status import BackupStatus, RepositoryStatus
lazy from agent.reporting.status import CheckStatus, CloudspaceStatus, GroupStatus, MemberStatus, StatusDocument, VipStatus

Reading = tuple[tuple[str, ...], float]
_CHECK_LABELS = ("check", "kind", "level")
_GROUP_LABELS = ("group",)
_JOB_LABELS = ("subject", "kind")
_DRILL_LABELS = ("group", "drill")


def _by_group(value: Callable[[GroupStatus, StatusDocument], float | None], document: StatusDocument) -> Iterator[Reading]:
    for group in document.groups:
        number = value(group, document)
        if number is not None:
            yield (group.name,), number


def _by_group_item(read: Callable[[GroupStatus], Iterable[tuple[str, float | None]]], document: StatusDocument) -> Iterator[Reading]:
    """Yield the labels (group, item name) and the value of each item that `read` returns for each group, skipping unknown values."""
    for group in document.groups:
        yield from (((group.name, name), number) for name, number in read(group) if number is not None)


def _by_check(value: Callable[[CheckStatus], float | None], document: StatusDocument) -> Iterator[Reading]:
    for check in document.checks:
        number = value(check)
        if number is not None:
            yield (check.name, check.kind, check.level), number


def _by_cloudspace(value: Callable[[CloudspaceStatus], float | None], document: StatusDocument) -> Iterator[Reading]:
    return _by_check(lambda check: None if check.cloudspace is None else value(check.cloudspace), document)


def _remediation_runs(document: StatusDocument) -> Iterator[Reading]:
    if document.remediations is not None:
        states = [run.state.partition(" ")[0] for run in document.remediations.open]
        yield from (((state,), states.count(state)) for state in ("open", "asks", "acting"))


def _check_states(document: StatusDocument) -> Iterator[Reading]:
    for check in document.checks:
        for state in Status:
            yield (check.name, check.kind, check.level, state.value), check.status == state


def _silenced_checks(document: StatusDocument) -> Iterator[Reading]:
    silenced = {silence.check for silence in document.silences}
    return _by_check(lambda check: 1 if check.name in silenced else None, document)


def _preconditions(document: StatusDocument) -> Iterator[Reading]:
    return iter(Counter((result.group, result.name, result.severity, result.state) for result in document.preconditions).items())


def _findings(document: StatusDocument) -> Iterator[Reading]:
    labels = ((group.name, finding.name, finding.severity, finding.state) for group in document.groups for finding in group.findings)
    return iter(Counter(labels).items())


def _situations(group: GroupStatus) -> Iterator[tuple[str, float]]:
    for situation in SentinelSituation if group.sentinels else Situation:
        yield situation.value, group.situation == situation


def _votes(group: GroupStatus) -> Iterator[tuple[str, float]]:
    yield "down", sum(vote.counts for vote in group.votes)
    yield "up", sum(not vote.down for vote in group.votes)


def _local_members(document: StatusDocument) -> Iterator[tuple[str, MemberStatus]]:
    """Yield this node's member status in each group that it belongs to."""
    yield from ((group.name, member) for group in document.groups for member in group.members if member.name == document.node)


def _vips(value: Callable[[VipStatus], float], document: StatusDocument) -> Iterator[Reading]:
    """Yield a reading for each VIP, as it is on this node."""
    yield from (((group, vip.name), value(vip)) for group, member in _local_members(document) for vip in member.routes)


def _endpoints(document: StatusDocument) -> Iterator[tuple[str, EndpointView]]:
    """Yield the group name and the status of each DNS record and proxy that this node directs to its own server."""
    yield from (
        (group, endpoint) for group, member in _local_members(document) for endpoint in member.signposts if endpoint.epoch is not None
    )


def _circuits(document: StatusDocument) -> Iterator[Reading]:
    for _, endpoint in _endpoints(document):
        for state in CircuitState:
            yield (endpoint.name, state.value), endpoint.circuit is state


def _lost_sites(document: StatusDocument) -> Iterator[Reading]:
    for group in document.groups:
        pairs = permutations((site for site in group.sites if site.coordinator_up is not None), 2)
        yield from (((group.name, site.name, other.name), site.lost_s is not None) for site, other in pairs)


def _effective_nodes(document: StatusDocument) -> Iterator[Reading]:
    if document.ha is not None and document.ha.effective_nodes_per_cloudspace is not None:
        yield (), document.ha.effective_nodes_per_cloudspace


def _is_leader(group: GroupStatus, document: StatusDocument) -> float:
    return group.leader == document.node and bool(group.lease_remaining_s)


def _sync_wait_s(group: GroupStatus, document: StatusDocument) -> float | None:
    if group.sync_wait is not None:
        return group.sync_wait.silent_s
    return 0.0 if _is_leader(group, document) else None


class MetricType(StrEnum):
    """The type of a metric."""

    GAUGE = "gauge"
    COUNTER = "counter"
    HISTOGRAM = "histogram"


@dataclass(frozen=True, slots=True)
class StatusGauge:
    """A gauge that is read from the status document at scrape time."""

    name: str
    help_text: str
    labels: tuple[str, ...]
    read: Callable[[StatusDocument], Iterable[Reading]]


@dataclass(frozen=True, slots=True)
class RecordedMetric:
    """A counter, histogram or gauge that changes when something happens. `bounds`: the buckets of a histogram, in seconds."""

    name: str
    help_text: str
    labels: tuple[str, ...]
    metric_type: MetricType
    bounds: tuple[float, ...] = ()


def _group_gauge(name: str, help_text: str, value: Callable[[GroupStatus, StatusDocument], float | None]) -> StatusGauge:
    return StatusGauge(name, help_text, ("group",), partial(_by_group, value))


def _backup_gauge(name: str, help_text: str, value: Callable[[BackupStatus], float | None]) -> StatusGauge:
    return StatusGauge(
        name, help_text, _GROUP_LABELS, lambda d: [((entry.group,), n) for entry in d.backups if (n := value(entry)) is not None]
    )


def _repository_gauge(name: str, help_text: str, value: Callable[[RepositoryStatus], float | None]) -> StatusGauge:
    def read(document: StatusDocument) -> Iterator[Reading]:
        for backups in document.backups:
            yield from (((backups.group, str(entry.number)), n) for entry in backups.repositories if (n := value(entry)) is not None)

    return StatusGauge(name, help_text, ("group", "repo"), read)


def _group_item_gauge(
    label: str, name: str, help_text: str, read: Callable[[GroupStatus], Iterable[tuple[str, float | None]]]
) -> StatusGauge:
    """Return a gauge with one series for each item of a group, such as each member. `label` is the label that names the item."""
    return StatusGauge(name, help_text, ("group", label), partial(_by_group_item, read))


_SHORT_BUCKETS_S = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
_LONG_BUCKETS_S = (0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 3600.0)

TABLE: tuple[StatusGauge | RecordedMetric, ...] = (
    StatusGauge("quorate_build_info", "Version of this agent; always 1.", ("version",), lambda d: [((d.version,), 1)]),
    # -------- checks
    StatusGauge(
        "quorate_check_status", "1 for the state that the check is in, 0 for the others.", (*_CHECK_LABELS, "state"), _check_states
    ),
    StatusGauge(
        "quorate_check_info",
        "The configured severity of the check; always 1.",
        (*_CHECK_LABELS, "severity"),
        lambda d: (((c.name, c.kind, c.level, c.severity), 1) for c in d.checks),
    ),
    StatusGauge(
        "quorate_check_cause",
        "1 for each cause for which the check is not healthy. Absent otherwise.",
        (*_CHECK_LABELS, "cause"),
        lambda d: (((c.name, c.kind, c.level, cause), 1) for c in d.checks for cause in c.causes),
    ),
    StatusGauge("quorate_check_silenced", "1 while the check is silenced. Absent otherwise.", _CHECK_LABELS, _silenced_checks),
    StatusGauge(
        "quorate_check_last_run_timestamp_seconds",
        "Unix time at which the last run of the check ended.",
        _CHECK_LABELS,
        partial(_by_check, lambda check: check.last_run_wall_s),
    ),
    StatusGauge(
        "quorate_check_interval_seconds",
        "Configured interval between runs of the check.",
        _CHECK_LABELS,
        partial(_by_check, lambda check: check.every_s),
    ),
    RecordedMetric(
        "quorate_check_last_success_timestamp_seconds", "Unix time of the last healthy run of the check.", _CHECK_LABELS, MetricType.GAUGE
    ),
    RecordedMetric("quorate_check_runs_total", "Number of runs of the check.", _CHECK_LABELS, MetricType.COUNTER),
    RecordedMetric(
        "quorate_check_failures_total",
        "Number of runs of the check with the result unhealthy or unknown.",
        _CHECK_LABELS,
        MetricType.COUNTER,
    ),
    RecordedMetric(
        "quorate_check_duration_seconds", "Duration of a run of the check.", _CHECK_LABELS, MetricType.HISTOGRAM, _SHORT_BUCKETS_S
    ),
    # -------- groups
    _group_gauge(
        "quorate_group_writable",
        "1 if a member accepts writes, as observed by this node from the services themselves. Absent if unknown, or the group is new.",
        lambda g, _: None if g.writes is None or g.writes.is_awaited else g.writes.taken,
    ),
    _group_item_gauge(
        "cause",
        "quorate_group_writes_refused",
        "1 for the cause for which the running primary rejects or blocks writes, 0 for the others.",
        lambda g: ((cause.value, g.writes is not None and g.writes.cause == cause) for cause in RefusalCause),
    ),
    _group_gauge(
        "quorate_group_paused", "1 if the group is paused (maintenance mode), so that automatic failover is off.", lambda g, _: g.paused
    ),
    _group_gauge("quorate_group_leader_changed_timestamp_seconds", "Unix time of the last leader change.", lambda g, _: g.changed_wall_s),
    _group_gauge("quorate_group_is_leader", "1 if this node holds a valid lease for the group.", _is_leader),
    _group_gauge("quorate_group_epoch", "The epoch of the group's lease.", lambda g, _: g.epoch),
    _group_item_gauge(
        "situation", "quorate_group_situation", "1 for the current state of this node in the group, 0 for the others.", _situations
    ),
    _group_gauge(
        "quorate_lease_remaining_seconds",
        "Time until this node's lease expires. Only on the leader.",
        lambda g, _: g.lease_remaining_s,
    ),
    RecordedMetric(
        "quorate_lease_renewal_seconds",
        "Time from sending a lease renewal until it is committed.",
        _GROUP_LABELS,
        MetricType.HISTOGRAM,
        _SHORT_BUCKETS_S,
    ),
    _group_item_gauge("vote", "quorate_observer_votes", "Number of votes on the primary's health: valid down votes, and up votes.", _votes),
    _group_gauge(
        "quorate_failover_possible",
        "1 if a failover is currently possible, as seen by this node.",
        lambda g, _: g.failover_possible,
    ),
    _group_item_gauge(
        "reason",
        "quorate_failover_blocked",
        "1 for each reason that blocks or delays a failover, or excludes this node from it; 0 for the others.",
        lambda g: ((blocker.value, blocker.value in g.blockers) for blocker in Blocker),
    ),
    StatusGauge(
        "quorate_preconditions",
        "Number of subjects of a precondition that are in this state on this node. The group is empty for one of the whole node.",
        ("group", "precondition", "severity", "state"),
        _preconditions,
    ),
    StatusGauge(
        "quorate_group_findings",
        "Number of the group's findings with this name and state, on all reachable nodes.",
        ("group", "finding", "severity", "state"),
        _findings,
    ),
    _group_gauge(
        "quorate_watchdog_armed",
        "1 if this node's watchdog is running and armed for the group.",
        lambda g, _: g.fences.watchdog_alive and g.fences.armed_epoch is not None,
    ),
    _group_gauge(
        "quorate_sync_wait_seconds",
        "Time since a synchronous standby that commits wait for last responded; 0 if there is none. Only on the leader.",
        _sync_wait_s,
    ),
    _group_gauge(
        "quorate_failsafe_active",
        "1 if this node keeps its lease in failsafe mode because renewals in the coordinator do not commit.",
        lambda g, _: g.failsafe.active,
    ),
    _group_gauge(
        "quorate_failsafe_promises",
        "Number of failsafe acknowledgements that extend this node's lease. Only in failsafe mode.",
        lambda g, _: g.failsafe.promises if g.failsafe.active else None,
    ),
    _group_item_gauge(
        "layer",
        "quorate_fence_stands",
        "1 if this fencing layer is in place for the group's service on this node.",
        lambda g: ((layer.value, layer in g.fences.standing) for layer in FenceLayer),
    ),
    StatusGauge(
        "quorate_route_present",
        "1 if the VIP is assigned to this node.",
        (*_GROUP_LABELS, "route"),
        partial(_vips, lambda vip: bool(vip.present)),
    ),
    StatusGauge(
        "quorate_route_conflict",
        "1 if another host answers for a VIP that this node has or is about to assign.",
        (*_GROUP_LABELS, "route"),
        partial(_vips, lambda vip: bool(vip.rival)),
    ),
    _group_item_gauge(
        "sentinel",
        "quorate_sentinel_agrees",
        "1 if this Sentinel is reachable and reports the same master as the majority.",
        lambda g: ((sentinel.name, sentinel.agrees) for sentinel in g.sentinels),
    ),
    StatusGauge(
        "quorate_signpost_points_here",
        "1 if the DNS record or proxy points entirely to this node. Only on the leader.",
        (*_GROUP_LABELS, "signpost"),
        lambda d: [((group, endpoint.name), bool(endpoint.here)) for group, endpoint in _endpoints(d)],
    ),
    StatusGauge(
        "quorate_circuit_state",
        "1 for the state of the circuit breaker for a DNS provider or proxy, 0 for the others. While open, requests are suspended.",
        ("target", "state"),
        _circuits,
    ),
    _group_item_gauge(
        "member",
        "quorate_group_member_healthy",
        "1 if the member or witness is healthy, as seen by this node.",
        lambda g: ((member.name, member.healthy) for member in g.members),
    ),
    _group_item_gauge(
        "member",
        "quorate_group_member_diverged",
        "1 if the member is kept read-only because it may have writes that the primary lacks.",
        lambda g: ((member.name, member.diverged is not None) for member in g.members),
    ),
    _group_item_gauge(
        "member",
        "quorate_archive_gap",
        "1 if the primary found a gap in the WAL archive that only a new base backup closes.",
        lambda g: ((member.name, member.has_archive_gap) for member in g.members if member.name == g.leader),
    ),
    _group_item_gauge(
        "member",
        "quorate_replication_lag_seconds",
        "Replication lag of the standby: time since the primary was at the standby's current position.",
        lambda g: ((member.name, member.lag_s) for member in g.members),
    ),
    _group_item_gauge(
        "member",
        "quorate_replication_lag_bytes",
        "Replication lag of the standby behind the position that the primary last published.",
        lambda g: ((m.name, m.lag_bytes if m.role == "standby" else None) for m in g.members),
    ),
    _group_gauge(
        "quorate_group_max_lag_bytes", "The group's max_lag: a standby that lags more is not promoted.", lambda g, _: g.max_lag_bytes
    ),
    _group_item_gauge(
        "member",
        "quorate_replay_lag_bytes",
        "Bytes of WAL that the standby has received but not yet replayed.",
        lambda g: ((member.name, member.replay_lag_bytes) for member in g.members),
    ),
    _group_item_gauge(
        "site",
        "quorate_site_active",
        "1 for the site that has the group's leader or, if each site has its own coordinator, its lease; 0 for the others.",
        lambda g: ((site.name, site.is_active) for site in g.sites),
    ),
    _group_item_gauge(
        "site",
        "quorate_site_reachable",
        "1 if this node receives the heartbeat of at least one of the group's nodes in the site.",
        lambda g: ((site.name, site.is_reachable) for site in g.sites),
    ),
    _group_item_gauge(
        "site",
        "quorate_site_coordination_up",
        "1 if this node reaches the site's own coordinator. Only if each site has one.",
        lambda g: ((site.name, site.coordinator_up) for site in g.sites),
    ),
    _group_item_gauge(
        "site",
        "quorate_site_lag_seconds",
        "Age of the newest data that the site is known to have. It grows while no member there streams. Absent without a primary.",
        lambda g: ((site.name, site.lag_s) for site in g.sites),
    ),
    _group_item_gauge(
        "site",
        "quorate_site_lag_bytes",
        "Replication lag of the site's best member. Absent while no member there streams.",
        lambda g: ((site.name, site.lag_bytes) for site in g.sites),
    ),
    StatusGauge(
        "quorate_site_lost",
        "1 if the site is the active one of two, and is silent as seen from the other one, which is `survivor`.",
        (*_GROUP_LABELS, "site", "survivor"),
        _lost_sites,
    ),
    RecordedMetric(
        "quorate_failovers_total",
        "Number of leader changes in which this node was the new leader.",
        (*_GROUP_LABELS, "reason", "outcome"),
        MetricType.COUNTER,
    ),
    RecordedMetric(
        "quorate_failover_duration_seconds",
        "Duration of the write outage during a leader change.",
        _GROUP_LABELS,
        MetricType.HISTOGRAM,
        _LONG_BUCKETS_S,
    ),
    RecordedMetric(
        "quorate_fences_total", "Number of times that the local service was fenced.", (*_GROUP_LABELS, "layer"), MetricType.COUNTER
    ),
    # -------- backups
    StatusGauge(
        "quorate_backup_status",
        "1 for the current status of the group's backup check, and 0 for the others.",
        ("group", "state"),
        lambda d: [((entry.group, state.value), entry.status == state) for entry in d.backups for state in Status],
    ),
    _repository_gauge(
        "quorate_backup_last_timestamp_seconds",
        "Unix time at which the newest usable backup ended. Absent if there is none.",
        lambda r: None if r.newest is None else r.newest.ended_wall_s,
    ),
    _repository_gauge(
        "quorate_backup_size_bytes",
        "Size of the data that a restore of the newest usable backup produces.",
        lambda r: None if r.newest is None else r.newest.size_bytes,
    ),
    _repository_gauge(
        "quorate_backup_overdue", "1 if the newest usable backup is older than two scheduled periods.", lambda r: r.is_overdue
    ),
    _repository_gauge("quorate_backup_archive_holes", "Number of holes in the WAL archive, up to 10.", lambda r: len(r.holes)),
    _repository_gauge(
        "quorate_backup_archive_broken",
        "1 if a hole follows the newest backup, or the repository belongs to another cluster.",
        lambda r: r.is_broken,
    ),
    _backup_gauge("quorate_backup_archive_lag_seconds", "How long the oldest unarchived WAL file has waited.", lambda b: b.archive_lag_s),
    _backup_gauge("quorate_backup_rpo_objective_seconds", "The group's objectives.restore.rpo.", lambda b: b.rpo_objective_s),
    # -------- cloudspaces and gates
    StatusGauge(
        "quorate_cloudspace_available_nodes",
        "Number of available nodes in the Kubernetes cluster. Absent if unknown.",
        _CHECK_LABELS,
        partial(_by_cloudspace, lambda cloudspace: cloudspace.available_nodes),
    ),
    StatusGauge(
        "quorate_cloudspace_nodes_below_min",
        "Number of ready nodes by which the node pools fall short of min_nodes, in total. Absent if unknown.",
        _CHECK_LABELS,
        partial(_by_cloudspace, lambda cloudspace: cloudspace.nodes_below_min),
    ),
    StatusGauge(
        "quorate_cloudspace_access_ends_timestamp_seconds",
        "Unix time at which the credentials for the Kubernetes cluster expire. Absent if they do not.",
        _CHECK_LABELS,
        partial(_by_cloudspace, lambda cloudspace: cloudspace.access_ends_wall_s),
    ),
    StatusGauge(
        "quorate_gate_open",
        "1 if the gate is open, 0 if it is closed. Absent if unknown.",
        ("gate",),
        lambda d: [((gate.name,), gate.is_open) for gate in d.gates if gate.state != GateState.UNKNOWN],
    ),
    StatusGauge(
        "quorate_effective_nodes_per_cloudspace",
        "Number of available nodes in the smaller Kubernetes cluster of the ha pair. Absent if unknown.",
        (),
        _effective_nodes,
    ),
    # -------- traffic splits
    StatusGauge(
        "quorate_traffic_weight",
        "Percentage of the traffic that a side should get.",
        ("traffic", "side"),
        lambda d: [((split.name, side), weight) for split in d.traffic for side, weight in split.weights.items()],
    ),
    StatusGauge(
        "quorate_traffic_proxy_weight",
        "Percentage that a side gets from the proxy on one node, as last read back.",
        ("traffic", "proxy", "side"),
        lambda d: [
            ((s.name, proxy.node, side), weight) for s in d.traffic for proxy in s.proxies for side, weight in proxy.weights.items()
        ],
    ),
    StatusGauge(
        "quorate_traffic_differs",
        "1 if the proxy on one node does not have the wanted weights, or cannot be read.",
        ("traffic", "proxy"),
        lambda d: [((split.name, proxy.node), bool(proxy.problem)) for split in d.traffic for proxy in split.proxies],
    ),
    StatusGauge(
        "quorate_traffic_outage",
        "1 if a proxy cannot serve the split's clients, or sends them to an unhealthy side.",
        ("traffic",),
        lambda d: [((split.name,), bool(split.outage)) for split in d.traffic],
    ),
    # -------- jobs and drills
    StatusGauge(
        "quorate_job_running",
        "1 while a job of this kind is open. The subject is a group or a traffic split.",
        _JOB_LABELS,
        job_metrics.running,
    ),
    StatusGauge(
        "quorate_job_last_success_timestamp_seconds",
        "Unix time at which a job of this kind last succeeded.",
        _JOB_LABELS,
        partial(job_metrics.by_kind, lambda kind: kind.last_success_wall_s),
    ),
    StatusGauge(
        "quorate_job_last_failed",
        "1 if a job of this kind has failed since the last one succeeded.",
        _JOB_LABELS,
        partial(job_metrics.by_kind, lambda kind: kind.has_failed),
    ),
    StatusGauge(
        "quorate_job_last_duration_seconds",
        "Duration of the last job of this kind.",
        _JOB_LABELS,
        partial(job_metrics.by_kind, job_metrics.last_duration_s),
    ),
    StatusGauge(
        "quorate_job_overdue",
        "1 if two scheduled times in a row have passed without success.",
        _JOB_LABELS,
        partial(job_metrics.by_kind, lambda kind: kind.is_overdue),
    ),
    StatusGauge(
        "quorate_drill_rto_seconds",
        "Recovery time that the last drill measured.",
        _DRILL_LABELS,
        partial(job_metrics.drill_result, "rto_s"),
    ),
    StatusGauge(
        "quorate_drill_rpo_seconds",
        "Recovery point that the last drill measured.",
        _DRILL_LABELS,
        partial(job_metrics.drill_result, "rpo_s"),
    ),
    StatusGauge(
        "quorate_drill_objective_seconds",
        "The objective (rto or rpo) of the last drill.",
        (*_DRILL_LABELS, "objective"),
        job_metrics.drill_objectives,
    ),
    # -------- remediations
    StatusGauge(
        "quorate_remediation_runs",
        "Number of unfinished remediation runs. The state asks means that a run is waiting for approval.",
        ("state",),
        _remediation_runs,
    ),
    StatusGauge(
        "quorate_remediations_paused",
        "1 if an operator has paused all remediations.",
        (),
        lambda d: [] if d.remediations is None else [((), bool(d.remediations.paused))],
    ),
    # -------- the agent itself
    RecordedMetric(
        "quorate_config_last_reload_successful", "1 if the last configuration reload succeeded, 0 if it failed.", (), MetricType.GAUGE
    ),
    RecordedMetric(
        "quorate_config_last_reload_success_timestamp_seconds",
        "Unix time of the last successful configuration reload.",
        (),
        MetricType.GAUGE,
    ),
    RecordedMetric(
        "quorate_notifications_sent_total",
        "Number of notifications that this node delivered to the channel.",
        ("channel",),
        MetricType.COUNTER,
    ),
    RecordedMetric(
        "quorate_notifications_failed_total",
        "Number of failed attempts to deliver a notification to the channel.",
        ("channel",),
        MetricType.COUNTER,
    ),
    RecordedMetric("quorate_notifications_waiting", "Number of notifications queued for the channel.", ("channel",), MetricType.GAUGE),
    RecordedMetric(
        "quorate_action_duration_seconds",
        "Duration of the agent's actions, such as promotion or fencing.",
        ("action", "outcome"),
        MetricType.HISTOGRAM,
        _LONG_BUCKETS_S,
    ),
    RecordedMetric(
        "quorate_coordination_request_duration_seconds",
        "Duration of requests to the coordinator.",
        ("request", "outcome"),
        MetricType.HISTOGRAM,
        _SHORT_BUCKETS_S,
    ),
    StatusGauge("quorate_coordination_up", "1 if this node can reach the coordinator.", (), lambda d: [((), d.coordination.up)]),
)
