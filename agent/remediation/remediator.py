"""Advances remediation runs. Every node evaluates all runs, and the node that is responsible for a step executes it.

Right before each step, the Alertmanagers are queried again and the current check results of all nodes are used. A node records a step under
a shared key before it starts it. So two nodes never start steps at the same moment, and a started step counts even if its outcome is
unknown. No step starts while the coordinator is unavailable.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial

import structlog

from actions.base import ActionError
from actions.command import inherited_environment, run_checked
from actions.docker_engine import DockerEngine
from actions.http_exchange import Request, send
from agent.configuration.model import Configuration, Group
from agent.configuration.remediation_references import action_of, limits_of, node_aliases, remediation_specs, step_kind
from agent.configuration.remediations import AGENT, ALL, Alerts, Call, Remediation, Restart, Step
from agent.coordination.coordinator import Committed, Coordinator, Snapshot
from agent.coordination.health_report import ReportedCheck
from agent.coordination.remediation_runs import (
    KEY_PREFIX,
    MAX_MESSAGE_LENGTH,
    STEP_GUARD_KEY,
    IndexedRun,
    StoredPastRun,
    StoredRun,
    parse_pause,
    parse_runs,
    write_operation,
)
from agent.coordination.watch import Then, watch
from agent.daemon.group_operations import GroupOperations
from agent.decision.event_kind import EventKind
from agent.decision.transaction import Operation, Verb
from agent.monitoring.gates import GateKeeper
from agent.monitoring.silences import Silences
from agent.policies.alert_matching import MatchedAlerts
from agent.policies.remediation import Evidence, Limits, Mode, PastRun, RemediationInput, RemediationSpec, Run, Verdict, evaluate
from agent.policies.step_assignment import StepAssignment, assign_step
from agent.remediation.alertmanagers import fetch_open_alerts
from agent.remediation.intake import match_alerts_cooperatively
from agent.reporting.events import EventLog
from agent.reporting.remediation_status import remediations_status
from agent.reporting.status import RemediationsStatus
from agent.toolkit.clock import Clock
from agent.toolkit.docker_client import ContainerState
from agent.toolkit.errors import CoordinationError, QuorateError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import cancel_and_wait
from checks.base import Status

POLL_INTERVAL_S = 2.0
"""Interval between evaluations while a run is open."""
TIMEOUT_S = 5.0
RETRY_DELAY_S = 1.0
MAX_WRITE_ATTEMPTS = 60
"""Attempts to record a step's outcome. If all fail, the next evaluation records the outcome as unknown."""

log = structlog.get_logger()

HELPED_BY_VERDICT = {Verdict.HELPED: True, Verdict.GIVE_UP: False}
"""Whether a run helped, by its final verdict. For any other verdict, that is unknown."""

RunKey = tuple[str, str]
"""The name of a remediation and of its target node."""


class Remediator:
    """This node's share of the remediation runs."""

    def __init__(
        self,
        node: str,
        clock: Clock,
        coordinator: Coordinator,
        gates: GateKeeper,
        audit: EventLog,
        groups: GroupOperations,
        silences: Silences,
    ) -> None:
        self._node = node
        self._clock = clock
        self._coordinator = coordinator
        self._gates = gates
        self._audit = audit
        self._groups = groups
        self._silences = silences
        self._remediations: Mapping[str, Remediation] = {}
        self._specs: Mapping[str, RemediationSpec] = {}
        self._group_sections: Mapping[str, Group] = {}
        self.status = RemediationsStatus("", ())
        """The open runs and the pause state, as of the last evaluation."""
        self._limits = Limits()
        self._alerts = Alerts()
        self._alertmanager_failures = ""
        self._alertmanager_warning = RepeatedWarning("remediations.alertmanager_failed", "", clock)
        self._node_aliases: Mapping[str, frozenset[str]] = {}
        self.first_seen: dict[str, Instant] = {}
        """When this node first saw each run, and each run's next step. Time limits use only the local clock, never another node's."""
        self._reviewed: dict[RunKey, str] = {}
        """The dry runs whose alerts had stopped firing when the mode changed."""
        self._steps: dict[RunKey, asyncio.Task[None]] = {}
        self._loop_task: asyncio.Task[None] | None = None

    # ------------------------------------------------------------ lifecycle

    def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration, and start the evaluation loop if it has remediations."""
        self._remediations = configuration.remediations
        self._specs = {spec.name: spec for spec in remediation_specs(configuration)}
        self._limits = limits_of(configuration)
        self._node_aliases = node_aliases(configuration)
        self._alerts = configuration.alerts
        self._group_sections = configuration.groups
        if self._specs and self._loop_task is None:
            self._loop_task = start_loop(self._loop, "remediations")

    async def stop(self) -> None:
        """Stop evaluating runs and cancel the running steps. Their outcomes are later recorded as unknown."""
        await cancel_and_wait(*self._steps.values(), self._loop_task, timeout_s=TIMEOUT_S)

    async def _loop(self) -> None:
        await watch(self._coordinator, KEY_PREFIX, self._on_snapshot, RepeatedWarning("remediations.not_seen", "", self._clock))

    async def _on_snapshot(self, snapshot: Snapshot) -> Then:
        if not await self._advance_runs(snapshot):
            return Then.WAIT
        await asyncio.sleep(POLL_INTERVAL_S)
        return Then.READ  # time or a check result can also affect an open run

    # ------------------------------------------------------------ evaluation

    async def _advance_runs(self, snapshot: Snapshot) -> bool:
        """Advance the runs that this node is responsible for, and return whether any run is open."""
        runs = parse_runs(snapshot)
        pause = parse_pause(snapshot)
        self.status = remediations_status(runs, pause)
        self._record_first_seen(runs)
        await self._prune_past_runs(runs)
        await self._repeat_dry_runs(runs)
        open_runs = {run_key: stored for run_key, stored in runs.items() if stored.run.end is None and run_key[0] in self._specs}
        if not open_runs:
            return False
        reachable = self._gates.reachable_nodes()
        matched = await self._match_open_alerts() if any(not stored.run.taken_by for stored in open_runs.values()) else None
        for run_key, stored in open_runs.items():
            if run_key[0] not in self._remediations:  # the configuration was reloaded meanwhile
                continue
            if stored.run.taken_by:
                await self._recover_lost_step(run_key, stored, reachable)
            else:
                await self._advance_run(run_key, stored, runs, reachable, matched, snapshot)
        return True

    def _record_first_seen(self, runs: Mapping[RunKey, IndexedRun]) -> None:
        now = self._clock.now()
        keys = {key for stored in runs.values() for key in _timestamp_keys(stored.run)}
        self.first_seen = {key: self.first_seen.get(key, now) for key in keys}

    async def _prune_past_runs(self, runs: Mapping[RunKey, IndexedRun]) -> None:
        """Delete the past remediation runs that are too old to count towards any budget.

        If they were kept, a restarted agent would mistake them for recent runs.
        """
        now = self._clock.now()
        longest_s = max([self._limits.budget.within_s, *(spec.budget.within_s for spec in self._specs.values())])
        for run_key, stored in runs.items():
            remaining = tuple(past for past in stored.run.past if observer_elapsed_s(self.first_seen[past.identity], now) < longest_s)
            if remaining != stored.run.past and stored.run.end is not None:
                await self._write(run_key, replace(stored.run, past=remaining), stored.index)

    async def _repeat_dry_runs(self, runs: Mapping[RunKey, IndexedRun]) -> None:
        """Start a real run for each finished dry run, if the remediation is no longer in dry-run mode and the alert is still firing.

        Otherwise nothing would happen until Alertmanager resends the alert after its repeat_interval. Only the node that ended the dry run
        does this, so that nodes with different configuration files do not start and end runs in a loop.
        """
        due = {
            run_key: stored
            for run_key, stored in runs.items()
            if stored.run.end is Verdict.DRY_RUN
            and run_key[0] in self._specs
            and self._specs[run_key[0]].mode is not Mode.DRY_RUN
            and self._reviewed.get(run_key) != stored.run.identity
            and self._assignment(run_key, stored.run, self._gates.reachable_nodes()).node == self._node
        }
        if not due or (matched := await self._match_open_alerts()) is None:
            return
        for (name, node), stored in due.items():
            if (alert := matched[0].wanted.get((name, node))) is None:
                self._reviewed[name, node] = stored.run.identity
                continue
            run = StoredRun(self._clock.nonce(), alert, self._clock.wall_s(), past=stored.run.past)
            if await self._write((name, node), run, stored.index):
                sentence = f"alert {alert} is still firing after the dry run, and triggered remediation {name} for {node}"
                self._record_event(EventKind.REMEDIATION_CALLED, (name, node), sentence, run)

    def _next_step(self, run_key: RunKey, run: StoredRun) -> Step | None:
        steps = self._remediations[run_key[0]].steps
        return steps[run.next_step] if run.next_step in range(len(steps)) else None

    def _assignment(self, run_key: RunKey, run: StoredRun, reachable: frozenset[str]) -> StepAssignment:
        """Return which node is responsible for the run's next step."""
        step = self._next_step(run_key, run)
        switchover_group = None if step is None else step.switchover
        groups = (
            group
            for name, group in self._group_sections.items()
            if name == switchover_group or (switchover_group == ALL and run_key[1] in group.members)
        )
        in_groups = reachable.intersection(*({*group.members, *group.witnesses} for group in groups))
        return assign_step(None if step is None else step_kind(step), run_key[1], reachable, in_groups)

    async def _match_open_alerts(self) -> tuple[MatchedAlerts, MatchedAlerts] | None:
        """Return the matches of the firing alerts and of the suppressed alerts, or None if no Alertmanager responds."""
        alerts, failures = await fetch_open_alerts(self._alerts, (spec.matchers for spec in self._specs.values()))
        self._alertmanager_failures = "; ".join(failures)
        if failures:
            self._alertmanager_warning.warn(self._alertmanager_failures)
        else:
            self._alertmanager_warning.clear()
        if alerts is None:
            return None
        match_alerts = partial(match_alerts_cooperatively, self._clock, tuple(self._specs.values()), self._node_aliases)
        return await match_alerts(alerts.firing), await match_alerts(alerts.suppressed)

    async def _recover_lost_step(self, run_key: RunKey, stored: IndexedRun, reachable: frozenset[str]) -> None:
        """Close a step whose agent has died or restarted. It counts as executed with an unknown outcome, and the next step may follow."""
        executor = stored.run.taken_by
        is_lost = (executor == self._node and run_key not in self._steps) or (executor not in reachable and self._node == min(reachable))
        if is_lost:
            await self._write(run_key, _after_step(stored.run, f"the outcome of the step that {executor} started is unknown"), stored.index)

    async def _advance_run(
        self,
        run_key: RunKey,
        stored: IndexedRun,
        runs: Mapping[RunKey, IndexedRun],
        reachable: frozenset[str],
        matched: tuple[MatchedAlerts, MatchedAlerts] | None,
        snapshot: Snapshot,
    ) -> None:
        """Decide what happens to an open run next and carry that out, if this node is responsible for it."""
        name, node = run_key
        run = stored.run
        steps = self._remediations[name].steps
        step = self._next_step(run_key, run)
        assignment = self._assignment(run_key, run, reachable)
        if assignment.node != self._node:
            return
        if assignment.is_skipped:
            await self._skip_step(run_key, stored, f"{node} is unreachable")
            return
        verdict, reason = evaluate(self._decision_input(run_key, stored, runs, reachable, matched))
        if assignment.has_no_capable_node and verdict in (Verdict.BEGIN, Verdict.ASK, Verdict.DRY_RUN):
            await self._skip_step(run_key, stored, "no node that can take this step is reachable")
        elif verdict is Verdict.BEGIN:
            await self._start_step(run_key, stored, snapshot, f"{reason}; approved by {run.approved_by}" if run.approved_by else reason)
        elif verdict is Verdict.ASK:
            plan = ", then if necessary ".join(map(action_of, steps[run.next_step :]))
            awaiting_approval = replace(run, is_asking=True, sentence=f"waiting for approval to {plan}"[:MAX_MESSAGE_LENGTH])
            if awaiting_approval != run and await self._write(run_key, awaiting_approval, stored.index):
                sentence = f"approval needed to {plan} for {node} (remediation {name}, alert {run.alert})"
                self._record_event(EventKind.REMEDIATION_ASKS, run_key, sentence, run)
        elif verdict is not Verdict.WAIT:
            sentence = f"would {action_of(step)} now, but the mode is dry_run" if verdict is Verdict.DRY_RUN else reason
            await self._end_run(run_key, stored, verdict, sentence)

    def _decision_input(
        self,
        run_key: RunKey,
        stored: IndexedRun,
        runs: Mapping[RunKey, IndexedRun],
        reachable: frozenset[str],
        matched: tuple[MatchedAlerts, MatchedAlerts] | None,
    ) -> RemediationInput:
        name, node = run_key
        run = stored.run
        results = self._gates.reported_checks()
        unhealthy = _nodes_with_status(results, Status.UNHEALTHY)
        passing = _nodes_with_status(results, Status.HEALTHY, Status.DEGRADED)
        if AGENT not in results:
            is_gone = node not in reachable and not self._groups.led_by(node)
            unhealthy[AGENT] = frozenset({node} if is_gone else ())
            passing[AGENT] = reachable & {node}
        has_acted = any(past.identity == run.identity for past in run.past)
        started_at = self.first_seen[f"{run.identity} {run.next_step}"] if has_acted else None
        past = tuple(
            PastRun(other, target, self.first_seen[past_run.identity], past_run.helped)
            for (other, target), other_stored in runs.items()
            for past_run in other_stored.run.past
            if past_run.identity != run.identity
        )
        evidence = Evidence(
            is_active=None if matched is None else run_key in matched[0].wanted or run_key in matched[1].wanted,
            is_suppressed=matched is not None and run_key in matched[1].wanted,
            silenced=frozenset(silence.check for silence in self._silences.active()),
            unhealthy=unhealthy,
            passing=passing,
            healthy=frozenset(
                check
                for check, by_node in results.items()
                if by_node and all(report.status is Status.HEALTHY for report in by_node.values())
            ),
            alerting_nodes=1 if matched is None else len(matched[0].nodes),
            running_steps=sum(bool(other.run.taken_by) for other in runs.values()),
            paused_by=self.status.paused,
            busy_reason=self._groups.busy_reason(node),
            past_runs=past,
            unknown_reason=self._alertmanager_failures if matched is None else "",
        )
        state = Run(node, self.first_seen[run.identity], run.next_step, started_at, bool(run.approved_by))
        return RemediationInput(self._specs[name], self._limits, state, evidence, self._clock.now())

    # ------------------------------------------------------------ acting

    async def _skip_step(self, run_key: RunKey, stored: IndexedRun, reason: str) -> None:
        run = stored.run
        action = action_of(self._next_step(run_key, run))
        if await self._write(run_key, _after_step(run, f"step skipped because {reason}"), stored.index):
            self._record_event(EventKind.REMEDIATION_STEP, run_key, f"did not {action} because {reason} (alert {run.alert})", run)

    async def _start_step(self, run_key: RunKey, stored: IndexedRun, snapshot: Snapshot, reason: str) -> None:
        run = stored.run
        step = self._remediations[run_key[0]].steps[stored.run.next_step]
        past = run.past
        if all(past_run.identity != run.identity for past_run in past):
            past = (*past, StoredPastRun(run.identity, self._clock.wall_s()))
        started = replace(run, taken_by=self._node, past=past)
        step_key_entry = snapshot.entries.get(STEP_GUARD_KEY)
        operations = (
            write_operation(*run_key, started, stored.index),
            Operation(
                Verb.CAS, STEP_GUARD_KEY, index=0 if step_key_entry is None else step_key_entry.index, value=b'"%s"' % run.identity.encode()
            ),
        )
        outcome = await self._coordinator.transact(operations, TIMEOUT_S)
        if isinstance(outcome, Committed):
            task = asyncio.create_task(
                self._execute_step(run_key, IndexedRun(started, outcome.index), step, reason), name=f"remediation {run_key[0]}"
            )
            self._steps[run_key] = task
            task.add_done_callback(lambda _: self._steps.pop(run_key, None))

    async def _execute_step(self, run_key: RunKey, stored: IndexedRun, step: Step, reason: str) -> None:
        run = stored.run
        started_at = self._clock.now()
        try:
            message = await execute_step(step, run_key[1], self._groups.switch_over)
        except (ActionError, QuorateError) as error:
            message = f"the step failed: {error}"
        except Exception:
            log.exception("task.failed", task=f"remediation {run_key[0]}")
            message = f"the step failed with an internal error. See the log on {self._node}"
        took_s = round(observer_elapsed_s(started_at, self._clock.now()), 1)
        self._record_event(
            EventKind.REMEDIATION_STEP, run_key, f"{message} (alert {run.alert})", run, step=run.next_step + 1, why=reason, took_s=took_s
        )
        for _ in range(MAX_WRITE_ATTEMPTS):
            with contextlib.suppress(CoordinationError):
                await self._write(run_key, _after_step(run, message), stored.index)
                return
            await asyncio.sleep(RETRY_DELAY_S)

    async def _end_run(self, run_key: RunKey, stored: IndexedRun, verdict: Verdict, sentence: str) -> None:
        run = stored.run
        past = tuple(
            replace(past_run, helped=HELPED_BY_VERDICT.get(verdict)) if past_run.identity == run.identity else past_run
            for past_run in run.past
        )
        if await self._write(run_key, replace(run, end=verdict, sentence=sentence[:MAX_MESSAGE_LENGTH], past=past), stored.index):
            self._record_event(
                EventKind.REMEDIATION_ENDED,
                run_key,
                f"remediation {run_key[0]} for {run_key[1]} (alert {run.alert}) ended: {sentence}",
                run,
                outcome=verdict.value,
            )

    async def _write(self, run_key: RunKey, run: StoredRun, index: int) -> bool:
        """Write the run if its index is unchanged, and return whether it was. The next evaluation picks up a concurrent change."""
        return isinstance(await self._coordinator.transact((write_operation(*run_key, run, index),), TIMEOUT_S), Committed)

    def _record_event(self, kind: EventKind, run_key: RunKey, sentence: str, run: StoredRun, **fields: str | float) -> None:
        self._audit.note(kind, None, None, sentence, run=run.identity, remediation=run_key[0], node=run_key[1], **fields)


def _nodes_with_status(results: Mapping[str, Mapping[str, ReportedCheck]], *statuses: Status) -> dict[str, frozenset[str]]:
    return {check: frozenset(node for node, report in by_node.items() if report.status in statuses) for check, by_node in results.items()}


def _timestamp_keys(run: StoredRun) -> tuple[str, ...]:
    """Return the keys under which `first_seen` stores the times for a remediation run, its next step and its past runs."""
    return run.identity, f"{run.identity} {run.next_step}", *(past.identity for past in run.past)


def _after_step(run: StoredRun, sentence: str) -> StoredRun:
    return replace(run, next_step=run.next_step + 1, taken_by="", sentence=sentence[:MAX_MESSAGE_LENGTH])


# ------------------------------------------------------------------ steps
#
# Executes one remediation step, on this host or through a webhook. It makes no decisions. Only targets named in the configuration are
# touched. Alert labels are never passed to a command or a URL.

RESTART_TIMEOUT_S = 60.0
"""Time allowed for a systemd unit to restart and report that it is running."""
STOP_GRACE_S = 10.0
REQUEST_TIMEOUT_S = 5.0
NOT_RESTARTABLE = frozenset({ContainerState.PAUSED, ContainerState.REMOVING, ContainerState.MISSING})

SwitchOver = Callable[[str, str], Awaitable[str]]
"""Takes a group and a node, and switches the group over if that node leads it. Returns a message, or raises QuorateError."""


async def execute_step(step: Step, node: str, switch_over: SwitchOver) -> str:
    """Execute the step for `node` and return a description of what was done. Raises ActionError or QuorateError."""
    if step.restart is not None:
        return await _restart(step.restart)
    if step.command is not None:
        args = step.command.run
        output = await run_checked(args[0], args, inherited_environment(), step.command.timeout)
        return f"{args[0]} succeeded{f': {output}' if output else ''}"
    if step.switchover is not None:
        return await switch_over(step.switchover, node)
    if step.webhook is not None:
        return await _call_webhook(step.webhook, node)
    raise ActionError("this version of quorate does not support the step")


async def _restart(target: Restart) -> str:
    if target.container is None:
        assert target.unit is not None
        await run_checked("systemctl", ("systemctl", "restart", "--", target.unit), inherited_environment(), RESTART_TIMEOUT_S)
        return f"restarted {target.unit}"
    engine = DockerEngine(target.host, REQUEST_TIMEOUT_S)
    state = (await engine.inspect(target.container)).state
    if state in NOT_RESTARTABLE:
        raise ActionError(f"container {target.container} was not restarted because it is {state.value}")
    await engine.restart(target.container, STOP_GRACE_S)
    return f"restarted container {target.container}"


async def _call_webhook(webhook: Call, node: str) -> str:
    request = Request(webhook.method, webhook.url.replace("{node}", node), headers_file=webhook.headers_file, tls=webhook.client_tls)
    return await send("the webhook", request, REQUEST_TIMEOUT_S)
