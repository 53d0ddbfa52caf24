"""Advances remediation runs. Every node evaluates all runs, and the node that is responsible for a step executes it.

Every node also fetches the open alerts, at least once in each period of its watch, and opens the runs that no webhook has opened.

Right before each step, the Alertmanagers are queried again and the current check results of all nodes are used. A node records a step under
a shared key before it starts it. So two nodes never start steps at the same moment, and a started step counts even if its outcome is
unknown. No step starts while the coordinator is unavailable.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from dataclasses import asdict, replace
from functools import partial

import structlog

from actions.base import ActionError
from agent.configuration.model import Configuration, Group
from agent.configuration.references.remediation_references import action_of, limits_of, node_aliases, remediation_specs, step_kind
from agent.configuration.sections.remediations import AGENT, ALL, Alerts, Remediation, Step
from agent.coordination.coordinator import Committed, Snapshot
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
    run_to_open,
    write_operation,
)
from agent.coordination.watch import Then, watch
from agent.decision.event_kind import EventKind
from agent.decision.transaction import Operation, Verb
from agent.monitoring.alertmanagers import fetch_open_alerts
from agent.monitoring.context import SubsystemContext
from agent.monitoring.silences import Silences
from agent.operations.groups import GroupOperations
from agent.policies.alert_matching import MatchedAlerts
from agent.policies.remediation import (
    Evidence,
    Limits,
    Mode,
    PastRun,
    RemediationInput,
    RemediationSpec,
    Run,
    Verdict,
    delay_reason,
    evaluate,
    spread_reason,
)
from agent.policies.step_assignment import StepAssignment, assign_step
from agent.remediation.intake import match_alerts_cooperatively
from agent.remediation.steps import execute_step
from agent.reporting.remediation_status import REMOVED, remediations_status
from agent.reporting.status import RemediationsStatus
from agent.toolkit.errors import CoordinationError, QuorateError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import cancel_and_wait
from checks.base import Status

POLL_INTERVAL_S = 2.0
"""Interval between evaluations while a run is open."""
REPEAT_S = 4 * 3600.0
"""An alert that keeps firing gets another run after this time, as with Alertmanager's default repeat_interval."""
TIMEOUT_S = 5.0
RETRY_DELAY_S = 1.0
WRITE_RETRY_TIMEOUT_S = 60.0
"""Attempts to record a step's outcome. If all fail, the next evaluation records the outcome as unknown."""

log = structlog.get_logger()

HELPED_BY_VERDICT = {Verdict.HELPED: True, Verdict.GIVE_UP: False}
"""Whether a run helped, by its final verdict. For any other verdict, that is unknown."""

RunKey = tuple[str, str]
"""The name of a remediation and of its target node."""


class Remediator:
    """This node's share of the remediation runs."""

    def __init__(self, context: SubsystemContext, groups: GroupOperations, silences: Silences) -> None:
        self._context = context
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
        self._alertmanager_warning = RepeatedWarning("remediations.alertmanager_failed", "", context.clock)
        self._node_aliases: Mapping[str, frozenset[str]] = {}
        self.first_seen: dict[str, Instant] = {}
        """When this node first saw each run, and each run's next step. Time limits use only the local clock, never another node's."""
        self._delayed_at: dict[str, Instant] = {}
        self._alert_missing_since: dict[str, Instant] = {}
        """Both by the identity of a run, as in `Run`."""
        self._held: set[str] = set()
        """The runs that this node has reported as held."""
        self._cleared: set[str] = set()
        """The ended runs whose alert this node has since seen to be gone. If it fires again, that is a new problem."""
        self._removed: set[str] = set()
        """The remediations that a reload has removed. One that this node has never had may just have been added on the others."""
        self._steps: dict[RunKey, asyncio.Task[None]] = {}
        self._loop_task: asyncio.Task[None] | None = None

    # ------------------------------------------------------------ lifecycle

    def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration, and start the evaluation loop if it has remediations."""
        self._removed = {*self._removed, *self._remediations} - configuration.remediations.keys()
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
        warning = RepeatedWarning("remediations.not_seen", "", self._context.clock)
        await watch(self._context.coordinator, KEY_PREFIX, self._on_snapshot, warning, on_error=self._on_coordinator_error)

    def _on_coordinator_error(self) -> None:
        self.status = replace(self.status, is_disconnected=True)

    async def _on_snapshot(self, snapshot: Snapshot) -> Then:
        has_open_runs = await self._advance_runs(snapshot)
        self.status = replace(self.status, is_disconnected=False)
        if not has_open_runs:
            return Then.WAIT
        await asyncio.sleep(POLL_INTERVAL_S)
        return Then.READ  # time or a check result can also affect an open run

    # ------------------------------------------------------------ evaluation

    async def _advance_runs(self, snapshot: Snapshot) -> bool:
        """Advance the runs that this node is responsible for, and return whether any run is open."""
        runs = parse_runs(snapshot)
        pause = parse_pause(snapshot)
        self.status = replace(remediations_status(runs, pause, self._specs), is_disconnected=self.status.is_disconnected)
        self._record_first_seen(runs)
        await self._prune_past_runs(runs)
        matched = await self._match_open_alerts() if self._specs else None
        if matched is not None:
            await self._open_runs(runs, *matched)
        reachable = self._context.results.reachable_nodes()
        open_runs = {key: stored for key, stored in runs.items() if stored.run.end is None and key[0] in {*self._specs, *self._removed}}
        for run_key, stored in open_runs.items():
            if run_key[0] in self._removed:
                await self._store_end(run_key, stored, replace(stored.run, end=Verdict.OVER, sentence=REMOVED, taken_by=""))
            elif stored.run.taken_by:
                await self._recover_lost_step(run_key, stored, reachable)
            else:
                await self._advance_run(run_key, stored, runs, reachable, matched, snapshot)
        return bool(open_runs)

    def _record_first_seen(self, runs: Mapping[RunKey, IndexedRun]) -> None:
        now = self._context.clock.now()
        keys = {key for stored in runs.values() for key in _timestamp_keys(stored.run)}
        self.first_seen = {key: self.first_seen.get(key, now) for key in keys}
        self._delayed_at = {key: instant for key, instant in self._delayed_at.items() if key in keys}
        self._alert_missing_since = {key: instant for key, instant in self._alert_missing_since.items() if key in keys}
        self._held &= keys
        self._cleared &= keys

    def _is_recent(self, identity: str) -> bool:
        """Return whether the run took its first step less than `valid_for` ago."""
        began_at = self.first_seen.get(_began_key(identity))
        return began_at is not None and observer_elapsed_s(began_at, self._context.clock.now()) < self._limits.valid_s

    async def _prune_past_runs(self, runs: Mapping[RunKey, IndexedRun]) -> None:
        """Delete the past remediation runs that are too old to count towards any budget.

        If they were kept, a restarted agent would mistake them for recent runs.
        """
        now = self._context.clock.now()
        longest_s = max([self._limits.budget.within_s, *(spec.budget.within_s for spec in self._specs.values())])
        for run_key, stored in runs.items():
            remaining = tuple(
                past for past in stored.run.past if observer_elapsed_s(self.first_seen[_began_key(past.identity)], now) < longest_s
            )
            if remaining != stored.run.past and stored.run.end is not None:
                await self._write(run_key, replace(stored.run, past=remaining), stored.index)

    def _is_due_again(self, run_key: RunKey, runs: Mapping[RunKey, IndexedRun]) -> bool:
        """Return whether an alert that fires needs another run after the one that has ended.

        It does if it has been gone or is old, if that was a dry run and the mode has changed, or if the checks fail again after a recovery.
        Only the node that ended the run tests the last two, so that nodes with different files do not start and end runs in a loop.
        """
        run = runs[run_key].run
        spec = self._specs[run_key[0]]
        reachable = self._context.results.reachable_nodes()
        if run.identity in self._cleared or observer_elapsed_s(self.first_seen[run.identity], self._context.clock.now()) >= REPEAT_S:
            return True
        if self._assignment(run_key, run, reachable).node != self._context.node:
            return False
        if run.end is Verdict.DRY_RUN:
            return spec.mode is not Mode.DRY_RUN
        if run.end is Verdict.GIVE_UP or not spec.confirm or not self._is_recent(run.identity):
            return False
        return not self._decision_input(run_key, runs[run_key], runs, reachable, None).unconfirmed

    async def _open_runs(self, runs: Mapping[RunKey, IndexedRun], firing: MatchedAlerts, suppressed: MatchedAlerts) -> None:
        """Open the runs that the firing alerts need. A webhook or another node that does the same fails the comparison of the index."""
        if not self._alertmanager_failures:
            ended = (key for key, stored in runs.items() if stored.run.end is not None and key[0] in self._specs)
            self._cleared |= {runs[key].run.identity for key in ended if key not in firing.wanted and key not in suppressed.wanted}
        for (name, node), alert in firing.wanted.items():
            new_run = StoredRun(self._context.clock.nonce(), alert, self._context.clock.wall_s(), is_fetched=True)
            opening = run_to_open(runs, (name, node), new_run)
            if opening is None or name not in self._specs or (name, node) in suppressed.wanted:
                continue
            if ((name, node) not in runs or self._is_due_again((name, node), runs)) and await self._write((name, node), *opening):
                sentence = f"alert {alert} is firing, and triggered remediation {name} for {node}"
                self._record_event(EventKind.REMEDIATION_CALLED, (name, node), sentence, new_run)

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
        self._alertmanager_failures = "; ".join(failures.values())
        if failures:
            self._alertmanager_warning.warn(self._alertmanager_failures)
        else:
            self._alertmanager_warning.clear()
        if alerts is None:
            return None
        match_alerts = partial(match_alerts_cooperatively, self._context.clock, tuple(self._specs.values()), self._node_aliases)
        return await match_alerts(alerts.firing), await match_alerts(alerts.suppressed)

    async def _recover_lost_step(self, run_key: RunKey, stored: IndexedRun, reachable: frozenset[str]) -> None:
        """Close a step whose agent has died or restarted. It counts as executed with an unknown outcome, and the next step may follow."""
        executor = stored.run.taken_by
        is_lost = (executor == self._context.node and run_key not in self._steps) or (
            executor not in reachable and self._context.node == min(reachable)
        )
        if is_lost:
            action = action_of(self._next_step(run_key, stored.run))
            unknown = _after_step(stored.run, action, f"the outcome of the step that {executor} started is unknown")
            await self._write(run_key, unknown, stored.index)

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
        case = self._decision_input(run_key, stored, runs, reachable, matched)
        self._note_times(run.identity, case)  # on every node, because any may become responsible
        if assignment.node != self._context.node:
            return
        if assignment.is_skipped:
            await self._skip_step(run_key, stored, f"{node} is unreachable")
            return
        verdict, reason = evaluate(case)
        if assignment.has_no_capable_node and verdict in (Verdict.BEGIN, Verdict.ASK, Verdict.DRY_RUN):
            await self._skip_step(run_key, stored, "no node that can take this step is reachable")
        elif verdict is Verdict.BEGIN:
            await self._start_step(run_key, stored, snapshot, f"{reason}; approved by {run.approved_by}" if run.approved_by else reason)
        elif verdict is Verdict.ASK:
            plan = ", then if necessary ".join(map(action_of, steps[run.next_step :]))
            awaiting_approval = replace(
                run, is_asking=True, waiting_for="", sentence=f"waiting for approval to {plan}"[:MAX_MESSAGE_LENGTH]
            )
            if awaiting_approval != run and await self._write(run_key, awaiting_approval, stored.index) and not run.is_asking:
                sentence = f"approval needed to {plan} for {node} (remediation {name}, alert {run.alert})"
                self._record_event(EventKind.REMEDIATION_ASKS, run_key, sentence, run)
        elif verdict is Verdict.WAIT:
            await self._keep_waiting(run_key, stored, case, reason)
        else:
            sentence = f"would {action_of(step)} now, but the mode is dry_run" if verdict is Verdict.DRY_RUN else reason
            await self._end_run(run_key, stored, verdict, sentence, case)

    def _note_times(self, identity: str, case: RemediationInput) -> None:
        if delay_reason(case):
            self._delayed_at[identity] = case.now
        if case.evidence.is_active is False:
            self._alert_missing_since.setdefault(identity, case.now)
        elif case.evidence.is_active:
            self._alert_missing_since.pop(identity, None)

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
        results = self._context.results.reported_checks()
        unhealthy = _nodes_with_status(results, Status.UNHEALTHY)
        complete = {check: {name: report.for_gates for name, report in by_node.items()} for check, by_node in results.items()}
        passing = _nodes_with_status(complete, Status.HEALTHY, Status.DEGRADED)
        if AGENT not in results:
            is_gone = node not in reachable and not self._groups.led_by(node)
            unhealthy[AGENT] = frozenset({node} if is_gone else ())
            passing[AGENT] = reachable & {node}
        has_acted = any(past.identity == run.identity for past in run.past)
        started_at = self.first_seen[f"{run.identity} {run.next_step}"] if has_acted else None
        past = tuple(
            PastRun(other, target, self.first_seen[_began_key(past_run.identity)], past_run.helped)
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
                for check, by_node in complete.items()
                if by_node and all(report.status is Status.HEALTHY for report in by_node.values())
            ),
            alert_only=frozenset(check for check, by_node in results.items() if any(map(_fails_without_trigger, by_node.values()))),
            alerting_nodes=1 if matched is None else len(matched[0].nodes),
            running_steps=sum(bool(other.run.taken_by) for other in runs.values()),
            paused_by=self.status.paused,
            busy_reason=self._groups.busy_reason(node),
            past_runs=past,
            unknown_reason=self._alertmanager_failures if matched is None else "",
        )
        state = Run(
            node,
            self.first_seen[run.identity],
            run.next_step,
            started_at,
            bool(run.approved_by),
            self._delayed_at.get(run.identity),
            self._alert_missing_since.get(run.identity),
            run.has_only_errors,
        )
        return RemediationInput(self._specs[name], self._limits, state, evidence, self._context.clock.now())

    # ------------------------------------------------------------ acting

    async def _keep_waiting(self, run_key: RunKey, stored: IndexedRun, case: RemediationInput, reason: str) -> None:
        """Store why the run waits. An approval does not outlast a long delay, because the operator gave it under other conditions."""
        run = replace(stored.run, waiting_for=reason[:MAX_MESSAGE_LENGTH])
        waited_s = observer_elapsed_s(case.run.step_ended_at or case.run.arrived_at, case.now)
        if (run.approved_by or run.is_asking) and delay_reason(case) and waited_s >= case.limits.valid_s:
            run = replace(run, approved_by="", is_asking=False, sentence="")
        if run != stored.run:
            await self._write(run_key, run, stored.index)
        if reason == spread_reason(case) and run.identity not in self._held:
            self._held.add(run.identity)
            sentence = f"remediation {run_key[0]} for {run_key[1]} (alert {run.alert}) is held back: {reason}"
            self._record_event(EventKind.REMEDIATION_HELD, run_key, sentence, run)

    async def _skip_step(self, run_key: RunKey, stored: IndexedRun, reason: str) -> None:
        run = stored.run
        action = action_of(self._next_step(run_key, run))
        if await self._write(run_key, _after_step(run, action, f"step skipped because {reason}", has_failed=True), stored.index):
            self._record_event(EventKind.REMEDIATION_STEP, run_key, f"did not {action} because {reason} (alert {run.alert})", run)

    async def _start_step(self, run_key: RunKey, stored: IndexedRun, snapshot: Snapshot, reason: str) -> None:
        run = stored.run
        step = self._remediations[run_key[0]].steps[stored.run.next_step]
        past = run.past
        if all(past_run.identity != run.identity for past_run in past):
            past = (*past, StoredPastRun(run.identity, self._context.clock.wall_s()))
        started = replace(run, taken_by=self._context.node, past=past, waiting_for="", replaces=None)
        step_key_entry = snapshot.entries.get(STEP_GUARD_KEY)
        operations = (
            write_operation(*run_key, started, stored.index),
            Operation(
                Verb.CAS, STEP_GUARD_KEY, index=0 if step_key_entry is None else step_key_entry.index, value=b'"%s"' % run.identity.encode()
            ),
        )
        outcome = await self._context.coordinator.transact(operations, TIMEOUT_S)
        if isinstance(outcome, Committed):
            task = asyncio.create_task(
                self._execute_step(run_key, IndexedRun(started, outcome.index), step, reason), name=f"remediation {run_key[0]}"
            )
            self._steps[run_key] = task
            task.add_done_callback(lambda _: self._steps.pop(run_key, None))

    async def _execute_step(self, run_key: RunKey, stored: IndexedRun, step: Step, reason: str) -> None:
        run = stored.run
        started_at = self._context.clock.now()
        action = action_of(step)
        has_failed = True
        try:
            message = await execute_step(step, run_key[1], self._groups.switch_over)
            has_failed = False
        except (ActionError, QuorateError) as error:
            message = f"the step failed: {error}"
        except Exception:
            log.exception("task.failed", task=f"remediation {run_key[0]}")
            message = f"the step failed with an internal error. See the log on {self._context.node}"
        took_s = round(observer_elapsed_s(started_at, self._context.clock.now()), 1)
        self._record_event(
            EventKind.REMEDIATION_STEP, run_key, f"{message} (alert {run.alert})", run, step=run.next_step + 1, why=reason, took_s=took_s
        )
        done = _after_step(run, action, message, has_failed=has_failed)
        with contextlib.suppress(CoordinationError):
            polling = Polling(WRITE_RETRY_TIMEOUT_S, RETRY_DELAY_S)
            await polling.retry(lambda: self._write(run_key, done, stored.index), CoordinationError)

    async def _end_run(self, run_key: RunKey, stored: IndexedRun, verdict: Verdict, sentence: str, case: RemediationInput) -> None:
        is_fixed = case.has_recovered or not case.spec.confirm
        run = stored.run
        past = tuple(
            replace(past_run, helped=HELPED_BY_VERDICT.get(verdict)) if past_run.identity == run.identity else past_run
            for past_run in run.past
        )
        ended = replace(run, end=verdict, sentence=sentence[:MAX_MESSAGE_LENGTH], past=past)
        ended = replace(ended, is_unconfirmed=verdict is Verdict.HELPED and not case.spec.confirm)
        kept = None
        if verdict is Verdict.OVER and is_fixed and run.replaces is not None and self._is_recent(run.replaces.identity):
            kept = StoredRun(**asdict(run.replaces), end=Verdict.HELPED, past=past, earlier=run.earlier)
        await self._store_end(run_key, stored, ended, kept)

    async def _store_end(self, run_key: RunKey, stored: IndexedRun, ended: StoredRun, kept: StoredRun | None = None) -> None:
        """Record the end of a run. `kept` is stored in its place."""
        if await self._write(run_key, kept or replace(ended, waiting_for="", replaces=None), stored.index):
            sentence = f"remediation {run_key[0]} for {run_key[1]} (alert {ended.alert}) ended: {ended.account}"
            self._record_event(
                EventKind.REMEDIATION_ENDED, run_key, sentence, ended, outcome=str(ended.end), failed_steps=len(ended.errors)
            )

    async def _write(self, run_key: RunKey, run: StoredRun, index: int) -> bool:
        """Write the run if its index is unchanged, and return whether it was. The next evaluation picks up a concurrent change."""
        return isinstance(await self._context.coordinator.transact((write_operation(*run_key, run, index),), TIMEOUT_S), Committed)

    def _record_event(self, kind: EventKind, run_key: RunKey, sentence: str, run: StoredRun, **fields: str | float) -> None:
        self._context.audit.note(kind, None, None, sentence, run=run.identity, remediation=run_key[0], node=run_key[1], **fields)


def _nodes_with_status(results: Mapping[str, Mapping[str, ReportedCheck]], *statuses: Status) -> dict[str, frozenset[str]]:
    return {check: frozenset(node for node, report in by_node.items() if report.status in statuses) for check, by_node in results.items()}


def _fails_without_trigger(report: ReportedCheck) -> bool:
    return report.is_alert_only or (report.gate_status is Status.UNHEALTHY and report.status is not Status.UNHEALTHY)


def _timestamp_keys(run: StoredRun) -> tuple[str, ...]:
    """Return the keys under which `first_seen` stores the times for a remediation run, its next step and its past runs."""
    return run.identity, f"{run.identity} {run.next_step}", *(_began_key(past.identity) for past in run.past)


def _began_key(identity: str) -> str:
    return f"{identity} began"


def _after_step(run: StoredRun, action: str, sentence: str, *, has_failed: bool = False) -> StoredRun:
    line = f"step {run.next_step + 1} ({action}): {sentence}"[:MAX_MESSAGE_LENGTH]
    run = replace(run, steps=(*run.steps, line), errors=(*run.errors, line) if has_failed else run.errors)
    return replace(run, next_step=run.next_step + 1, taken_by="", waiting_for="", sentence=sentence[:MAX_MESSAGE_LENGTH])
