"""The results of the tests of a failover's preconditions, as nodes publish them. agent/preconditions runs the tests."""

from __future__ import annotations

from dataclasses import dataclass, field

from agent.decision.findings import Finding

ALERTMANAGER_ACCESS = "alertmanager_access"
CHANNEL_DELIVERY = "channel_delivery"
VIP_LINK = "vip_link"
"""The only precondition whose failure makes a leader hand over."""
COLLATIONS = "postgres_collations"
"""The only precondition whose failure makes a member ineligible."""
STATE_DIRECTORY = "state_directory"
"""The only precondition whose failure keeps a node from voting."""
CLIENT_CONNECTION = "client_connection"
CLIENT_ROUTE = "client_route"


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
class ClientReport:
    """What a node found when it connected as the application."""

    epoch: int | None = None
    """The epoch whose primary it has tried to reach through the route."""
    problem: str = ""
    """Why that failed. Empty if the primary answered."""
    is_route_broken: bool = False
    """The route leads nowhere, or to another server. Any other problem may concern only this node."""
    is_required: bool = False
    """The route has worked before, or every node has a `client`. A `drills.client` alone may never have been meant for this test."""
    works_on: tuple[str, ...] = ()
    """The candidates that have accepted the connection."""
    is_split: bool = False
    """Some connections in a row reached the primary, and others another server. No other node's success outweighs that."""

    def sentence(self, node: str, leader: str) -> str:
        return f"the application's connection does not reach {leader} from {node} ({self.problem})"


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
    client: ClientReport | None = None
    """None if this node does not try the application's connection."""
    tested_wall_s: float | None = field(default=None, compare=False)
    """The time of its oldest result that could make a member unfit, or None if one is missing. It can wait for the next heartbeat."""
    tested_epoch: int | None = None
    """The epoch whose primary was running at all those results, or 0 if some are older."""
