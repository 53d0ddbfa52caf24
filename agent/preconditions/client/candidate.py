"""Tries one connection against one candidate. Only what works on the leader counts against it."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from agent.decision.election.fitness import planned_change
from agent.decision.findings import FindingState
from agent.decision.severity import Severity
from agent.decision.view import ServiceState, View
from agent.preconditions.client.connection import Answer, Connection
from agent.preconditions.client.pace import Pace
from agent.preconditions.client.route import RouteTest
from agent.preconditions.definition import Context, Observation, passed, unknown, untestable
from agent.preconditions.reachability import TRANSIENT, blame, may_be_restarting, running_member
from checks.network import LOGIN_REJECTIONS, Failure, Reason


@dataclass(slots=True)
class CandidateTest:
    """`check` is empty for the group's `client`."""

    context: Context
    member: str
    check: str
    pace: Pace = field(default_factory=Pace)
    last: Observation | None = None

    @property
    def subject(self) -> str:
        return f"{self.check}/{self.member}" if self.check else self.member

    def is_in(self, state: FindingState) -> bool:
        return self.last is not None and self.last.state is state

    async def observe(self, connection: Connection, view: View, leader: str | None, route: RouteTest) -> Observation:
        """Without a leader nothing can be compared, and the last result stays for the election."""
        context = self.context
        not_tested = unknown(self.subject, f"{context.node} tests {self.member} only while that and the leader are running normally")
        if leader is None:
            return self.last or not_tested
        member = running_member(context, self.member, has_failed=self.is_in(FindingState.FAILED))
        if member is None or member.state is not ServiceState.STANDBY:
            self.pace = Pace()
            self.last = None
            return not_tested
        rules = None if member.inventory is None else member.inventory.access_rules
        is_pooled = route.is_pooled and not self.check
        epoch = view.lease.record and view.lease.record.epoch
        circumstances = connection, leader, epoch, is_pooled, not route.report.problem, member.incarnation, rules, planned_change(view)
        if self.last is None or self.pace.is_due(circumstances, context.clock.now()):
            self.last = await self._compare(connection, leader, is_pooled=is_pooled)
            self.pace.note_attempt(circumstances, context.clock.now())
            self.pace.note_result(is_failing=self.last.is_testable and not self.is_in(FindingState.PASSED))
        return self.last

    async def _compare(self, connection: Connection, leader: str, *, is_pooled: bool) -> Observation:
        outcome = await connection.to_member(self.member)
        if isinstance(outcome, Answer) and not outcome.warnings:
            return passed(self.subject)
        known_failure = self.last if self.is_in(FindingState.FAILED) else None
        if isinstance(on_leader := await connection.to_member(leader), Failure):
            may_have_died = on_leader.reason not in {*LOGIN_REJECTIONS, Reason.FAILED}
            if known_failure and may_have_died:
                return known_failure
            return self._excused(outcome, "it fails on the leader too") if isinstance(outcome, Failure) else passed(self.subject)
        outcome = outcome.compared_with(on_leader) if isinstance(outcome, Answer) else outcome
        if isinstance(outcome, Answer):
            return passed(self.subject)
        if is_pooled and outcome.reason in (Reason.TLS, Reason.TLS_CLIENT):
            return self._excused(outcome, "clients see only the pooler's certificate")
        if known_failure and known_failure.sentence == self._sentence(outcome):
            return known_failure
        excuse = await connection.excuse(outcome, self.member, leader)
        return self._excused(outcome, excuse) if excuse else await self._confirm(connection, outcome, on_leader)

    async def _confirm(self, connection: Connection, first: Failure, on_leader: Answer) -> Observation:
        """Try again, so that one slow reply refuses no switchover."""
        context = self.context
        outcome = await connection.to_member(self.member)
        outcome = outcome.compared_with(on_leader) if isinstance(outcome, Answer) else outcome
        if isinstance(outcome, Answer):
            return passed(self.subject)
        is_restarting = outcome.reason not in LOGIN_REJECTIONS and may_be_restarting(context, self.member, ServiceState.STANDBY)
        if is_restarting or outcome.reason is not first.reason or outcome.reason in TRANSIENT - {Reason.FAILED}:
            return unknown(self.subject, self._sentence(outcome))
        failure = replace(blame(context, self.member, self._sentence(outcome)), subject=self.subject)
        severity = Severity(context.configuration.checks[self.check].severity) if self.check else Severity.CRITICAL
        return failure if severity is Severity.CRITICAL else replace(failure, severity=severity, member="")

    def _sentence(self, failure: Failure) -> str:
        what = f"the connection of the check {self.check}" if self.check else "the application's connection"
        return f"{what} from {self.context.node} to {self.member} fails ({failure.sentence})"

    def _excused(self, failure: Failure, excuse: str) -> Observation:
        return untestable(self.subject, f"{self._sentence(failure)}, but {excuse}")
