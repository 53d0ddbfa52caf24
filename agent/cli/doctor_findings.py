"""What keeps a setup from being ready for production, for `quorate doctor`: found in the configuration and the agents' status. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum, auto

from agent.configuration import warnings
from agent.configuration.model import Configuration, Group
from agent.decision.group import Durability, FenceLayer
from agent.reporting.check_verdicts import backup_verdict
from agent.reporting.status import GroupStatus, Level, StatusDocument, Verdict

MIN_VOTERS = 3
_ENGINES_WITH_DATA = frozenset({"postgres", "redis"})


class Topic(StrEnum):
    """The stable name of a kind of finding, which `--ignore` takes."""

    AGENT_UNREACHABLE = auto()
    ASYNC_DURABILITY = auto()
    CONFIGURATION = auto()
    CONSUL_ACLS = auto()
    CONSUL_SERVERS = auto()
    CONSUL_TIMING = auto()
    CONSUL_UNREACHABLE = auto()
    HEALTH = auto()
    LOCAL_COORDINATOR = auto()
    MISSING_FENCE = auto()
    NO_BACKUP = auto()
    NO_DRILL = auto()
    NO_FAILOVER_CANDIDATE = auto()
    NO_NOTIFICATION = auto()
    NO_PEER_KEY = auto()
    STATUS_WARNING = auto()
    TOO_FEW_VOTERS = auto()
    WATCHDOG_PRIVILEGES = auto()


@dataclass(frozen=True, slots=True)
class Finding:
    """One risk. `sentence` says what is wrong and what follows from it."""

    topic: Topic
    sentence: str
    remedy: str
    is_critical: bool = False
    """Data or the service would be lost in an ordinary failure."""


def configuration_findings(configuration: Configuration) -> Iterator[Finding]:
    """Yield the risks that the configuration file shows."""
    known = {
        **dict.fromkeys(warnings.failsafe_warnings(configuration), (Topic.NO_PEER_KEY, "Set api.peer_key_file on every node")),
        **dict.fromkeys(warnings.fence_warnings(configuration), (Topic.MISSING_FENCE, "Remove `fence`, so that all layers are used")),
    }
    for warning in warnings.configuration_warnings(configuration):
        topic, remedy = known.get(warning, (Topic.CONFIGURATION, "Correct the file, and run `quorate config reload` on every node"))
        yield Finding(topic, warning, remedy, is_critical=topic is Topic.MISSING_FENCE)
    for name, group in configuration.groups.items():
        if not group.has_external_failover:
            yield from _group_findings(configuration, name, group)
    has_channel = any(channel.every is None for channel in configuration.notifications.values())
    if not has_channel and not configuration.alerts.alertmanagers:
        yield Finding(
            Topic.NO_NOTIFICATION,
            "neither a notification channel nor an Alertmanager is configured, so an outage sends no notification",
            "Add a channel under `notifications` (docs/notifications.md). Ignore this if Prometheus alerts with quorate's rules",
        )


def _group_findings(configuration: Configuration, name: str, group: Group) -> Iterator[Finding]:
    voters = len(group.members) + len(group.witnesses)
    if configuration.coordination.local is not None:
        yield Finding(
            Topic.LOCAL_COORDINATOR,
            f"group {name}: the coordinator is a local file, so the group does not survive the loss of this host",
            "Run the members on separate hosts, with Consul (docs/install.md)",
            is_critical=True,
        )
    if len(group.members) == 1:
        sentence = f"group {name}: it has one member, so nothing can take over when that fails"
        yield Finding(Topic.NO_FAILOVER_CANDIDATE, sentence, "Add a member (docs/operations.md)", is_critical=True)
    elif voters < MIN_VOTERS:
        sentence = f"group {name}: with {voters} voters, one node's view of the primary decides about a failover"
        yield Finding(Topic.TOO_FEW_VOTERS, sentence, "Add a third member, or a node under `witnesses`")
    if group.engine == "postgres" and group.durability is Durability.ASYNC:
        yield Finding(
            Topic.ASYNC_DURABILITY,
            f"group {name}: durability is async, so a failover can lose commits that clients saw succeed",
            "Set `durability: sync`. Each commit then waits for one round trip to a standby",
        )
    if group.engine in _ENGINES_WITH_DATA and group.backups is None:
        yield Finding(
            Topic.NO_BACKUP,
            f"group {name}: it has no backups, so data that is deleted by mistake is gone from every member",
            "Add `backups` (docs/backups.md). Ignore this if another tool backs it up",
            is_critical=True,
        )


def status_findings(configuration: Configuration, documents: Mapping[str, StatusDocument]) -> Iterator[Finding]:
    """Yield the risks that the agents report. `documents` has the status of each node that responded."""
    first_reports: dict[str, tuple[GroupStatus, StatusDocument]] = {}
    for document in documents.values():
        yield from _node_findings(document)
        yield from _health_findings(filter(None, map(backup_verdict, document.backups)))  # only the nodes of a group report its backups
        for group in document.groups:
            if group.name not in first_reports or group.leader == document.node:
                first_reports[group.name] = (group, document)
    for group, document in first_reports.values():
        yield from _running_group_findings(group)
        if group.name in configuration.groups:
            yield from _drill_findings(configuration.groups[group.name], group.name, document)
    for document in tuple(documents.values())[:1]:  # each has the checks of all nodes
        yield from _health_findings(document.check_verdicts)


def _node_findings(document: StatusDocument) -> Iterator[Finding]:
    node = f"node {document.node}"
    for problem in document.state_problems:
        yield Finding(Topic.STATUS_WARNING, f"{node}: {problem}", f"See the agent's log on {document.node}")
    watchdog = document.watchdog
    if watchdog is not None and not watchdog.alive:
        sentence = f"{node}: the watchdog is not responding, so this node cannot be the primary"
        yield Finding(Topic.MISSING_FENCE, sentence, "Run there: systemctl start quorate-watchdog", is_critical=True)
    elif watchdog is not None and (missing := [f"{name} ({state})" for name, state in watchdog.protections.items() if state[:3] != "yes"]):
        sentence = f"{node}: the watchdog has no {', no '.join(missing)}, so it may fence late on an overloaded host"
        yield Finding(Topic.WATCHDOG_PRIVILEGES, sentence, "Run it with the shipped systemd unit (docs/fencing.md)")
    for group in document.groups:
        if group.fences.kernel_problem and FenceLayer.KERNEL not in group.fences.standing:
            yield Finding(
                Topic.MISSING_FENCE,
                f"{node}: group {group.name} has no kernel fence ({group.fences.kernel_problem}), so its primary keeps accepting writes "
                "if the agent and the watchdog die together",
                "Install nftables, and give the agent CAP_NET_ADMIN (docs/fencing.md)",
            )


def _running_group_findings(group: GroupStatus) -> Iterator[Finding]:
    has_no_candidate = not group.failover_possible and not group.sentinels and len(group.members) > 1
    if has_no_candidate:
        sentence = f"group {group.name}: nothing would take over if the primary failed now: {'; '.join(group.blocking)}"
        yield Finding(Topic.NO_FAILOVER_CANDIDATE, sentence, f"Run: quorate explain {group.name}", is_critical=True)
    if group.verdict is not None and (group.verdict.level is not Level.FAIR or group.failover_possible):
        yield from _health_findings((group.verdict,))
    for warning in group.warnings:
        yield Finding(Topic.STATUS_WARNING, f"group {group.name}: {warning}", "See docs/status.md#warnings")


def _health_findings(verdicts: Iterable[Verdict]) -> Iterator[Finding]:
    for verdict in verdicts:
        if verdict.level is not Level.GOOD:
            remedy = ": ".join(filter(None, (verdict.step.words, verdict.step.command))) or "Run: quorate status"
            yield Finding(Topic.HEALTH, verdict.line, remedy, is_critical=verdict.level is Level.BAD)


def _drill_findings(group: Group, name: str, document: StatusDocument) -> Iterator[Finding]:
    passed = {entry.kind for entry in document.jobs.kinds if entry.subject == name and entry.last_success_wall_s is not None}
    if group.engine in _ENGINES_WITH_DATA and not passed & {"switchover-drill", "kill-drill"}:
        sentence = f"group {name}: no failover drill has passed, so the first real failure is also the first test"
        yield Finding(Topic.NO_DRILL, sentence, f"Run: quorate drill {name} switchover")
    if group.backups is not None and "restore-drill" not in passed:
        sentence = f"group {name}: no restore drill has passed, so it is unknown whether the backups can be restored"
        yield Finding(Topic.NO_DRILL, sentence, f"Run: quorate drill {name} restore")
