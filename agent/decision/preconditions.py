"""The results of the tests of a failover's preconditions, as nodes publish them. agent/preconditions runs the tests."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from agent.decision.severity import Severity

VIP_LINK = "vip_link"
"""The only precondition whose failure makes a leader hand over."""


class PreconditionState(StrEnum):
    """The result of one test."""

    PASSED = "passed"
    FAILED = "failed"
    ACCEPTED = "accepted"
    """It has failed, and the configuration accepts that."""
    UNKNOWN = "unknown"
    """The test could not run, or its failure is not confirmed yet."""


@dataclass(frozen=True, slots=True)
class PreconditionResult:
    """What `node` found when it tested the precondition `name` for `subject`. A newer agent may know more states and severities."""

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
    """When it was first seen in this state, by the clock of `node`."""
    member: str = ""
    """The member that would fail as the leader because of it, if any."""

    @property
    def is_finding(self) -> bool:
        """Whether the other nodes and `status` need it: it has not passed, and is more than advice."""
        return self.state != PreconditionState.PASSED and self.severity != Severity.INFO

    @property
    def defeats_failover(self) -> bool:
        return self.state == PreconditionState.FAILED and self.severity == Severity.CRITICAL

    @property
    def is_warning(self) -> bool:
        return self.state == PreconditionState.FAILED and self.severity == Severity.WARNING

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
        """Why a planned change of leader to `member` is refused."""
        return f"{self.member} is not fit to lead [{self.name}]: {self.line}"

    @property
    def note(self) -> str:
        """A line for a result that has neither passed nor counts as failed, and otherwise an empty string."""
        label = {PreconditionState.ACCEPTED.value: "accepted", PreconditionState.UNKNOWN.value: "not tested"}.get(self.state)
        return "" if label is None else f"{label} [{self.name}]: {self.sentence}"


@dataclass(frozen=True, slots=True)
class LoginFailure:
    """One connection or login to a member that has failed."""

    purpose: str
    sentence: str
    is_rejected: bool = True
    """The server has answered, and will not admit it. Otherwise the server may be unreachable, slow or full."""


@dataclass(frozen=True, slots=True)
class LoginAnswer:
    """What a node found when it logged in to the member that made `request`."""

    request: str
    failures: tuple[LoginFailure, ...] = ()


@dataclass(frozen=True, slots=True)
class PreconditionReport:
    """The part of a heartbeat that has a node's results."""

    findings: tuple[PreconditionResult, ...] = ()
    """The results other than passes and advice, the most urgent first."""
    has_vip_link: bool | None = None
    """Whether the interfaces of all VIPs have a link. None if there is no VIP, the link is unknown, or its loss is accepted."""
    tested_for: str = ""
    """The last planned change of leader for which the tests were repeated."""
    login_request: str = ""
    """An ID, while this node asks the others to log in to its server."""
    login_answers: tuple[LoginAnswer, ...] | None = None
    """None if this node answers no such requests."""
