"""Builds the groups' part of this node's status from memory, for status_service.py."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from agent.coordination.reading import LONG_AGO_S
from agent.decision.context import UNREACHABLE_AFTER_PERIODS
from agent.decision.election.quorum import is_fresh
from agent.decision.operator.order_advice import Advice, advice
from agent.decision.preconditions import PreconditionResult
from agent.decision.sites import view_for_display
from agent.decision.view import CoordinationView, RefusalCause, View
from agent.group.disk.state_directory import StateDirectory
from agent.group.fences.watchdog_client import WatchdogClient
from agent.group.loop import GroupLoop
from agent.reporting.explanation import Explanation, build_explanation
from agent.reporting.group_status import build_group_status, reason_statuses, sync_wait_status
from agent.reporting.group_watch import GroupWatch
from agent.reporting.precondition_status import with_findings
from agent.reporting.state_report import state_report
from agent.reporting.status import (
    CoordinationStatus,
    GroupStatus,
    MemberStatus,
    Role,
    StatusDocument,
    WatchdogStatus,
    WritesStatus,
)
from agent.reporting.usable_roles import UsableRoles, usable_roles
from agent.reporting.verdict import with_verdict
from agent.reporting.write_availability import WriteAvailability
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s

if TYPE_CHECKING:
    from agent.engines.sentinel.loop import SentinelLoop

COORDINATOR_TIMEOUT_S = 10.0
"""An agent is not ready if the coordinator has not responded for this long, or for three renew periods if that is longer."""


class GroupStatusService:
    """The status of this node's groups and of their watchdog. `preconditions` returns this node's current results for a group."""

    def __init__(
        self,
        node: str,
        clock: Clock,
        groups: Mapping[str, GroupLoop],
        watchdog: WatchdogClient | None = None,
        sentinel_groups: Mapping[str, SentinelLoop] | None = None,
        state_dir: StateDirectory | None = None,
        watches: dict[str, GroupWatch] | None = None,
        preconditions: Callable[[str], tuple[PreconditionResult, ...]] = lambda _: (),
    ) -> None:
        self._node = node
        self._clock = clock
        self._groups = groups
        self._preconditions = preconditions
        self._watchdog = watchdog
        self._sentinel_groups = sentinel_groups or {}
        self._state_dir = state_dir
        self._watches = {} if watches is None else watches
        self._started_at = clock.now()

    def add_to(self, document: StatusDocument, now: Instant) -> StatusDocument:
        """Add the groups to the document, with what they know about the coordinator, the watchdog and the state directory."""
        age_s = self._response_age_s(now)
        return replace(
            document,
            coordination=CoordinationStatus(document.coordination.description, document.coordination.up and self._is_up(age_s), age_s),
            groups=tuple(
                status for name in sorted({*self._groups, *self._sentinel_groups}) if (status := self._group(name, now)) is not None
            ),
            watchdog=None if self._watchdog is None else _watchdog_status(self._watchdog),
            state_problems=(*(() if self._state_dir is None else self._state_dir.problems), *document.state_problems),
        )

    def group(self, name: str) -> GroupStatus | None:
        return self._group(name, self._clock.now()) if name in self._groups or name in self._sentinel_groups else None

    def _is_up(self, age_s: float | None) -> bool:
        """Return whether the coordinator counts as reachable, given that it last responded `age_s` seconds ago.

        With only Sentinel groups it always does, because they do not poll the coordinator. Otherwise the limit allows for an idle group,
        which receives a response only once per lease renewal interval.
        """
        periods_s = (UNREACHABLE_AFTER_PERIODS * loop.view.group.renew_s for loop in self._groups.values() if loop.view is not None)
        return not self._groups or (age_s is not None and age_s <= max([COORDINATOR_TIMEOUT_S, *periods_s]))

    def _response_age_s(self, now: Instant) -> float | None:
        response_times = [_local_coordination(loop.view).last_read_at for loop in self._groups.values() if loop.view is not None]
        ages = [observer_elapsed_s(moment, now) for moment in response_times if moment is not None]
        return min(ages, default=None)

    def _group(self, name: str, now: Instant) -> GroupStatus | None:
        results = self._preconditions(name)
        if name in self._sentinel_groups:
            return with_verdict(with_findings(self._sentinel_groups[name].status(), results, None, now), self._node)
        loop = self._groups[name]
        if loop.view is None or loop.decision is None:
            return None
        decision = loop.decision
        rule = "" if decision.acting_rule is None else decision.acting_rule.name
        view = loop.fresh_view()
        report = state_report(loop.view, decision)
        status = build_group_status(view, decision.situation.value, report, rule, decision.forecast.blocking, now)
        blockers = tuple(dict.fromkeys(reason.blocker.value for reason in decision.forecast.reasons))
        reasons = reason_statuses(decision.forecast.reasons)
        members = tuple(self._with_known_heartbeat_age(member, now) for member in status.members)
        sync_wait = sync_wait_status(decision.sync_wait, now)
        restart = loop.context.runtime_state.restart_reason
        full_status = replace(status, members=members, blockers=blockers, reasons=reasons, sync_wait=sync_wait, restart_wanted=restart)
        full_status = with_findings(full_status, results, view_for_display(view, now), now)
        watch = self._watches.setdefault(name, GroupWatch())
        watch.observe(view, decision.sync_wait, now, self._clock.wall_s())
        return complete_status(watch, full_status, view, decision.forecast.candidates, now, advice(decision.context, self._clock.wall_s()))

    def _with_known_heartbeat_age(self, member: MemberStatus, now: Instant) -> MemberStatus:
        """Clear the heartbeat age of a member that has not reported since this agent started, because its true age is unknown."""
        max_age_s = observer_elapsed_s(self._started_at, now) + LONG_AGO_S / 2
        has_reported = member.heartbeat_age_s is not None and member.heartbeat_age_s <= max_age_s
        return member if has_reported else replace(member, heartbeat_age_s=None)

    def readiness(self) -> tuple[bool, str]:
        """Return whether the agent is running and can reach the coordinator, with a message."""
        for name, loop in self._groups.items():
            if loop.task_error is not None:
                return False, f"the control loop of group {name} has stopped"
            if loop.decision is None:
                return False, f"group {name} has not been evaluated yet"
        if failed_groups := [name for name, sentinel in self._sentinel_groups.items() if sentinel.failed is not None]:
            return False, f"the control loop of group {failed_groups[0]} has stopped"
        if not self._is_up(self._response_age_s(self._clock.now())):
            return False, "the coordinator is unreachable"
        return True, "running"

    def usable_roles(self, group: str) -> UsableRoles | None:
        if group in self._sentinel_groups:
            return self._sentinel_groups[group].serves()
        loop = self._groups.get(group)
        return None if loop is None or loop.view is None else usable_roles(loop.fresh_view(), self._clock.now())

    def explain(self, group: str) -> Explanation | None:
        if group in self._sentinel_groups:
            status = self.group(group)
            assert status is not None
            return replace(self._sentinel_groups[group].explain(), warnings=status.warnings, findings=status.findings)
        loop = self._groups.get(group)
        status = self.group(group)
        if loop is None or loop.decision is None or status is None:
            return None
        explanation = build_explanation(group, self._node, loop.decision, loop.context.runtime_state.duplicate_names(self._clock.now()))
        errors = tuple((member.name, member.last_error) for member in status.members if member.last_error)
        writes = status.writes
        refused = f"{writes.node}: {writes.sentence}" if writes is not None and writes.cause else ""
        return replace(explanation, last_errors=errors, warnings=status.warnings, writes_refused=refused, findings=status.findings)


def complete_status(
    watch: GroupWatch, group: GroupStatus, view: View, candidates: tuple[str, ...], now: Instant, advice: Advice | None = None
) -> GroupStatus:
    """Add the write availability, lag, failover candidates, sites and verdict to the group's status, as of the last observation."""
    assert watch.writes is not None, "observe() must be called first"
    writes = watch.writes
    sites = watch.sites_of(view)
    view = view_for_display(view, now)
    writes_status = WritesStatus(
        writes.accepts_writes, writes.node, max(0.0, observer_elapsed_s(writes.since, now)), writes.sentence, _cause(writes, view)
    )
    members = tuple(_with_lag(watch, member, view, now) for member in group.members)
    status = replace(group, members=members, writes=writes_status, heirs=candidates, changed_wall_s=watch.changed_wall_s)
    return with_verdict(status if sites is None else replace(status, sites=sites.sites(view, now)), view.node, advice)


def _with_lag(watch: GroupWatch, member: MemberStatus, view: View, now: Instant) -> MemberStatus:
    member_view = view.members.get(member.name)
    if member.role is not Role.STANDBY or member_view is None or not is_fresh(member_view, view.group.renew_s, now):
        return member
    return replace(member, lag_s=watch.lag.lag_s(member_view.position, now))


def _cause(writes: WriteAvailability, view: View) -> str:
    """Return why a running primary refuses writes. An older agent names no cause, and a newer one may name one that is unknown here."""
    member = view.members.get(writes.node or "")
    if writes.accepts_writes is not False or member is None or not member.write_refusal or member.write_refusal != writes.sentence:
        return ""
    return member.refusal_cause if member.refusal_cause in tuple(RefusalCause) else RefusalCause.OTHER.value


def _local_coordination(view: View) -> CoordinationView:
    """Return the view of the coordinator in this node's own site. Each group's status shows whether the other one is reachable."""
    return view.coordination if view.standby_site is None or view.node in view.group.voters else view.standby_site.coordination


def _watchdog_status(watchdog: WatchdogClient) -> WatchdogStatus:
    """Return the status from the watchdog's greeting. Only the state of its device changes while the watchdog runs."""
    greeting = watchdog.greeting
    if greeting is None:
        return WatchdogStatus(alive=False)
    return WatchdogStatus(
        alive=True,
        pid=greeting.pid,
        memory_locked=greeting.memory_locked,
        real_time=greeting.real_time,
        oom_protected=greeting.oom_protected,
        device=greeting.device,
    )
