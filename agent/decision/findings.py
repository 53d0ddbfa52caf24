"""A finding: one thing that is, or may be, wrong with a group. reporting/findings.py makes one list of them."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum

from agent.decision.severity import Severity

MAX_PUBLISHED = 12
"""The most findings of one source in a heartbeat."""
WRONG_ROUTE = "wrong_route"
GROUPS_APART = "groups_apart"
SENTINEL_LOSS = "switchover_loses_writes"
LOGGED_TABLES = "logged_tables"
PLANNED_LOSSES = frozenset({LOGGED_TABLES, "logical_slots", "physical_slots"})
"""The preconditions whose failure means that a change of the leader loses something, however well it goes."""


class FindingState(StrEnum):
    """The result of one test."""

    PASSED = "passed"
    FAILED = "failed"
    ACCEPTED = "accepted"
    """It has failed, and the configuration accepts that."""
    UNKNOWN = "unknown"
    """The test could not run, or its failure is not confirmed yet."""


class Source(StrEnum):
    """What a finding is about, the most urgent first. Only a precondition can affect the choice of a leader."""

    GROUP = "group"
    ROUTE = "route"
    MEMBER = "member"
    SERVER = "server"
    PRECONDITION = "precondition"
    SITE = "site"


@dataclass(frozen=True, slots=True)
class Finding:
    """What the test `name` found for `subject` on `node`. A newer agent may know more states, severities and sources."""

    name: str
    node: str
    state: str
    severity: str
    group: str = ""
    """Empty if the test concerns the node as a whole."""
    subject: str = ""
    sentence: str = ""
    """What is wrong, or why the test could not run."""
    consequence: str = ""
    remedy: str = ""
    since_wall_s: float = 0.0
    """When it was first seen in this state, by the clock of `node`, or 0 if that is unknown."""
    member: str = ""
    """The member that would fail as the leader because of it, or that cannot gain or give up that role without a loss, if any."""
    source: str = Source.PRECONDITION.value
    is_pending: bool = False
    """It is unknown and critical, and has yet to pass: it is in a grace period, awaits its first test, or has failed before."""

    @property
    def key(self) -> str:
        """Identifies the problem, whichever node reports it and however its sentence changes."""
        return " ".join(filter(None, dict.fromkeys((self.name, self.subject, self.member))))

    @property
    def is_listed(self) -> bool:
        """Whether the other nodes and `status` need it: it has not passed, and is more than advice."""
        return self.state != FindingState.PASSED and self.severity != Severity.INFO

    @property
    def degrades(self) -> bool:
        return self.state == FindingState.FAILED and self.severity == Severity.CRITICAL

    @property
    def defeats_failover(self) -> bool:
        return self.degrades and self.source == Source.PRECONDITION

    @property
    def is_warning(self) -> bool:
        return self.state == FindingState.FAILED and self.severity == Severity.WARNING

    def forbids_change(self, leader: str | None, successor: str) -> bool:
        """Return whether a planned change between these members would lose rows or a slot, and no operator has accepted that."""
        return self.is_warning and self.name in PLANNED_LOSSES and bool(self.member) and self.member in (leader, successor)

    @property
    def problem(self) -> str:
        """The failure and its consequence."""
        return f"{self.sentence}, so {self.consequence}" if self.consequence else self.sentence

    @property
    def line(self) -> str:
        """The failure, its consequence and its remedy."""
        return f"{self.problem}. {self.remedy}" if self.remedy else self.problem

    @property
    def refusal(self) -> str:
        """Why a planned change of leader is refused."""
        if self.name in PLANNED_LOSSES:
            return f"{self.line}. Or, to accept the loss, add {{name: {self.name}}} to preconditions.accept on every member, and reload"
        return f"{self.member} is not fit to lead [{self.name}]: {self.line}"

    @property
    def note(self) -> str:
        """A line for a result that has neither passed nor counts as failed, and otherwise an empty string."""
        label = {FindingState.ACCEPTED.value: "accepted", FindingState.UNKNOWN.value: "not tested"}.get(self.state)
        return "" if label is None else f"{label} [{self.name}]: {self.sentence}"

    def as_unknown(self, *, is_pending: bool) -> Finding:
        return replace(self, state=FindingState.UNKNOWN.value, is_pending=is_pending)


def fault(source: Source, name: str, sentence: str, subject: str = "", node: str = "") -> Finding:
    """Return a finding that degrades the group. In a heartbeat it needs no `node`, and its sentence names none."""
    return Finding(name, node, FindingState.FAILED.value, Severity.CRITICAL.value, subject=subject, sentence=sentence, source=source.value)


def warning(source: Source, name: str, sentence: str, subject: str = "", node: str = "") -> Finding:
    """Return a finding that is only shown."""
    return replace(fault(source, name, sentence, subject, node), severity=Severity.WARNING.value)


def caution_of(findings: Iterable[Finding]) -> str:
    """Return a member's faults as one text, for `problem` in its status."""
    return ". ".join(finding.sentence for finding in findings if finding.degrades)


STARTING = fault(Source.MEMBER, "first_tests", "the agent has not finished its first tests").as_unknown(is_pending=True)
