"""Derive the status and message of a cloudspace check from its measurements. Pure.

The cluster takes precedence. The provider's state may explain why there is no cluster, and an unrecognised state is never treated as ready.
A source that could not be queried is unknown, not down.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime

from checks.base import Level, Result, Status
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Leaving, Phase, ProviderFacts, ProviderPool, Waiting
from checks.cloudspace.provider import ProviderState
from checks.findings import Cause, Finding, alert_only, conclude, degraded, healthy, joined, unhealthy, unknown, worst_first
from checks.network import Failure

PROVIDER_GRACE_S = 120.0
"""How long a provider may be unreachable, or report an error after a cloudspace's creation, before that counts."""
NOTICE_VALID_S = 600.0
"""How long after its announced time a reclaim notice still counts."""
ERRORS_UNTIL_UNHEALTHY = 3
"""How many consecutive responses must report an error before the cloudspace counts as unhealthy."""
MAX_LISTED = 3


@dataclass(frozen=True, slots=True)
class Reading:
    """The measurements of one run, and the state carried over from earlier runs of the same check."""

    facts: CloudspaceFacts
    level: Level = Level.READINESS
    api_failure: Failure | None = None
    service_failure: Failure | None = None
    provider_state: ProviderState = field(default_factory=ProviderState)
    was_complete: bool = False
    """Whether an earlier run saw all nodes ready."""
    build_s: float = 1800.0
    """How long provisioning a new cloudspace or server may take."""
    warn_before_expiry_s: float = 43200.0

    @property
    def phase(self) -> Phase:
        """The phase that the provider reports for the cluster.

        It is SILENT if there is no data from the provider, or the provider has been unreachable for too long.
        """
        provider = self.facts.provider
        return Phase.SILENT if provider is None or self.provider_state.unreachable_s > PROVIDER_GRACE_S else provider.state

    def age_s(self, created_wall_s: float | None) -> float | None:
        """Return the age of an object by the provider's clock, or else by the cluster's."""
        provider = self.facts.provider
        cluster = self.facts.cluster
        now_wall_s = provider.now_wall_s if provider is not None else None
        now_wall_s = cluster.now_wall_s if now_wall_s is None and cluster is not None else now_wall_s
        return None if now_wall_s is None or created_wall_s is None else max(0.0, now_wall_s - created_wall_s)


def evaluate(reading: Reading) -> Result:
    """Return the check result for the data that one run has collected.

    If the provider reports that the cluster is unavailable, or the cluster's API cannot be queried, only that is reported. Otherwise the
    result lists the problems, the worst first.
    """
    name = reading.facts.name
    if (decisive := _decisive_provider_finding(reading) or _api_failure_finding(reading)) is not None:
        service = reading.service_failure
        if decisive.status is Status.UNKNOWN and service is not None and service.status is Status.UNHEALTHY:
            findings = [alert_only(Cause.BACKEND_DOWN, service.sentence), decisive]
            return conclude(findings, joined(findings), reading.facts)
        return decisive.result(reading.facts)
    if reading.level is Level.LIVENESS:
        for finding in _service_findings(reading):
            return degraded(Cause.BACKEND_DOWN, finding.sentence).result(reading.facts)
        return healthy(f"{name}'s cluster API is responding").result(reading.facts)
    if findings := [*_lost_bid_findings(reading), *worst_first(_findings(reading))]:
        return conclude(findings, joined(findings[:MAX_LISTED]), reading.facts)
    provider = reading.facts.provider
    kind = "on-demand " if provider is not None and provider.pools and all(pool.is_on_demand for pool in provider.pools) else ""
    minimum_note = ", which meets the minimum" if reading.facts.ready < reading.facts.wanted else ""
    return healthy(f"{name} is ready: {reading.facts.ready} of {reading.facts.wanted} {kind}nodes{minimum_note}").result(reading.facts)


# ------------------------------------------------------------ decisive findings


def _decisive_provider_finding(reading: Reading) -> Finding | None:
    """Return a finding if the provider's status explains why the cluster is unavailable or soon will be, and otherwise None."""
    facts = reading.facts
    provider = reading.facts.provider
    phase = reading.phase
    if provider is None:
        return None
    if phase is Phase.SUSPENDED:
        return unhealthy(Cause.PROVIDER_PROBLEM, f"{facts.name} was stopped because the subscription is suspended; check billing")
    if phase is Phase.DELETING:
        return unhealthy(Cause.PROVIDER_PROBLEM, f"{facts.name} is being deleted")
    if phase is Phase.BUILDING and not provider.was_ready:
        return _provisioning_finding(reading, provider)
    if facts.ready:
        return None
    has_lost_all = bool(provider.pools) and len(_lost_pools(reading)) == len(provider.pools) and reading.api_failure is None
    if phase is Phase.WITHOUT_SERVERS or has_lost_all:
        return _lost_auction_finding(facts.name, provider)
    return _provider_error_finding(reading, provider) if phase is Phase.FAILED else None


def _provisioning_finding(reading: Reading, provider: ProviderFacts) -> Finding:
    name = reading.facts.name
    age_s = reading.age_s(provider.created_wall_s) or 0.0
    if age_s <= reading.build_s:
        limit = format_duration(reading.build_s)
        return unhealthy(Cause.STARTING_UP, f"{name} is still being provisioned after {format_duration(age_s)} (building_takes: {limit})")
    won = " although its bid was won" if any(pool.won for pool in provider.pools) else ""
    return unhealthy(
        Cause.PROVIDER_PROBLEM,
        (
            f"{name} is probably stuck: it has been provisioning for {format_duration(age_s)}{won} (building_takes: "
            f"{format_duration(reading.build_s)})"
        ),
    )


def _lost_auction_finding(name: str, provider: ProviderFacts) -> Finding:
    bid = next((pool.bid_usd_per_hour for pool in provider.pools if pool.bid_usd_per_hour), "")
    return unhealthy(Cause.NO_READY_NODES, f"{name} has no servers: it lost the auction{f' with a bid of ${bid} an hour' if bid else ''}")


def _provider_error_finding(reading: Reading, provider: ProviderFacts) -> Finding:
    name = reading.facts.name
    provider_state = reading.provider_state
    age_s = reading.age_s(provider.created_wall_s)
    if age_s is not None and age_s < PROVIDER_GRACE_S:
        return unknown(Cause.PROVIDER_PROBLEM, f"{name} reports an error right after creation; this often clears by itself")
    if provider_state.errors < ERRORS_UNTIL_UNHEALTHY:
        return unknown(
            Cause.PROVIDER_PROBLEM, f"{name} reports an error{_reason_suffix(provider)}; it will count as unhealthy if the error persists"
        )
    failing_s = provider_state.failing_s if provider.was_ready or age_s is None else age_s
    return unhealthy(
        Cause.PROVIDER_PROBLEM, f"{name} has had no working cluster for {format_duration(failing_s)}{_reason_suffix(provider)}"
    )


def _reason_suffix(provider: ProviderFacts) -> str:
    return f" (the provider reports {provider.reason})" if provider.reason else ""


def _api_failure_finding(reading: Reading) -> Finding | None:
    """Return the finding for a cluster API that could not be queried, or None if it could."""
    failure = reading.api_failure
    facts = reading.facts
    if failure is None:
        return None
    if failure.status is Status.UNKNOWN:
        return failure.finding
    service_failure = reading.service_failure
    if not failure.is_conclusive and not facts.service_answers:
        return failure.finding
    if service_failure is not None and not service_failure.is_conclusive:
        return alert_only(Cause.CLUSTER_API_DOWN, f"{failure.sentence}; the service could not be probed either: {service_failure.sentence}")
    if facts.service_answers:
        problem = f"{facts.name}'s cluster API is not responding" if failure.is_conclusive else failure.sentence
        return degraded(Cause.CLUSTER_API_DOWN, f"{problem}, but the service is still available")
    if facts.service_answers is None:
        return failure.finding
    provider_failure = reading.provider_state.failure
    if provider_failure is not None and provider_failure.is_conclusive:
        message = f"the provider itself may be down: {facts.name}, its service and the provider's API are unreachable"
        return unhealthy(Cause.PROVIDER_PROBLEM, f"{message}, so moving to another region of this provider may not help")
    return unhealthy(Cause.CLUSTER_API_DOWN, f"{facts.name} is down: neither its cluster API nor the service responds")


# ------------------------------------------------------------ other findings


def _findings(reading: Reading) -> Iterator[Finding]:
    cluster = reading.facts.cluster
    assert cluster is not None, "it was asked, and did not fail"
    if cluster.controller_silent_s is not None:  # the running pods still serve, so this moves no traffic
        problem = f"{reading.facts.name}'s controller manager has not renewed its Lease for {format_duration(cluster.controller_silent_s)}"
        yield degraded(Cause.CONTROLLER_MANAGER_DOWN, f"{problem}, so Deployments get no new pods and dead nodes stay Ready")
    yield from _node_findings(reading, cluster)
    yield from _pod_findings(reading.facts, cluster)
    yield from _service_findings(reading)
    yield from _provider_findings(reading)
    if reading.level is Level.DEEP:
        yield from _deep_findings(reading, cluster)


def _node_findings(reading: Reading, cluster: Cluster) -> Iterator[Finding]:
    facts = reading.facts
    is_blocked = not facts.available_nodes and any(node.is_ready for node in cluster.nodes)
    if not is_blocked and facts.pools and all(pool.status is Status.HEALTHY for pool in facts.pools):
        return
    if not facts.available_nodes and (blocked := _describe_blocked(cluster)):
        yield unhealthy(Cause.PODS_NOT_SCHEDULED, f"{facts.name} has ready nodes but cannot start new pods: {blocked}")
    elif not facts.pools:
        yield unhealthy(
            Cause.NO_READY_NODES, f"{facts.name} has no nodes{f' yet ({cluster.joining} still joining)' if cluster.joining else ''}"
        )
    elif facts.ready:
        yield degraded(Cause.TOO_FEW_NODES, _describe_too_few_nodes(reading, cluster))
    else:
        yield _no_ready_nodes_finding(reading, cluster)


def _describe_too_few_nodes(reading: Reading, cluster: Cluster) -> str:
    facts = reading.facts
    has_lost_bid = bool(_lost_pools(reading))
    if not has_lost_bid and (mismatch := _describe_pool_mismatch(reading, cluster)):
        return mismatch
    short_pools = [pool for pool in facts.pools if pool.status is not Status.HEALTHY]
    pool_counts = (
        f" ({', '.join(f'{pool.name}: {pool.ready} of {pool.wanted}' for pool in short_pools[:MAX_LISTED])})"
        if len(facts.pools) > 1
        else ""
    )
    summary = f"{facts.name} has {facts.ready} of {facts.wanted} nodes ready{pool_counts}"
    if reason := _describe_not_ready(cluster) or _describe_blocked(cluster):
        return f"{summary}; {reason}"
    if has_lost_bid:
        return summary
    bids = [pool for pool in _pools(reading) if pool.bid_status is not None and pool.won is not None]
    if reading.was_complete:
        return f"{summary}; a replacement usually takes 10 to {format_duration(reading.build_s)}" if bids else summary
    won = sum(pool.won or 0 for pool in bids)
    wanted = sum(pool.wanted or 0 for pool in bids)
    return f"{facts.name} won {won} of the {wanted} servers it bids for" if won < wanted else summary


def _describe_pool_mismatch(reading: Reading, cluster: Cluster) -> str:
    """Return a message if an expected pool has no nodes while some nodes belong to unexpected pools, and otherwise "".

    This indicates that a pool name is misspelt, or that the check is connected to the wrong cluster.
    """
    pool_names = {pool.label or pool.name: pool.name for pool in _pools(reading)}
    present = {node.pool for node in cluster.nodes if node.pool}
    missing = [name for label, name in pool_names.items() if label not in present]
    others = sorted(present - pool_names.keys())
    if not missing or not others:
        return ""
    message = f"no node of {reading.facts.name} belongs to the pool {missing[0]}; its nodes belong to {', '.join(others[:MAX_LISTED])}"
    return f"{message}. Check the pool name and that this is the right cluster"


def _no_ready_nodes_finding(reading: Reading, cluster: Cluster) -> Finding:
    facts = reading.facts
    pools = _pools(reading)
    if _lost_pools(reading):
        return unhealthy(Cause.NO_READY_NODES, f"{facts.name} has no ready node")
    if not_ready := _describe_not_ready(cluster):
        return unhealthy(Cause.NO_READY_NODES, f"{facts.name} has no ready node; {not_ready}")
    new_pool_ages_s = [age_s for pool in pools if (age_s := reading.age_s(pool.created_wall_s)) is not None and age_s <= reading.build_s]
    if new_pool_ages_s and any(pool.is_undecided for pool in pools):
        return unknown(
            Cause.STARTING_UP, f"{facts.name}'s new node pool has no auction result yet ({format_duration(max(new_pool_ages_s))})"
        )
    none_joined = f"none of the {facts.wanted} nodes has joined the cluster"
    if new_pool_ages_s:
        limit = format_duration(reading.build_s)
        return unhealthy(
            Cause.STARTING_UP, f"{facts.name} has no nodes yet after {format_duration(max(new_pool_ages_s))} (building_takes: {limit})"
        )
    if any(pool.won for pool in pools) and not reading.was_complete:
        is_bid = any(pool.bid_status is not None for pool in pools)
        return unhealthy(
            Cause.NO_READY_NODES,
            f"the provider reports {facts.name} as Ready and its {'bid is won' if is_bid else 'servers are allocated'}, but {none_joined}",
        )
    return unhealthy(Cause.NO_READY_NODES, f"{facts.name} has no nodes: {none_joined}")


def _pools(reading: Reading) -> tuple[ProviderPool, ...]:
    return () if reading.facts.provider is None else reading.facts.provider.pools


def _lost_pools(reading: Reading) -> list[ProviderPool]:
    """Return the pools that want servers and have lost their auction."""
    return [pool for pool in _pools(reading) if pool.is_lost and pool.wanted != 0]


def _lost_bid_findings(reading: Reading) -> Iterator[Finding]:
    for pool in _lost_pools(reading):
        bid = f" of ${pool.bid_usd_per_hour} an hour" if pool.bid_usd_per_hour else ""
        yield degraded(Cause.BID_LOST, f"pool {pool.name} of {reading.facts.name} has lost its bid{bid}, and gets no server until it wins")


def _describe_blocked(cluster: Cluster) -> str:
    """Describe the nodes that are Ready but accept no pods, or return "" if there are none."""
    blocked = [node for node in (*cluster.nodes, *cluster.starting) if node.is_ready and not node.accepts_pods]
    if not blocked:
        return ""
    reason = "is cordoned" if blocked[0].is_cordoned else f"has the taint {blocked[0].blocking_taint}"
    return f"{blocked[0].name} {reason}{f', and {len(blocked) - 1} more accept no pods' if len(blocked) > 1 else ''}"


def _describe_not_ready(cluster: Cluster) -> str:
    """Describe the node that most recently stopped being ready, or return "" if all are ready."""
    not_ready = sorted((node for node in cluster.nodes if not node.is_ready), key=lambda node: node.since_wall_s or 0.0)
    if not not_ready:
        return ""
    since_wall_s = not_ready[-1].since_wall_s
    since = "" if since_wall_s is None else format_duration(max(0.0, cluster.now_wall_s - since_wall_s))
    if not not_ready[-1].reports:
        state_text = f"stopped reporting {since} ago" if since else "stopped reporting"
    elif not_ready[-1].was_ready:
        state_text = f"has not been ready for {since}"
    else:
        state_text = "has not become ready"
    return f"{not_ready[-1].name} {state_text}{f', and {len(not_ready) - 1} more are not ready' if len(not_ready) > 1 else ''}"


def _pod_findings(facts: CloudspaceFacts, cluster: Cluster) -> Iterator[Finding]:
    """Yield findings for a cluster that looks ready but starts no pods, which is easy to overlook."""
    problem = f"{facts.name} has ready nodes but cannot start new pods"
    if cluster.unseen.count:
        yield unhealthy(Cause.PODS_NOT_SCHEDULED, f"{problem}: {_describe_wait(cluster.unseen)} without being scheduled")


def _describe_wait(pods: Waiting) -> str:
    subject = f"pod {pods.oldest} has waited" if pods.count == 1 else f"pod {pods.oldest} and {pods.count - 1} more have waited up to"
    return f"{subject} {format_duration(pods.longest_s)}"


def _service_findings(reading: Reading) -> Iterator[Finding]:
    failure = reading.service_failure
    if failure is not None:
        message = f"{reading.facts.name}'s cluster API responds, but its service check failed: {failure.sentence}"
        yield failure.finding._replace(cause=Cause.BACKEND_DOWN, sentence=message)


def _provider_findings(reading: Reading) -> Iterator[Finding]:
    facts = reading.facts
    provider_state = reading.provider_state
    provider = reading.facts.provider
    if provider_state.failure is not None and not provider_state.failure.is_conclusive:
        yield provider_state.failure.finding._replace(status=Status.UNKNOWN)  # the cluster does not depend on the provider's API
    elif provider_state.failure is not None and (provider_state.facts is None or provider_state.unreachable_s > PROVIDER_GRACE_S):
        if provider_state.facts is None:
            yield unknown(Cause.PROVIDER_PROBLEM, f"cannot query the provider: {provider_state.failure.sentence}")
        else:
            last_state = f"last known state: {provider_state.facts.state}"
            yield unknown(
                Cause.PROVIDER_PROBLEM,
                f"the provider's API has been failing for {format_duration(provider_state.unreachable_s)}; {last_state}",
            )
    elif provider is not None:
        yield from _provider_state_findings(reading, provider)
    for leaving in _current_reclaim_notices(reading):
        when = "soon" if leaving.at_wall_s is None else f"at about {datetime.fromtimestamp(leaving.at_wall_s, UTC):%H:%M} UTC"
        yield degraded(Cause.NODE_PREEMPTED, f"{facts.name} will lose node {leaving.node} {when} (the provider is reclaiming the server)")
    for node in facts.cluster.nodes if facts.cluster is not None else ():
        if node.leaves:
            yield degraded(Cause.NODE_PREEMPTED, f"{facts.name} will lose node {node.name} soon (the provider is reclaiming the server)")


def _current_reclaim_notices(reading: Reading) -> Iterator[Leaving]:
    """Yield the provider's notices that it will reclaim a server, except those more than NOTICE_VALID_S past their time.

    After that, the cluster's node list shows whether the server is gone.
    """
    provider = reading.facts.provider
    for leaving in provider.leaving if provider is not None else ():
        late_s = reading.age_s(leaving.at_wall_s)
        if late_s is None or late_s <= NOTICE_VALID_S:
            yield leaving


def _provider_state_findings(reading: Reading, provider: ProviderFacts) -> Iterator[Finding]:
    facts = reading.facts
    if reading.phase is Phase.UNFAMILIAR:
        yield unknown(Cause.PROVIDER_PROBLEM, f'{facts.name} reports the unrecognised state "{provider.phase}"')
    if facts.region and provider.region and facts.region != provider.region:
        yield unknown(Cause.CONFIGURATION_ERROR, f"{facts.name} is in region {provider.region}, not {facts.region}; correct `region`")
    if reading.phase is Phase.UPGRADING:
        nodes = f"all {facts.ready}" if facts.ready >= facts.wanted else f"{facts.ready} of {facts.wanted}"
        yield degraded(Cause.PROVIDER_PROBLEM, f"{facts.name} is upgrading Kubernetes; {nodes} nodes are still ready")
    if reading.phase in {Phase.FAILED, Phase.WITHOUT_SERVERS}:
        yield degraded(
            Cause.PROVIDER_PROBLEM,
            (f"{facts.name}'s provider reports {provider.reason or provider.phase}, but {facts.ready} nodes are still ready"),
        )


def _deep_findings(reading: Reading, cluster: Cluster) -> Iterator[Finding]:
    facts = reading.facts
    if cluster.unplaced.count:
        reason = f" ({cluster.unplaced.why})" if cluster.unplaced.why else ""
        yield degraded(Cause.PODS_NOT_SCHEDULED, f"{facts.name} has unschedulable pods: {_describe_wait(cluster.unplaced)}{reason}")
    if (pods := cluster.other_schedulers).count:
        yield degraded(
            Cause.PODS_NOT_SCHEDULED, f"{facts.name} has pods that another scheduler has not placed: {_describe_wait(pods)} ({pods.why})"
        )
    for node in cluster.nodes:
        if node.is_ready and node.pressure:
            yield degraded(Cause.NODE_UNDER_PRESSURE, f"{node.name} reports {' and '.join(node.pressure)}")
    expires_wall_s = facts.access_ends_wall_s
    if expires_wall_s is not None and expires_wall_s - cluster.now_wall_s < reading.warn_before_expiry_s:
        remaining_s = max(0.0, expires_wall_s - cluster.now_wall_s)
        yield degraded(
            Cause.CREDENTIALS_EXPIRE_SOON,
            (
                f"the credentials for cluster {facts.name} expire in {format_duration(remaining_s)} (warn_before_expiry: "
                f"{format_duration(reading.warn_before_expiry_s)}); renew {facts.access}"
            ),
        )


def format_duration(duration_s: float) -> str:
    """Format a duration for a message: in seconds below 2 minutes, minutes below 2.5 hours, hours below 2 days, and otherwise days."""
    for unit_s, unit, below_s in ((1, "s", 120), (60, "min", 9000), (3600, "h", 172800)):
        if duration_s < below_s:
            return f"{duration_s / unit_s:.0f} {unit}"
    return f"{duration_s / 86400:.0f} days"
