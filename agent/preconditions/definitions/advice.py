"""What `quorate doctor` recommends for production, from the configuration and the agents' status."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from agent.decision.findings import Source
from agent.decision.group import Durability, FenceLayer
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition
from agent.reporting.check_verdicts import agent_verdicts, backup_verdict
from agent.reporting.findings import merged
from agent.reporting.remedies import ON_HOST, remedies
from agent.reporting.status import GroupStatus, Level, StatusDocument, Verdict
from agent.reporting.verdict import step_for

MIN_VOTERS = 3
_ENGINES_WITH_DATA = frozenset({"postgres", "redis"})
_in_file = partial(precondition, Scope.FILE, Severity.INFO)
_in_status = partial(precondition, Scope.DOCTOR, Severity.INFO)


@_in_file(
    consequence="the group does not survive the loss of this host",
    remedy="Run the members on separate hosts, with Consul or etcd (docs/install.md)",
    applies=lambda context: context.configuration.coordination.local,
    topic="local_coordinator",
    in_doctor=Severity.CRITICAL,
)
def shared_coordinator(context: Context) -> Iterator[Observation]:
    """A group does not depend on the local coordinator."""
    for name in context.configuration.groups_with_a_lease:
        yield failed(name, "the coordinator is a local file", group=name)


@_in_file(
    consequence="nothing can take over when that fails",
    remedy="Add a member (docs/maintenance.md#add-a-member)",
    topic="no_failover_candidate",
    in_doctor=Severity.CRITICAL,
)
def second_member(context: Context) -> Iterator[Observation]:
    """A group has more than one member."""
    for name, group in context.configuration.groups_with_a_lease.items():
        if len(group.members) == 1:
            yield failed(name, "it has one member", group=name)


@_in_file(
    consequence="one node's view of the primary decides about a failover",
    remedy="Add a third member, or a node under `witnesses`",
    topic="too_few_voters",
)
def third_voter(context: Context) -> Iterator[Observation]:
    """A group has at least three voters."""
    for name, group in context.configuration.groups_with_a_lease.items():
        if len(group.members) > 1 and len(group.members) + len(group.witnesses) < MIN_VOTERS:
            yield failed(name, "it has only two voters", group=name)


@_in_file(
    consequence="a failover can lose commits that clients saw succeed",
    remedy="Set `durability: sync`, and leave two members without `nosync`. Each commit then waits for one round trip to a standby",
    topic="async_durability",
)
def sync_durability(context: Context) -> Iterator[Observation]:
    """A Postgres group has `durability: sync`."""
    for name, group in context.configuration.groups.items():
        if group.engine == "postgres" and group.durability is Durability.ASYNC:
            yield failed(name, "durability is async", group=name)


@_in_file(
    consequence="data that is deleted by mistake is gone from every member",
    remedy="Add `backups` (docs/backups.md). Ignore this if another tool backs it up",
    topic="no_backup",
    in_doctor=Severity.CRITICAL,
)
def backups_configured(context: Context) -> Iterator[Observation]:
    """A group with data has [backups](backups.md)."""
    for name, group in context.configuration.groups.items():
        if group.engine in _ENGINES_WITH_DATA and group.backups is None:
            yield failed(name, "it has no backups", group=name)


@_in_file(
    consequence="nothing tests that applications could connect after a failover",
    remedy="Set `client` to the connection that they use (docs/applications.md)",
    in_doctor=Severity.INFO,
)
def client_configured(context: Context) -> Iterator[Observation]:
    """A group with data has a [`client`](applications.md#test-the-connection)."""
    for name, group in context.configuration.groups.items():
        if group.engine in _ENGINES_WITH_DATA and group.application_client is None:
            yield failed(name, "it has no `client`", group=name)


@_in_file(
    consequence="an outage sends no notification",
    remedy="Add a channel under `notifications` (docs/notifications.md). Ignore this if Prometheus alerts with quorate's rules",
    topic="no_notification",
)
def notification_channel(context: Context) -> Iterator[Observation]:
    """There is a [notification channel](notifications.md) or an Alertmanager."""
    configuration = context.configuration
    if not any(channel.every is None for channel in configuration.notifications.values()) and not configuration.alerts.alertmanagers:
        yield failed("", "neither a notification channel nor an Alertmanager is configured")


@_in_file(
    consequence="no alert is raised when the agents or all their channels fail",
    remedy="Add a channel with `every` (docs/notifications.md). Ignore this if Prometheus alerts with quorate's rules",
    in_doctor=Severity.INFO,
)
def heartbeat_configured(context: Context) -> Iterator[Observation]:
    """If there are notification channels, one is a [heartbeat](notifications.md#delivery-problems)."""
    channels = context.configuration.notifications.values()
    if channels and all(channel.every is None for channel in channels):
        yield failed("", "no heartbeat is sent to a dead man's switch")


def _documents(context: Context) -> list[StatusDocument]:
    return [status for status in context.statuses.values() if isinstance(status, StatusDocument)]


def _groups(context: Context) -> list[tuple[GroupStatus, StatusDocument]]:
    """Return each group as its leader reports it, or else as the first node does."""
    reports: dict[str, tuple[GroupStatus, StatusDocument]] = {}
    for document in _documents(context):
        for group in document.groups:
            if group.name not in reports or group.leader == document.node:
                reports[group.name] = (group, document)
    return list(reports.values())


@_in_status(
    consequence="its problems are unknown",
    remedy="Start its agent, or pass --token-file",
    topic="agent_unreachable",
    in_doctor=Severity.CRITICAL,
)
def agents_respond(context: Context) -> Iterator[Observation]:
    """Every agent returns its status."""
    for node, status in context.statuses.items():
        if isinstance(status, str):
            yield failed(node, f"node {node} could not be examined ({status})")


@_in_status(
    consequence="that node cannot be the primary",
    remedy=ON_HOST.watchdog_down_there,
    topic="missing_fence",
    in_doctor=Severity.CRITICAL,
)
def watchdog_running(context: Context) -> Iterator[Observation]:
    """The watchdog of every member responds."""
    for document in _documents(context):
        if document.watchdog is not None and not document.watchdog.alive:
            remedy = remedies(in_container=document.in_container).watchdog_down_there.format(node=document.node)
            yield failed(document.node, f"the watchdog on {document.node} is not responding", remedy=remedy, node=document.node)


@_in_status(
    consequence="it may fence late on an overloaded host, or kill a primary instead of suspending it",
    remedy=ON_HOST.watchdog_privileges,
)
def watchdog_privileges(context: Context) -> Iterator[Observation]:
    """Each watchdog has locked memory, a raised priority and, unless it is in a container, OOM protection, and can suspend a primary."""
    for document in _documents(context):
        if (watchdog := document.watchdog) is None or not watchdog.alive:
            continue
        if document.in_container:  # it usually cannot have these two, and a raised niceness has to do
            watchdog = replace(watchdog, oom_protected="", real_time="" if (watchdog.niceness or 0) < 0 else watchdog.real_time)
        if missing := [f"{name} ({state})" for name, state in watchdog.protections.items() if not state.startswith("yes")]:
            remedy = remedies(in_container=document.in_container).watchdog_privileges.format(node=document.node)
            yield failed(
                document.node, f"the watchdog on {document.node} has no {', no '.join(missing)}", remedy=remedy, node=document.node
            )


@_in_status(
    consequence="a busy server can delay its lease renewals, and cause a failover",
    remedy="Restart it with Nice=-20 and LimitNICE=-20 in its unit, or CAP_SYS_NICE in its container (docs/operations.md#overload)",
)
def agent_priority(context: Context) -> Iterator[Observation]:
    """An agent that shares its control group with a server has a [raised priority](operations.md#overload)."""
    for document in _documents(context):
        if document.competes_for_cpu:
            yield failed(document.node, f"the agent on {document.node} competes with its server for the CPU", node=document.node)


@_in_status(
    consequence="its primary keeps accepting writes if the agent and the watchdog die together",
    remedy="Give the agent CAP_NET_ADMIN, and the nodes numeric addresses (docs/safety.md#fencing)",
    topic="missing_fence",
)
def kernel_fence(context: Context) -> Iterator[Observation]:
    """The [kernel fence](safety.md#kernel-fence) is available on every member."""
    for document in _documents(context):
        for group in document.groups:
            if group.fences.kernel_problem and FenceLayer.KERNEL not in group.fences.standing:
                sentence = f"{document.node} has no kernel fence ({group.fences.kernel_problem})"
                yield failed(f"{group.name}/{document.node}", sentence, group=group.name, node=document.node)


@_in_status(
    consequence="nothing would take over if the primary failed now",
    remedy="Run `quorate explain`",
    topic="no_failover_candidate",
    in_doctor=Severity.CRITICAL,
)
def failover_candidate(context: Context) -> Iterator[Observation]:
    """Each group has a failover candidate now."""
    for group, _ in _groups(context):
        if not group.failover_possible and not group.sentinels and len(group.members) > 1:
            yield failed(group.name, "; ".join(group.blocking), remedy=f"Run: quorate explain {group.name}", group=group.name)


def _group_verdicts(group: GroupStatus, node: str) -> Iterator[Verdict | None]:
    """Yield a verdict for each fault of a degraded group, except those that `doctor` lists under another topic."""
    faults = [finding for finding in merged(group.findings) if finding.degrades]
    if group.verdict is None or group.verdict.level is not Level.FAIR or (not faults and group.failover_possible):
        yield group.verdict
        return
    for finding in faults:
        if finding.source in (Source.ROUTE, Source.SERVER, Source.SITE) or (finding.source == Source.MEMBER and group.failover_possible):
            yield (
                group.verdict if finding is faults[0] else replace(group.verdict, why=finding.problem, step=step_for(finding, group, node))
            )


@_in_status(consequence="", remedy="Run: quorate status")
def health(context: Context) -> Iterator[Observation]:
    """`quorate status` shows no problem with a group, a backup or a check."""
    documents = _documents(context)
    verdicts = [backup_verdict(backup) for document in documents for backup in document.backups]  # only a group's nodes report them
    verdicts += (verdict for group, document in _groups(context) for verdict in _group_verdicts(group, document.node))
    for document in documents[:1]:  # each has the checks of all nodes
        listed = agent_verdicts(document)
        verdicts += (verdict for verdict in document.check_verdicts if verdict not in listed)
    for verdict in verdicts:
        if verdict is not None and verdict.level is not Level.GOOD:
            remedy = ": ".join(filter(None, (verdict.step.words, verdict.step.command))) or None
            yield failed(verdict.line, verdict.line, remedy=remedy, severity=Severity.CRITICAL if verdict.level is Level.BAD else None)


@_in_status(consequence="", remedy="See docs/preconditions.md#warnings")
def status_warning(context: Context) -> Iterator[Observation]:
    """`quorate status` shows no other warning."""
    for document in _documents(context):
        for problem in document.state_problems:
            sentence = f"node {document.node}: {problem}"
            yield failed(sentence, sentence, remedy=f"See the agent's log on {document.node}")
    for group, _ in _groups(context):
        listed = {finding.line for finding in (*group.findings, *merged(group.findings)) if finding.source == Source.PRECONDITION}
        yield from (failed(f"{group.name}/{warning}", warning, group=group.name) for warning in group.warnings if warning not in listed)


def _passed_jobs(group: GroupStatus, document: StatusDocument) -> set[str]:
    return {entry.kind for entry in document.jobs.kinds if entry.subject == group.name and entry.last_success_wall_s is not None}


@_in_status(consequence="the first real failure is also the first test", remedy="Run a switchover drill", topic="no_drill")
def failover_drill(context: Context) -> Iterator[Observation]:
    """A group with data has passed a failover [drill](drills.md)."""
    for group, document in _groups(context):
        if group.engine in _ENGINES_WITH_DATA and not _passed_jobs(group, document) & {"switchover-drill", "kill-drill"}:
            yield failed(group.name, "no failover drill has passed", remedy=f"Run: quorate drill {group.name} switchover", group=group.name)


@_in_status(consequence="it is unknown whether the backups can be restored", remedy="Run a restore drill", topic="no_drill")
def restore_drill(context: Context) -> Iterator[Observation]:
    """A group with backups has passed a restore drill."""
    for group, document in _groups(context):
        section = context.configuration.groups.get(group.name)
        if section is not None and section.backups is not None and "restore-drill" not in _passed_jobs(group, document):
            yield failed(group.name, "no restore drill has passed", remedy=f"Run: quorate drill {group.name} restore", group=group.name)
