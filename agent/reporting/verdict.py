"""What somebody who was just woken has to know of a group: does it take writes, and if not, why and what to do. Pure.

`quorate status` and the page begin with it. Its sentence stands alone: nobody has to know a rule's name to read it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from types import MappingProxyType

from agent.decision.explain import Blocker
from agent.decision.view import RefusalCause
from agent.reporting.group_status import UNHEARD
from agent.reporting.status import GroupStatus, Level, Step, Verdict, WritesStatus, lasting

EXPLAIN = Step("see what keeps each member from taking over", "quorate explain {group}")
STEPS: Mapping[str, Step] = MappingProxyType(
    {
        Blocker.PAUSED: Step("have quorate act again", "quorate resume {group}"),
        Blocker.WENT_BACK: Step("a person has to look: went_back in the runbook says at what", "quorate explain {group}"),
        Blocker.VETO: Step("end the old primary, which still takes writes without a lease", "quorate explain {group}"),
        Blocker.BLIND: Step("have the coordinator answer this node; what is wrong says", "quorate config check --node {asked}"),
        Blocker.TOO_FEW_VOTERS: Step("bring back what is not heard ({unheard}): hosts, or their agents", "systemctl start quorate-agent"),
        Blocker.FENCES_MISSING: Step("have its watchdog run", "systemctl start quorate-watchdog"),
    }
)
"""By what blocks a failover, the most urgent first. For everything else: EXPLAIN."""
REMEDIES: Mapping[str, str] = MappingProxyType(
    {
        RefusalCause.OUT_OF_MEMORY: "raise maxmemory on every member, or delete keys",
        RefusalCause.CANNOT_SAVE: "check the free space and permissions of the data directory on {node}",
        RefusalCause.TOO_FEW_REPLICAS: "bring the replicas back, or lower min_replicas_to_write",
        RefusalCause.READ_ONLY: "turn default_transaction_read_only off on {node}",
        RefusalCause.WRAPAROUND: "run VACUUM in the databases with the oldest transaction IDs on {node}",
        RefusalCause.STANDBY_SILENT: "wait: it goes on without your help",
        RefusalCause.STANDBY_FLUSH: "check the disk and the network of the synchronous standby",
        RefusalCause.STANDBY_REPLAY: "end the query that blocks replay on the synchronous standby",
    }
)
"""What to do when a running primary refuses writes. With the other causes it hands over to a standby, if one is eligible."""


def judged(group: GroupStatus, asked: str) -> GroupStatus:
    """The status with its verdict, as the node `asked` sees it."""
    if group.writes is None:
        return group
    verdict = _verdict(group, group.writes, asked)
    error = "" if verdict.level is Level.GOOD else _first_error(group, asked)
    return replace(group, verdict=replace(verdict, why=f"{verdict.why}; {error}") if error else verdict)


def error_line(node: str, error: str) -> str:
    """A member's last error, worded the same wherever it appears."""
    return f"last error on {node}: {error}"


def _first_error(group: GroupStatus, asked: str) -> str:
    """The error that most likely explains the verdict: unhealthy members first, and among them the leader, then this node."""
    members = sorted(group.members, key=lambda member: (member.healthy, member.name != group.leader, member.name != asked))
    return next((error_line(member.name, member.last_error) for member in members if member.last_error), "")


def _verdict(group: GroupStatus, writes: WritesStatus, asked: str) -> Verdict:
    does, did_not = ("takes writes", "taken no writes") if group.engine != "service" else ("serves", "not served")
    why = f"{writes.node}: {writes.sentence}" if writes.node else writes.sentence
    if writes.taken is None:
        return Verdict(Level.UNKNOWN, f"{asked} cannot tell whether {group.name} {does}", why, _step(group, asked))
    if not writes.taken:
        words = f"{group.name} has {did_not} for {lasting(writes.for_s)}"
        if writes.cause in REMEDIES:
            return Verdict(Level.BAD, words, why, Step(REMEDIES[writes.cause].format(node=writes.node)))
        return _nobody(group, words, why, asked)
    on = f"{group.name} {does} on {writes.node}"
    if group.blocking:
        why = f"if {writes.node} died now, nobody would take over: {group.blocking[0]}"
        return Verdict(Level.FAIR, on, why, _step(group, asked))
    problems = [f"{member.name}: {member.problem}" for member in group.members if not member.healthy]
    if problems:
        more = f" (and {len(problems) - 1} more)" if len(problems) > 1 else ""
        return Verdict(Level.FAIR, on, f"{problems[0]}{more}", Step("see what it is and what to do", f"quorate explain {group.name}"))
    return Verdict(Level.GOOD, on)


def _nobody(group: GroupStatus, words: str, why: str, asked: str) -> Verdict:
    if group.sync_wait is not None:  # after a while its commits go on without the standby that they wait for
        return Verdict(Level.BAD, words, why, Step("wait: it goes on without your help"))
    if group.blocking:
        return Verdict(Level.BAD, words, f"{why}; nobody takes over: {group.blocking[0]}", _step(group, asked))
    heir = f"{group.heirs[0]} is next" if group.heirs else "a member is chosen"
    return Verdict(Level.BAD, words, f"{why}; {heir}", Step("wait: somebody takes over without your help"))


def _step(group: GroupStatus, asked: str) -> Step:
    blocker = next((name for name in STEPS if name in group.blockers), None)
    step = EXPLAIN if blocker is None else STEPS[blocker]
    unheard = ", ".join(member.name for member in group.members if member.problem in UNHEARD)
    known = {"group": group.name, "asked": asked, "unheard": unheard}
    return Step(step.words.format_map(known), step.command.format_map(known))
