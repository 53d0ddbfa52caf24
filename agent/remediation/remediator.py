"""Advances remediation runs. Every node evaluates all runs, and the node that is responsible for a step executes it.

Right before each step, the Alertmanagers are queried again and the current check results of all nodes are used. A node records a step under
a shared key before it starts it. So two nodes never start steps at the same moment, and a started step counts even if its outcome is
unknown. No step starts while the coordinator is unavailable.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import structlog

from actions.base import ActionError
from agent.configuration.model import Configuration, Group
from agent.configuration.remediation_references import action_of, limits_of, places_of, remediation_specs, way_of
from agent.configuration.remediations import AGENT, ALL, Alerts, Remediation, Step
from agent.coordination.coordinator import Committed, Coordinator, Snapshot
from agent.coordination.health_report import ReportedCheck
from agent.coordination.remediation_runs import FOLDER, MAX_SENTENCE, TURN_KEY, KeptRun, StoredPast, StoredRun, pause_in, runs_in, writing
from agent.decision.event_kind import EventKind
from agent.decision.transaction import Operation, Verb
from agent.groups import Groups
from agent.monitoring.gates import GateKeeper
from agent.policies.alert_calls import MatchedAlerts
from agent.policies.remediation import Evidence, Limits, Mode, PastRun, RemediationInput, RemediationSpec, Run, Verdict, judge
from agent.policies.remediation_turn import Turn, turn_of
from agent.remediation.alertmanagers import ask_open_alerts
from agent.remediation.intake import calls_in_turns
from agent.remediation.steps import take_step
from agent.reporting.events import EventLog
from agent.reporting.remediation_status import remediations_status
from agent.reporting.status import RemediationsStatus
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, QuorateError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from checks.base import Status

LOOK_S = 2.0
"""Interval between evaluations while a run is open."""
WAIT_S = 10.0
ASK_S = 5.0
TRY_AGAIN_S = 1.0
TRIES = 60
"""Attempts to record a step's outcome. If all fail, the next evaluation records the outcome as unknown."""

log = structlog.get_logger()

HELPED = {Verdict.HELPED: True, Verdict.GIVE_UP: False}
"""Whether a run helped, by its final verdict. For any other verdict, that is unknown."""

Where = tuple[str, str]
"""The name of a remediation and of its target node."""


class Remediator:
    """This node's share of the remediation runs."""

    def __init__(self, node: str, clock: Clock, coordinator: Coordinator, gates: GateKeeper, audit: EventLog, groups: Groups) -> None:
        self._node = node
        self._clock = clock
        self._coordinator = coordinator
        self._gates = gates
        self._audit = audit
        self._groups = groups
        self._given: Mapping[str, Remediation] = {}
        self._specs: Mapping[str, RemediationSpec] = {}
        self._group_sections: Mapping[str, Group] = {}
        self.status = RemediationsStatus("", ())
        """The open runs and the pause state, as of the last evaluation."""
        self._limits = Limits()
        self._alerts = Alerts()
        self._alertmanager_failures = ""
        self._alertmanager_warning = RepeatedWarning("remediations.alertmanager_failed", "", clock)
        self._places: Mapping[str, frozenset[str]] = {}
        self.dated: dict[str, Instant] = {}
        """When this node first saw each run, and each run's next step. Time limits use only the local clock, never another node's."""
        self._reviewed: dict[Where, str] = {}
        """The dry runs whose alerts had stopped firing when the mode changed."""
        self._steps: dict[Where, asyncio.Task[None]] = {}
        self._life: asyncio.Task[None] | None = None

    # ------------------------------------------------------------ lifecycle

    def take(self, configuration: Configuration) -> None:
        """Apply a new configuration, and start the evaluation loop if it has remediations."""
        self._given = configuration.remediations
        self._specs = {spec.name: spec for spec in remediation_specs(configuration)}
        self._limits = limits_of(configuration)
        self._places = places_of(configuration)
        self._alerts = configuration.alerts
        self._group_sections = configuration.groups
        if self._specs and self._life is None:
            self._life = start_loop(self._live, "remediations")

    async def stop(self) -> None:
        """Stop evaluating runs and cancel the running steps. Their outcomes are later recorded as unknown."""
        tasks = [*self._steps.values(), *([] if self._life is None else [self._life])]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=ASK_S)

    async def _live(self) -> None:
        trouble = RepeatedWarning("remediations.not_seen", "", self._clock)
        index = 0
        while True:
            try:
                snapshot = await self._coordinator.wait(FOLDER, index, WAIT_S)
                is_open = await self._look(snapshot)
                trouble.over()
            except CoordinationError as error:
                trouble.tell(str(error))
                await asyncio.sleep(TRY_AGAIN_S)
                continue
            index = snapshot.index
            if is_open:
                await asyncio.sleep(LOOK_S)
                index = 0  # do not wait for a change: time or a check result can also affect an open run

    # ------------------------------------------------------------ evaluation

    async def _look(self, snapshot: Snapshot) -> bool:
        """Advance the runs that this node is responsible for, and return whether any run is open."""
        runs = runs_in(snapshot)
        pause = pause_in(snapshot)
        self.status = remediations_status(runs, pause)
        self._note_times(runs)
        await self._forget(runs)
        await self._repeat_dry_runs(runs)
        mine = {where: kept for where, kept in runs.items() if kept.run.end is None and where[0] in self._specs}
        if not mine:
            return False
        living = self._gates.living()
        calls = await self._open_calls() if any(not kept.run.taken_by for kept in mine.values()) else None
        for where, kept in mine.items():
            if where[0] not in self._given:  # the configuration was reloaded meanwhile
                continue
            if kept.run.taken_by:
                await self._clear_up(where, kept, living)
            else:
                await self._carry_on(where, kept, runs, living, calls, snapshot)
        return True

    def _note_times(self, runs: Mapping[Where, KeptRun]) -> None:
        now = self._clock.now()
        marks = {mark for kept in runs.values() for mark in _marks(kept.run)}
        self.dated = {mark: self.dated.get(mark, now) for mark in marks}

    async def _forget(self, runs: Mapping[Where, KeptRun]) -> None:
        """Remove the past runs that no budget counts any more. After a restart, an agent would mistake them for recent ones."""
        now = self._clock.now()
        longest_s = max([self._limits.budget.within_s, *(spec.budget.within_s for spec in self._specs.values())])
        for where, kept in runs.items():
            left = tuple(past for past in kept.run.past if observer_elapsed_s(self.dated[past.identity], now) < longest_s)
            if left != kept.run.past and kept.run.end is not None:
                await self._write(where, replace(kept.run, past=left), kept.index)

    async def _repeat_dry_runs(self, runs: Mapping[Where, KeptRun]) -> None:
        """Open a new run for each dry run whose remediation has left that mode and whose alert is still firing.

        Alertmanager would resend the alert only after its repeat_interval. Only the node that ended the dry run does this, so that nodes
        with different files do not open and end runs in a loop.
        """
        due = {
            where: kept
            for where, kept in runs.items()
            if kept.run.end is Verdict.TELL
            and where[0] in self._specs
            and self._specs[where[0]].mode is not Mode.DRY_RUN
            and self._reviewed.get(where) != kept.run.identity
            and self._turn(where, kept.run, self._gates.living()).node == self._node
        }
        if not due or (calls := await self._open_calls()) is None:
            return
        for (name, node), kept in due.items():
            if (alert := calls[0].wanted.get((name, node))) is None:
                self._reviewed[name, node] = kept.run.identity
                continue
            run = StoredRun(self._clock.nonce(), alert, self._clock.wall_s(), past=kept.run.past)
            if await self._write((name, node), run, kept.index):
                sentence = f"alert {alert} is still firing after the dry run, and triggered remediation {name} for {node}"
                self._tell(EventKind.REMEDIATION_CALLED, (name, node), sentence, run)

    def _next_step(self, where: Where, run: StoredRun) -> Step | None:
        steps = self._given[where[0]].steps
        return steps[run.next_step] if run.next_step in range(len(steps)) else None

    def _turn(self, where: Where, run: StoredRun, living: frozenset[str]) -> Turn:
        """Return which node is responsible for the run's next step."""
        step = self._next_step(where, run)
        wanted = None if step is None else step.switchover
        groups = (group for name, group in self._group_sections.items() if name == wanted or (wanted == ALL and where[1] in group.members))
        in_groups = living.intersection(*({*group.members, *group.witnesses} for group in groups))
        return turn_of(None if step is None else way_of(step), where[1], living, in_groups)

    async def _open_calls(self) -> tuple[MatchedAlerts, MatchedAlerts] | None:
        """Return the matches of the firing alerts and of the suppressed alerts, or None if no Alertmanager responds."""
        found, failures = await ask_open_alerts(self._alerts, (spec.matchers for spec in self._specs.values()))
        self._alertmanager_failures = "; ".join(failures)
        if failures:
            self._alertmanager_warning.tell(self._alertmanager_failures)
        else:
            self._alertmanager_warning.over()
        if found is None:
            return None
        calls = partial(calls_in_turns, self._clock, tuple(self._specs.values()), self._places)
        return await calls(found.firing), await calls(found.suppressed)

    async def _clear_up(self, where: Where, kept: KeptRun, living: frozenset[str]) -> None:
        """Close a step whose agent has died or restarted. It counts as executed with an unknown outcome, and the next step may follow."""
        by = kept.run.taken_by
        is_lost = (by == self._node and where not in self._steps) or (by not in living and self._node == min(living))
        if is_lost:
            await self._write(where, _after_step(kept.run, f"the outcome of the step that {by} started is unknown"), kept.index)

    async def _carry_on(
        self,
        where: Where,
        kept: KeptRun,
        runs: Mapping[Where, KeptRun],
        living: frozenset[str],
        calls: tuple[MatchedAlerts, MatchedAlerts] | None,
        snapshot: Snapshot,
    ) -> None:
        """Decide what happens to an open run next and carry that out, if this node is responsible for it."""
        name, node = where
        run = kept.run
        steps = self._given[name].steps
        step = self._next_step(where, run)
        turn = self._turn(where, run, living)
        if turn.node != self._node:
            return
        if turn.is_passed_over:
            await self._skip(where, kept, f"{node} is unreachable")
            return
        verdict, why = judge(self._situation(where, kept, runs, living, calls))
        if turn.is_unable and verdict in (Verdict.BEGIN, Verdict.ASK, Verdict.TELL):
            await self._skip(where, kept, "no node that can take this step is reachable")
        elif verdict is Verdict.BEGIN:
            await self._begin(where, kept, snapshot, f"{why}; approved by {run.approved_by}" if run.approved_by else why)
        elif verdict is Verdict.ASK:
            plan = ", then if necessary ".join(map(action_of, steps[run.next_step :]))
            asking = replace(run, is_asking=True, sentence=f"waiting for approval to {plan}"[:MAX_SENTENCE])
            if asking != run and await self._write(where, asking, kept.index):
                sentence = f"approval needed to {plan} for {node} (remediation {name}, alert {run.alert})"
                self._tell(EventKind.REMEDIATION_ASKS, where, sentence, run)
        elif verdict is not Verdict.WAIT:
            sentence = f"would {action_of(step)} now, but the mode is dry_run" if verdict is Verdict.TELL else why
            await self._end(where, kept, verdict, sentence)

    def _situation(
        self,
        where: Where,
        kept: KeptRun,
        runs: Mapping[Where, KeptRun],
        living: frozenset[str],
        calls: tuple[MatchedAlerts, MatchedAlerts] | None,
    ) -> RemediationInput:
        name, node = where
        run = kept.run
        said = self._gates.said()
        unhealthy = _who_says(said, Status.UNHEALTHY)
        well = _who_says(said, Status.HEALTHY, Status.DEGRADED)
        if AGENT not in said:
            is_gone = node not in living and not self._groups.led_by(node)
            unhealthy[AGENT] = frozenset({node} if is_gone else ())
            well[AGENT] = living & {node}
        has_acted = any(past.identity == run.identity for past in run.past)
        began = self.dated[f"{run.identity} {run.next_step}"] if has_acted else None
        past = tuple(
            PastRun(other, whose, self.dated[each.identity], each.helped)
            for (other, whose), kept_run in runs.items()
            for each in kept_run.run.past
            if each.identity != run.identity
        )
        seen = Evidence(
            is_active=None if calls is None else where in calls[0].wanted or where in calls[1].wanted,
            is_suppressed=calls is not None and where in calls[1].wanted,
            unhealthy=unhealthy,
            well=well,
            healthy=frozenset(check for check, of in said.items() if of and all(told.status is Status.HEALTHY for told in of.values())),
            nodes_in_question=1 if calls is None else len(calls[0].nodes),
            under_way=sum(bool(other.run.taken_by) for other in runs.values()),
            paused=self.status.paused,
            busy=self._groups.busy(node),
            past=past,
            why_unknown=self._alertmanager_failures if calls is None else "",
        )
        state = Run(node, self.dated[run.identity], run.next_step, began, bool(run.approved_by))
        return RemediationInput(self._specs[name], self._limits, state, seen, self._clock.now())

    # ------------------------------------------------------------ acting

    async def _skip(self, where: Where, kept: KeptRun, why: str) -> None:
        run = kept.run
        action = action_of(self._next_step(where, run))
        if await self._write(where, _after_step(run, f"step skipped because {why}"), kept.index):
            self._tell(EventKind.REMEDIATION_STEP, where, f"did not {action} because {why} (alert {run.alert})", run)

    async def _begin(self, where: Where, kept: KeptRun, snapshot: Snapshot, why: str) -> None:
        run = kept.run
        step = self._given[where[0]].steps[kept.run.next_step]
        past = run.past
        if all(each.identity != run.identity for each in past):
            past = (*past, StoredPast(run.identity, self._clock.wall_s()))
        begun = replace(run, taken_by=self._node, past=past)
        turn = snapshot.entries.get(TURN_KEY)
        both = (
            writing(*where, begun, kept.index),
            Operation(Verb.CAS, TURN_KEY, index=0 if turn is None else turn.index, value=b'"%s"' % run.identity.encode()),
        )
        outcome = await self._coordinator.transact(both, ASK_S)
        if isinstance(outcome, Committed):
            task = asyncio.create_task(self._step(where, KeptRun(begun, outcome.index), step, why), name=f"remediation {where[0]}")
            self._steps[where] = task
            task.add_done_callback(lambda _: self._steps.pop(where, None))

    async def _step(self, where: Where, kept: KeptRun, step: Step, why: str) -> None:
        run = kept.run
        began = self._clock.now()
        try:
            said = await take_step(step, where[1], self._groups.switch_over)
        except (ActionError, QuorateError) as error:
            said = f"the step failed: {error}"
        except Exception:
            log.exception("task.failed", task=f"remediation {where[0]}")
            said = f"the step failed with an internal error. See the log on {self._node}"
        took_s = round(observer_elapsed_s(began, self._clock.now()), 1)
        self._tell(EventKind.REMEDIATION_STEP, where, f"{said} (alert {run.alert})", run, step=run.next_step + 1, why=why, took_s=took_s)
        for _ in range(TRIES):
            with contextlib.suppress(CoordinationError):
                await self._write(where, _after_step(run, said), kept.index)
                return
            await asyncio.sleep(TRY_AGAIN_S)

    async def _end(self, where: Where, kept: KeptRun, verdict: Verdict, sentence: str) -> None:
        run = kept.run
        past = tuple(replace(each, helped=HELPED.get(verdict)) if each.identity == run.identity else each for each in run.past)
        if await self._write(where, replace(run, end=verdict, sentence=sentence[:MAX_SENTENCE], past=past), kept.index):
            self._tell(
                EventKind.REMEDIATION_ENDED,
                where,
                f"remediation {where[0]} for {where[1]} (alert {run.alert}) ended: {sentence}",
                run,
                outcome=verdict.value,
            )

    async def _write(self, where: Where, run: StoredRun, index: int) -> bool:
        """Write the run if its index is unchanged, and return whether it was. The next evaluation picks up a concurrent change."""
        return isinstance(await self._coordinator.transact((writing(*where, run, index),), ASK_S), Committed)

    def _tell(self, kind: EventKind, where: Where, sentence: str, run: StoredRun, **fields: str | float) -> None:
        self._audit.note(kind, None, None, sentence, run=run.identity, remediation=where[0], node=where[1], **fields)


def _who_says(said: Mapping[str, Mapping[str, ReportedCheck]], *statuses: Status) -> dict[str, frozenset[str]]:
    return {check: frozenset(node for node, told in of.items() if told.status in statuses) for check, of in said.items()}


def _marks(run: StoredRun) -> tuple[str, ...]:
    """Return the keys in `first_seen` for a run: the run itself, its next step and its past runs."""
    return run.identity, f"{run.identity} {run.next_step}", *(past.identity for past in run.past)


def _after_step(run: StoredRun, sentence: str) -> StoredRun:
    return replace(run, next_step=run.next_step + 1, taken_by="", sentence=sentence[:MAX_SENTENCE])
