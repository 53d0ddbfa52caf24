"""Derives the conditions and events to notify from the status document and the event log. Pure.

Lasting conditions come from the current state rather than from events, so a restarted agent and all nodes of a group reach the same result.
While a condition is unknown (None), neither its start nor its resolution is reported.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from agent.coordination.health_report_exchange import SILENT_AFTER_S
from agent.decision.event_kind import ConditionKind, EventKind
from agent.decision.remediation import Verdict as Outcome
from agent.notifications.notices import Notice, Stage
from agent.reporting.events import Event
from agent.reporting.status import GroupStatus, Level, StatusDocument, Step, lasting
from checks.base import Status

STATES = frozenset({EventKind.CHECK_CHANGED, EventKind.GATE_CHANGED})
"""Events whose state is looked at instead."""
MOST_NAMED = 5
NO_STEP = Step()
NOT_RUN, WELL = (Status.UNKNOWN.value, ""), (Status.HEALTHY.value, "")


@dataclass(frozen=True, slots=True)
class AlertCondition:
    """The state of one condition. `sentence`, `why` and `step` describe the problem; `well` is the text for its resolution."""

    event: ConditionKind
    subject: str
    is_ill: bool | None
    well: str
    level: Level = Level.FAIR
    sentence: str = ""
    why: str = ""
    step: Step = NO_STEP
    for_s: float = 0.0
    """For how long it has been ill already when it is first seen so."""

    @property
    def key(self) -> str:
        """The same on every node."""
        return f"{self.event.value}/{self.subject}"

    def notice(self, stage: Stage, wall_s: float, lasted_s: float) -> Notice:
        """What people are told of it now."""
        if stage is Stage.OVER:
            took = f"{lasting(lasted_s)}{' of downtime' if self.event is ConditionKind.NO_WRITES else ''}"
            return Notice(self.event.value, self.subject, stage, Level.GOOD, f"{self.well} after {took}", wall_s)
        again = "" if stage is not Stage.LASTS else " (reminder)" if self.for_s else f" (reminder, unresolved for {lasting(lasted_s)})"
        told = (f"{self.sentence}{again}", wall_s - lasted_s, self.why, self.step.words, self.step.command)
        return Notice(self.event.value, self.subject, stage, self.level, *told)


def standings_of(document: StatusDocument, places: Mapping[str, frozenset[str]]) -> tuple[AlertCondition, ...]:
    """Everything that may trouble people. `places`: by check, the nodes that run it."""
    groups = (each for group in document.groups for each in _of_group(group))
    said = _said(document)
    checks = (_of_check(name, nodes, said, document.node) for name, nodes in places.items())
    return (*groups, *checks, *_of_gates(document))


def _of_group(group: GroupStatus) -> Iterator[AlertCondition]:
    verdict, writes = group.verdict, group.writes
    if verdict is None or writes is None:
        return
    takes = "accepts writes" if group.engine != "service" else "is serving"
    is_without = None if writes.taken is None else not writes.taken
    on = f" on {writes.node}" if writes.node else ""
    told = (verdict.level, verdict.sentence, verdict.why, verdict.step)
    yield AlertCondition(ConditionKind.NO_WRITES, group.name, is_without, f"{group.name} {takes} again{on}", *told, writes.for_s)
    is_at_risk = None if verdict.level is Level.BAD else verdict.level is not Level.GOOD
    yield AlertCondition(ConditionKind.AT_RISK, group.name, is_at_risk, f"{group.name} is healthy again", *told)


CheckResults = Mapping[str, tuple[str, str]]
"""By check, the status and its sentence."""


def _said(document: StatusDocument) -> dict[str, CheckResults]:
    """What each node that is heard says. Others only tell of what is not healthy."""
    said: dict[str, CheckResults] = {
        document.node: {c.name: (c.status if c.last_run_wall_s is not None else Status.UNKNOWN, c.sentence) for c in document.checks}
    }
    for other in document.others:
        if other.heard_s is not None and other.heard_s < SILENT_AFTER_S:
            said[other.name] = {check.name: (check.status, check.sentence) for check in other.checks}
    return said


def _of_check(name: str, nodes: frozenset[str], said: Mapping[str, CheckResults], own: str) -> AlertCondition:
    """One trouble, however many nodes find it."""
    found = {node: said[node].get(name, NOT_RUN if node == own else WELL) for node in sorted(nodes & said.keys())}
    ill = [node for node, (status, _) in found.items() if status == Status.UNHEALTHY]
    is_known = any(status != Status.UNKNOWN for status, _ in found.values())
    whose = f" as seen by {' and '.join(ill[:MOST_NAMED])}" if ill and len(nodes) > 1 else ""
    told = (f"{name} is unhealthy{whose}", found[ill[0]][1] if ill else "", Step("To re-run the check", f"quorate check {name}"))
    return AlertCondition(ConditionKind.CHECK, name, bool(ill) if is_known else None, f"{name} is healthy again", Level.FAIR, *told)


def _of_gates(document: StatusDocument) -> Iterator[AlertCondition]:
    for gate in document.gates:
        is_closed = None if gate.state == "unknown" or gate.opens_in_s is not None else not gate.is_open
        step = Step("To see what blocks it", f"quorate gate {gate.name}")
        yield AlertCondition(
            ConditionKind.GATE,
            gate.name,
            is_closed,
            f"gate {gate.name} is open again",
            Level.FAIR,
            f"gate {gate.name} is closed",
            gate.sentence,
            step,
        )


def of_channel(node: str, channel: str, problem: str) -> AlertCondition:
    """Whether this node's messages get through; `problem`: why not."""
    words = f"{node} could not deliver its last notification to channel {channel}"
    step = Step("To test the channel", f"quorate notify test {channel}")
    subject, well = f"{channel} on {node}", f"{node} delivers notifications to channel {channel} again"
    return AlertCondition(ConditionKind.CHANNEL, subject, bool(problem), well, Level.FAIR, words, problem, step)


# ------------------------------------------------------------------ what only happens


def happened(event: Event, node: str) -> Notice | None:
    """The event for people; None: it is told by how things stand, or nobody has to know."""
    if event.kind in STATES or event.fields.get("outcome") == Outcome.OVER.value:
        return None
    subject = event.group or str(event.fields.get("remediation") or node)
    level = Level.BAD if event.fields.get("outcome") == Outcome.GIVE_UP.value else Level.FAIR
    notice = Notice(event.kind.value, subject, Stage.HAPPENED, level, event.sentence, event.wall_s)
    if event.kind is EventKind.REMEDIATION_ASKS:
        return replace(notice, level=Level.BAD, todo="To approve", command=f"quorate remediation approve {event.fields.get('run')}")
    if event.kind is EventKind.LEADER_CHANGED:
        return replace(notice, sentence=f"{subject}: {event.sentence}")
    where = node if subject == node else f"{subject} on {node}"
    return notice if "remediation" in event.fields else replace(notice, sentence=f"{where}: {event.sentence}")


def is_wanted(event: str, patterns: tuple[str, ...]) -> bool:
    """Whether one of them names it."""
    return any(fnmatchcase(event, pattern) for pattern in patterns)
