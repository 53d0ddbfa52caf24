"""The results of the tests of a failover's preconditions, as nodes publish them. agent/preconditions runs the tests."""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.findings import Finding

VIP_LINK = "vip_link"
"""The only precondition whose failure makes a leader hand over."""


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

    findings: tuple[Finding, ...] = ()
    """The results other than passes and advice, the most urgent first."""
    has_vip_link: bool | None = None
    """Whether the interfaces of all VIPs have a link. None if there is no VIP, the link is unknown, or its loss is accepted."""
    tested_for: str = ""
    """The last planned change of leader for which the tests were repeated."""
    login_request: str = ""
    """An ID, while this node asks the others to log in to its server."""
    login_answers: tuple[LoginAnswer, ...] | None = None
    """None if this node answers no such requests."""
