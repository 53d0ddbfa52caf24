"""Whether etcd survives the loss of a host and has space left, which the leader of each group tests, and how it is set up."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator
from urllib.parse import urlsplit

from agent.coordination.etcd.coordinator import EtcdCoordinator
from agent.decision.severity import Severity
from agent.preconditions import coordinator
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.toolkit.clients.etcd_api import ServerMetrics
from agent.toolkit.errors import CoordinationError
from agent.toolkit.text import size_text

MAX_UNCOMPACTED_REVISIONS = 100_000
"""One group writes this many in six hours, and thirty groups in about ten minutes, by which time the recommended compaction has run."""


def _foreign_server(url: str) -> Observation:
    remedy = "Stop that server, and add it to the cluster again (docs/maintenance.md#its-seat-in-etcd)"
    return failed(url, f"etcd at {url} belongs to another cluster than the other URLs", remedy=remedy)


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="the failure of a host would take etcd down too, and there would be no failover",
    remedy="Run three etcd servers on separate hosts, and list all of them in coordination.etcd.url",
    needs_agent=True,
    runs_while=lambda context: context.is_leader,
    every_s=15.0,
    confirm_s=25.0,  # a server may be restarted
)
async def etcd_tolerance(context: Context) -> AsyncIterator[Observation]:
    """The etcd cluster keeps its quorum, and stays reachable, if any one host is lost."""
    etcd = coordinator.running_coordinator(context, EtcdCoordinator)
    for url in await etcd.foreign_urls():
        yield _foreign_server(url)
    async for observation in coordinator.tolerance_failures(context, etcd, "quorate coordinator run etcdctl member remove "):
        yield observation
    hosts = {urlsplit(url).hostname for url in coordinator.connection_of(context).urls}
    with contextlib.suppress(CoordinationError):  # reported above
        if len(hosts) > 1 and len(await etcd.servers()) == 1:
            sentence = f"{context.node} has URLs of {len(hosts)} etcd hosts, but the one that it uses is a cluster of its own"
            yield failed("separate", sentence, remedy="Make the servers one cluster; Debian's package starts each by itself")


def _is_leader_or_cannot_write(context: Context) -> bool:
    """During an alarm there may be no leader, and the nodes cannot publish their results to one another."""
    loop = None if context.agent is None else context.agent.parts.groups.get(context.group_name)
    return context.is_leader or (loop is not None and bool(loop.context.runtime_state.coordinator_errors))


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="etcd accepts no writes, and there is no failover",
    remedy="See docs/etcd.md#a-full-database",
    needs_agent=True,
    runs_while=_is_leader_or_cannot_write,
    confirm_s=0.0,
)
async def etcd_alarms(context: Context) -> AsyncIterator[Observation]:
    """The etcd cluster has no alarm, such as NOSPACE."""
    try:
        alarms = await coordinator.running_coordinator(context, EtcdCoordinator).alarms()
    except CoordinationError as error:
        yield unknown("", f"{context.node} cannot read etcd's alarms: {error}")
        return
    for alarm in sorted(alarms):
        replacement = "Replace the server that `quorate coordinator run etcdctl alarm list` names, and repeat that with `alarm disarm`"
        remedy = None if alarm == "NOSPACE" else replacement
        yield failed(alarm, f"etcd has raised the alarm {alarm}", remedy=remedy)


@precondition(
    Scope.MEMBER,
    Severity.WARNING,
    consequence="etcd will reach its quota and stop accepting writes",
    remedy="Set auto-compaction-mode to periodic and auto-compaction-retention to 10m on every etcd server (docs/etcd.md#compaction)",
    needs_agent=True,
    runs_while=lambda context: context.is_leader,
    confirm_s=0.0,
)
async def etcd_compaction(context: Context) -> AsyncIterator[Observation]:
    """The etcd cluster [discards old revisions](etcd.md#compaction), and its database is below 80 % of the quota."""
    try:
        metrics = await coordinator.running_coordinator(context, EtcdCoordinator).metrics()
    except CoordinationError as error:
        yield unknown("", f"{context.node} cannot read etcd's metrics: {error}")
        return
    for observation in space_failures(metrics):
        yield observation


def space_failures(metrics: ServerMetrics) -> Iterator[Observation]:
    quota = f"its quota of {size_text(metrics.quota_bytes)}"
    if metrics.is_almost_full:
        sentence = f"etcd's database takes {size_text(metrics.size_bytes)} of {quota}"
        yield failed("", sentence, severity=Severity.CRITICAL, remedy="Compact and defragment it (docs/etcd.md#a-full-database)")
    elif metrics.has_large_history:
        yield failed("", f"etcd keeps {metrics.kept_revisions:,} revisions, which take {size_text(metrics.used_bytes)} of {quota}")
    elif not metrics.was_compacted and metrics.kept_revisions > MAX_UNCOMPACTED_REVISIONS:
        yield failed("", f"etcd has never compacted its {metrics.kept_revisions:,} revisions", severity=Severity.INFO)


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="agents cannot reach that etcd server from then on",
    remedy="Renew its certificate; etcd reads the files again by itself",
    applies=coordinator.https_urls,
    every_s=coordinator.CERTIFICATE_INTERVAL_S,
    confirm_s=0.0,
)
def etcd_certificate(context: Context) -> AsyncIterator[Observation]:
    """No certificate that etcd serves at an `https` URL [expires soon](security.md#certificates)."""
    return coordinator.certificate_expiries(context)


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="its problems are unknown",
    remedy="Correct the cause, or run this on a node if only the nodes can reach it",
    in_doctor=Severity.CRITICAL,
)
async def etcd_responds(context: Context) -> AsyncIterator[Observation]:
    """The etcd cluster can be examined."""
    for observation in await coordinator.unreachable_clusters(context, EtcdCoordinator):
        yield observation


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="no failover is possible while one is down",
    remedy="Run three servers on separate hosts, and promote any learner",
    in_doctor=Severity.CRITICAL,
)
async def etcd_servers(context: Context) -> AsyncIterator[Observation]:
    """The etcd cluster has at least three servers."""
    answers = await coordinator.ask(context, EtcdCoordinator, EtcdCoordinator.foreign_urls)
    foreign = [_foreign_server(url) for _, urls in answers if not isinstance(urls, CoordinationError) for url in urls]
    for observation in foreign or await coordinator.small_clusters(context, EtcdCoordinator):
        yield observation


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="anyone who can reach it can cause a failover",
    remedy="Require client certificates (docs/maintenance.md#close-an-open-coordinator), or enable authentication",
)
async def etcd_authentication(context: Context) -> AsyncIterator[Observation]:
    """The etcd cluster requires a password or a client certificate."""
    for observation in await coordinator.open_clusters(context, EtcdCoordinator, "password or client certificate"):
        yield observation


@precondition(
    Scope.NODE,
    Severity.INFO,
    consequence="the node cannot take part in its groups",
    remedy="Use a user whose role may read and write the prefix (docs/etcd.md#users-and-tls)",
    only_in_check=True,
    in_check=Severity.CRITICAL,
)
async def etcd_permissions(context: Context) -> AsyncIterator[Observation]:
    """The node's user may read and write the keys of its groups."""
    for observation in await coordinator.missing_permissions(context, EtcdCoordinator):
        yield observation
