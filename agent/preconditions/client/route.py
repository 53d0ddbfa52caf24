"""Tests that the application's connection reaches the primary through its route."""

from __future__ import annotations

from dataclasses import replace

from agent.configuration.routing import leader_hosts
from agent.decision.preconditions import ClientReport
from agent.decision.routing.client_route import client_reports, is_route_confirmed
from agent.decision.severity import Severity
from agent.decision.view import View, VipState
from agent.preconditions.client.connection import Connection
from agent.preconditions.client.pace import INTERVAL_S, Pace
from agent.preconditions.definition import Context, Observation, failed, passed, unknown, untestable
from agent.preconditions.reachability import is_in_maintenance
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.text import clean
from checks.network import Failure, Reason

MAX_CACHE_WAIT_S = 300.0
SERIES_LENGTH = 6
"""How many connections in a row must reach the primary through a proxy, which may also have another server."""
SERIES_BUDGET_S = 2.0
STANDBY_ANSWERS = Failure(Reason.READ_ONLY, "a standby answers")
OTHER_SERVER_ANSWERS = Failure(Reason.UNREACHABLE, "another server answers")
WRONG_SERVERS = (STANDBY_ANSWERS, OTHER_SERVER_ANSWERS)


def _first_interval_s(view: View) -> float:
    """All nodes try the route when something has changed. They then take turns, and a failure on one makes the others try at once."""
    nodes = sorted({*view.group.nodes, view.node})
    return INTERVAL_S * (nodes.index(view.node) + 1) / len(nodes)


class RouteTest:
    """One node's attempts. Its failure counts only while the other nodes do not confirm the route either."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.pace = Pace()
        self.report = ClientReport()
        self.is_pooled = False
        self._identity: tuple[int, str] | None = None
        """An epoch, and the identity of its primary."""
        self._epoch_seen_at: Instant | None = None
        """Set until the route has worked in this epoch, because a DNS cache may still have the former leader."""

    async def observe(self, connection: Connection, view: View, leader: str | None) -> Observation:
        clock = self._context.clock
        record = view.lease.record
        reports = client_reports(view, clock.now())
        if self._context.group.client is not None and None not in reports.values():
            self.report = replace(self.report, is_required=True)
        if leader is None or record is None or any(vip.state is not VipState.PRESENT for vip in view.members[leader].vips):
            self.pace = Pace()
            self.report = ClientReport(is_required=self.report.is_required)
            return unknown("route", "the application's connection is not tried until there is a primary that has its addresses")
        failing = {name for name, report in reports.items() if name != view.node and report is not None and report.problem}
        circumstances = connection, record.epoch, failing, [endpoint.here for endpoint in view.members[leader].endpoints]
        if record.epoch != self.report.epoch:
            self.pace = Pace()
            self._epoch_seen_at = clock.now()
        if self.pace.is_due(circumstances, clock.now()):
            is_routine = circumstances == self.pace.circumstances
            failure, is_split = await self._try(connection, leader, record.epoch, trusts_one=is_routine and not self.report.problem)
            self.pace.interval_s = INTERVAL_S if is_routine else _first_interval_s(view)
            self.pace.note_attempt(circumstances, clock.now())
            problem = "" if failure is None else clean(failure.sentence)
            is_broken = failure is not None and failure.is_conclusive and failure.reason is not Reason.FAILED
            self.report = replace(self.report, epoch=record.epoch, problem=problem, is_route_broken=is_broken, is_split=is_split)
        observation = self._judge(self._context.view or view, leader)
        is_urgent = self.report.is_route_broken or (self.report.is_required and bool(self.report.problem))
        self.pace.note_result(is_failing=is_urgent and observation.is_testable)
        return observation

    async def _try(self, connection: Connection, leader: str, epoch: int, *, trusts_one: bool) -> tuple[Failure | None, bool]:
        """Return the failure, if any, and whether the route leads to the primary only sometimes."""
        first = await self._failure(connection, leader, epoch)
        needs_series = first in WRONG_SERVERS or (first is None and not trusts_one)
        if not needs_series or not self._may_balance(connection):
            return first, False
        outcomes = [first]
        async for _ in Polling(SERIES_BUDGET_S, 0):
            outcomes.append(await self._failure(connection, leader, epoch))
            if len(outcomes) == SERIES_LENGTH:
                break
        wrong = next((outcome for outcome in outcomes if outcome in WRONG_SERVERS), None)
        if wrong is None or None not in outcomes:
            return wrong, False
        return replace(wrong, sentence=f"{wrong.sentence} some of the connections"), True

    def _may_balance(self, connection: Connection) -> bool:
        """Return whether something other than a database's own port answers. The members of a service cannot be told apart."""
        group = self._context.group
        addresses = {*leader_hosts(group), *(member.address for member in connection.members.values())}
        ports = {member.port for member in connection.members.values()}
        return group.engine != "service" and any(host.address not in addresses or host.port not in ports for host in connection.hosts)

    async def _failure(self, connection: Connection, leader: str, epoch: int) -> Failure | None:
        answer = await connection.through_route(leader)
        if isinstance(answer, Failure):
            return answer
        self.is_pooled = answer.is_pooled
        if answer.is_standby:
            return STANDBY_ANSWERS
        if answer.write_refusal and self._context.group.client is not None:
            return Failure(Reason.FAILED, answer.write_refusal)
        if not answer.identity or self._identity == (epoch, answer.identity):
            return None
        primary = await connection.identify(leader)
        if isinstance(primary, Failure):
            return Failure(Reason.LOCAL, f"it is unknown which server answers, because {primary.sentence}")
        self._identity = epoch, primary.identity
        return None if primary.identity == answer.identity else OTHER_SERVER_ANSWERS

    def _judge(self, view: View, leader: str) -> Observation:
        context = self._context
        now = context.clock.now()
        reports = {**client_reports(view, now), view.node: self.report}
        is_confirmed = is_route_confirmed(view, reports)
        if is_confirmed:
            self.report = replace(self.report, is_required=True)
        if not self.report.problem:
            self._epoch_seen_at = None
            return passed("route")
        sentence = self.report.sentence(context.node, leader)
        if is_confirmed:
            return untestable("route", f"{sentence}, but it does from another node")
        ttl_s = max((getattr(entry.dns, "ttl", 0) for entry in context.group.follows_leader), default=0)
        may_be_cached = self._epoch_seen_at is not None and observer_elapsed_s(self._epoch_seen_at, now) < min(ttl_s, MAX_CACHE_WAIT_S)
        if may_be_cached or (self.report.is_route_broken and is_in_maintenance(view)):
            return unknown("route", sentence)
        return failed(
            "route",
            sentence,
            member="",
            severity=None if self.report.is_required else Severity.WARNING,
            consequence="applications may be unable to use the group",
            remedy="Repair the route or the login, or correct `client` (docs/applications.md)",
        )
