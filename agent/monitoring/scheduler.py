"""Run each configured check on its own schedule, with a deadline that holds whatever the check does.

No check runs twice at the same time. A probe that ignores its deadline and its cancellation is abandoned and counted, and delays no other.
At most `parallel` probes run at once, and nothing here raises because of a check or a listener. Results are kept in memory only; listeners
are notified of every run and every change. A `WorkerCheck` runs in another process, whose pool enforces the deadline and the concurrency
limit. Any other check runs in this one. If a run is overdue for any reason, the last result expires here, for everything that reads it.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import structlog

from agent.decision.severity import SKIPPED, Severity
from agent.monitoring.probing import Bug, Outcome, Prober
from agent.monitoring.rise_fall import ComponentState, RiseFall, gate_status_of, step_component, step_parts
from agent.monitoring.timetable import Timetable
from agent.monitoring.worker.pool import PARALLEL, WorkerCheck
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import cancel_and_wait
from checks.base import AnyCheck, Facts, Result, Status
from checks.findings import Cause, trigger_status_of
from checks.measuring import NOTHING_MEASURED, Measured

MAX_LOGGED_BUGS = 10
"""Distinct tracebacks that are logged for one check."""
CLOSE_TIMEOUT_S = 2.0
YIELD_EVERY = 50
EXPIRY_MARGIN_S = 15.0
"""The last result expires once the next run has taken this much longer than its timeout. That allows for the start of a worker."""
EXPIRED = "result_expired"
MAX_RECENT_RUNS = 30
"""The number of runs of each check that are kept for display."""


logger = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class ScheduledCheck:
    """A configured check with its schedule. The scheduler owns `check` once it is handed over, and closes it."""

    name: str
    check: AnyCheck | WorkerCheck
    every_s: float
    timeout_s: float
    rise: int
    fall: int
    requires: tuple[str, ...] = ()
    severity: Severity = Severity.CRITICAL
    labels: Mapping[str, str] = field(default_factory=dict)

    def is_equivalent(self, other: ScheduledCheck) -> bool:
        """Return whether `other` has the same type, level, options and schedule."""
        return (
            type(self.check) is type(other.check)
            and self.check.kind == other.check.kind
            and self.check.level == other.check.level
            and self.check.options == other.check.options
            and replace(self, check=other.check) == other
        )


@dataclass(frozen=True, slots=True)
class RunStatus:
    """The summary of one run. `status` is the result of that run, before rise and fall are applied."""

    status: Status
    latency_s: float


@dataclass(frozen=True, slots=True)
class CheckState:
    """The state of one check. `status` is the effective status; `last` is the result of the last run, with its log."""

    scheduled: ScheduledCheck
    verdict: RiseFall
    last: Result | None = None
    since: Instant | None = None
    """When `status` last changed."""
    ran_wall_s: float | None = None
    began_at: Instant | None = None
    """When the last run began."""
    last_success_wall_s: float | None = None
    runs: int = 0
    failures: int = 0
    """The number of runs whose result was unhealthy or unknown."""
    skipped: int = 0
    """The number of ticks that were skipped because the previous run had not finished."""
    abandoned: int = 0
    """The number of probes that ignored their cancellation."""
    parts: Mapping[str, ComponentState] = field(default_factory=dict)
    """The states of the check's components, which gates can refer to as CHECK/PART."""
    facts: Facts | None = None
    """The most recent facts of any run. `last` may have none."""
    facts_wall_s: float | None = None
    recent: tuple[RunStatus, ...] = ()
    """The recent runs, oldest first."""
    measured: Measured = NOTHING_MEASURED
    """The measurements of the last run. Empty if it returned no facts."""
    causes: tuple[str, ...] = ()
    """Why `status` is not healthy: the causes of the last run with that status."""
    failure_sentence: str = ""
    """The message of the last unhealthy run."""
    for_gates: ComponentState | None = None
    """The state in which alert-only results count as unknown. None before the first run."""
    for_actions: ComponentState | None = None
    """The same, but for a check without `level` it follows only the liveness test."""

    @property
    def name(self) -> str:
        return self.scheduled.name

    @property
    def status(self) -> Status:
        return self.verdict.status

    @property
    def action_status(self) -> Status:
        """The status that failovers, remediations and traffic splits must use instead of `status`."""
        return Status.UNKNOWN if self.for_actions is None else self.for_actions.status

    @property
    def sentence(self) -> str:
        """The message of the last run, or of the last failure while it is unhealthy, with the progress towards a change of status."""
        if self.last is None:
            return "the check has not run yet"
        pending = self.verdict.pending
        sentence = self.failure_sentence if self.status is Status.UNHEALTHY and self.verdict.passes else self.last.sentence
        return f"{sentence} ({pending})" if pending else sentence


Listener = Callable[[CheckState], None]


@dataclass(slots=True)
class _Entry:
    state: CheckState
    runner: Prober | WorkerCheck
    run: asyncio.Task[Result] | None = None
    began_at: Instant | None = None
    logged_bugs: set[str] = field(default_factory=set)
    unexpired: CheckState | None = None
    """While `state` has expired, what it was before. Rise and fall continue from that, so a check that queues can still change."""


class Scheduler:
    """Runs the checks and keeps their states."""

    def __init__(
        self, clock: Clock, *, parallel: int = PARALLEL, on_run: Listener | None = None, is_idle: Callable[[str], bool] = lambda _: False
    ) -> None:
        """`is_idle` returns whether the named check is that of a service which is not meant to run on this node now."""
        self._is_idle = is_idle
        self._clock = clock
        self._slots = asyncio.Semaphore(parallel)
        self._on_run = on_run
        self._listeners: list[Listener] = []
        self._action_listeners: list[Listener] = []
        self._entries: dict[str, _Entry] = {}
        self._timetable = Timetable()
        self._changed = asyncio.Event()
        self._loop_task: asyncio.Task[None] | None = None

    # ------------------------------------------------------------ public interface

    def states(self) -> Mapping[str, CheckState]:
        """Return the current state of each check, by name."""
        return {name: entry.state for name, entry in self._entries.items()}

    def subscribe(self, listener: Listener) -> Callable[[], None]:
        """Call `listener` with a check's new state whenever its status changes. Returns a function that unsubscribes it."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener) if listener in self._listeners else None

    def subscribe_action(self, listener: Listener) -> None:
        """Call `listener` whenever the `action_status` of a check changes."""
        self._action_listeners.append(listener)

    def start(self) -> None:
        """Start running the checks that were passed to `reload`."""
        if self._loop_task is None:
            self._loop_task = start_loop(self._loop, "check scheduler")

    def backdate(self, name: str, since: Instant) -> None:
        """Record that a check has had its current status since before this agent started."""
        self._entries[name].state = replace(self._entries[name].state, since=since)

    def run_now(self, names: Iterable[str], on_result: Callable[[], None]) -> None:
        """Run those of the checks that this node has and that are not running, in addition to their schedule."""
        for entry in (self._entries[name] for name in names if name in self._entries):
            if entry.run is None:
                self._tick(entry)
            assert entry.run is not None
            entry.run.add_done_callback(lambda _: on_result())

    async def reload(self, catalogue: Iterable[ScheduledCheck]) -> None:
        """Replace the set of checks. An unchanged check keeps its state, its schedule and its open connections."""
        new_checks = {scheduled.name: scheduled for scheduled in catalogue}
        to_close: list[AnyCheck | WorkerCheck] = []
        before: dict[str, CheckState] = {}
        async for name in _iterate_cooperatively(tuple(self._entries)):
            if name in new_checks and self._entries[name].state.scheduled.is_equivalent(new_checks[name]):
                to_close.append(new_checks.pop(name).check)
            else:
                before[name] = self._entries[name].state
                to_close.append(self._remove(name))
        now = self._clock.now()
        async for name, scheduled in _iterate_cooperatively(tuple(new_checks.items())):
            runner = scheduled.check if isinstance(scheduled.check, WorkerCheck) else Prober(scheduled.check)
            self._entries[name] = _Entry(CheckState(scheduled, RiseFall(scheduled.rise, scheduled.fall)), runner)
            is_batched = isinstance(runner, WorkerCheck) and runner.is_batched
            self._timetable.add(name, scheduled.every_s, now, self._clock.fraction(), is_batched=is_batched)
        self._changed.set()
        for name, old in before.items():  # the results of a changed or removed check no longer apply
            current = self._entries[name].state if name in self._entries else CheckState(old.scheduled, RiseFall(1, 1))
            self._notify(old, current)
        await _close_all(to_close)

    async def close(self) -> None:
        """Cancel all runs and close all checks. This takes at most a few seconds, even if a check hangs."""
        await cancel_and_wait(self._loop_task)
        self._loop_task = None
        await _close_all([self._remove(name) for name in tuple(self._entries)])

    # ------------------------------------------------------------ the loop

    async def _loop(self) -> None:
        while True:
            now = self._clock.now()
            for name in self._timetable.pop_due(now, self._clock.fraction()):
                self._tick(self._entries[name])
            self._changed.clear()
            wait_s = self._timetable.wait_s(now)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await self._changed.wait()

    def _tick(self, entry: _Entry) -> None:
        if entry.run is not None:
            entry.state = replace(entry.state, skipped=entry.state.skipped + 1)
        else:
            entry.began_at = self._clock.now()
            entry.run = asyncio.create_task(self._run(entry), name=f"check {entry.state.name}")

    def _remove(self, name: str) -> AnyCheck | WorkerCheck:
        entry = self._entries.pop(name)
        self._timetable.remove(name)
        if entry.run is not None:
            entry.run.cancel()
        if isinstance(entry.runner, Prober):
            entry.runner.cancel()
        return entry.state.scheduled.check

    # ------------------------------------------------------------ one run

    async def _run(self, entry: _Entry) -> Result:
        expiry = asyncio.get_running_loop().call_later(entry.state.scheduled.timeout_s + EXPIRY_MARGIN_S, self._expire, entry)
        try:
            failed = self._failed_requirements(entry)
            is_probed = all(_fails_only_above_liveness(required) for required in failed)
            outcome = await self._probe(entry) if is_probed else Outcome(_skipped(failed[0]))
            if outcome.bug is not None:
                _log_once(entry, outcome.bug)
            result = outcome.result
            if Cause.CONNECTION_REFUSED in result.causes and self._is_idle(entry.state.name):
                result = Result(Status.UNKNOWN, "skipped because the service runs only on the leader", causes=(SKIPPED,))
            elif failed and is_probed:
                result = _skipped(failed[0], result)
            self._record_result(entry, result, outcome.measured)
            return result
        finally:
            expiry.cancel()
            entry.run = None

    def _expire(self, entry: _Entry) -> None:
        before = entry.state
        if before.last is None:
            return
        sentence = "the last result has expired, because the next run is overdue. Its worker process may be stopped or overloaded"
        result = Result(Status.UNKNOWN, sentence, causes=(EXPIRED,))
        entry.unexpired = before
        entry.state = _with_result(before, before, result, NOTHING_MEASURED, self._clock.now())
        self._notify(before, entry.state)

    def _failed_requirements(self, entry: _Entry) -> list[CheckState]:
        """Return the required checks that are unhealthy. One that has no verdict yet does not count."""
        required = (self._entries[name].state for name in entry.state.scheduled.requires if name in self._entries)
        return [state for state in required if Status.UNHEALTHY in (state.status, state.action_status)]

    async def _probe(self, entry: _Entry) -> Outcome:
        timeout_s = entry.state.scheduled.timeout_s
        if isinstance(entry.runner, WorkerCheck):
            return await entry.runner.run(timeout_s)
        async with self._slots:
            outcome = await entry.runner.run(timeout_s)
        if entry.runner.abandoned != entry.state.abandoned:
            entry.state = replace(entry.state, abandoned=entry.runner.abandoned)
        return outcome

    def _record_result(self, entry: _Entry, result: Result, measured: Measured) -> None:
        """Update the check's state with the result of a run, and notify the listeners."""
        before = entry.state
        now = self._clock.now()
        wall_s = self._clock.wall_s()
        is_failure = result.status in {Status.UNHEALTHY, Status.UNKNOWN}
        entry.state = _with_result(
            before,
            entry.unexpired or before,
            result,
            measured,
            now,
            ran_wall_s=wall_s,
            began_at=entry.began_at,
            last_success_wall_s=before.last_success_wall_s if is_failure else wall_s,
            runs=before.runs + 1,
            failures=before.failures + is_failure,
            facts=result.facts or before.facts,
            facts_wall_s=before.facts_wall_s if result.facts is None else wall_s,
            recent=(*before.recent[1 - MAX_RECENT_RUNS :], RunStatus(result.status, result.latency_s)),
            failure_sentence=result.sentence if result.status is Status.UNHEALTHY else before.failure_sentence,
        )
        entry.unexpired = None
        if self._on_run is not None:
            _call_listener(self._on_run, entry.state)
        self._notify(before, entry.state)

    def _notify(self, before: CheckState, after: CheckState) -> None:
        if after.action_status is not before.action_status:
            for listener in self._action_listeners:
                _call_listener(listener, after)
        if after.status is not before.status:
            for listener in tuple(self._listeners):
                _call_listener(listener, after)


def _with_result(before: CheckState, basis: CheckState, result: Result, measured: Measured, now: Instant, **others: Any) -> CheckState:
    """Return the state with the verdicts that follow those of `basis` after this result, and with the `others` of its fields replaced."""
    rise = before.scheduled.rise
    fall = before.scheduled.fall
    verdict = basis.verdict.step(result.status)
    kept_causes = basis.causes if verdict.status is basis.status else ()
    return replace(
        before,
        verdict=verdict,
        last=result,
        since=now if before.since is None or verdict.status is not before.status else before.since,
        parts=step_parts(basis.parts, result, rise, fall, now),
        for_gates=step_component(basis.for_gates, gate_status_of(result), rise, fall, now),
        for_actions=step_component(basis.for_actions, trigger_status_of(result), rise, fall, now),
        measured=measured,
        causes=result.causes if result.status is verdict.status else kept_causes,
        **others,
    )


def _fails_only_above_liveness(state: CheckState) -> bool:
    """Return whether an unhealthy check without `level` passes its liveness test. It must then not prevent a failover by another check."""
    last = state.last
    if last is None or last.trigger_status is None or state.action_status is Status.UNHEALTHY:
        return False
    return not (last.is_alert_only and last.trigger_status is Status.UNKNOWN)  # such as a paused container


def _skipped(required: CheckState, own: Result | None = None) -> Result:
    """Return the result of a check whose required check is unhealthy. If it has run nevertheless, its `own` result is the trigger."""
    message = "" if required.last is None else required.last.sentence
    sentence = f"skipped because the required check {required.name} is unhealthy: {message}"
    if own is not None and own.status is Status.UNHEALTHY:
        sentence = f"{own.sentence}; the required check {required.name} is unhealthy too"
    return Result(Status.UNKNOWN, sentence, causes=(SKIPPED,), trigger_status=None if own is None else trigger_status_of(own))


def _call_listener(listener: Listener, state: CheckState) -> None:
    try:
        listener(state)
    except Exception:
        logger.exception("check.listener_failed", check=state.name)


def _log_once(entry: _Entry, bug: Bug) -> None:
    if bug.origin not in entry.logged_bugs and len(entry.logged_bugs) < MAX_LOGGED_BUGS:
        entry.logged_bugs.add(bug.origin)
        logger.error("check.raised", check=entry.state.name, exception=bug.traceback)


async def _iterate_cooperatively[T](items: Sequence[T]) -> AsyncIterator[T]:
    """Yield the items, and let the event loop run at intervals, because there may be thousands of checks."""
    for number, item in enumerate(items):
        if number % YIELD_EVERY == YIELD_EVERY - 1:
            await asyncio.sleep(0)
        yield item


async def _close_all(checks: Iterable[AnyCheck | WorkerCheck]) -> None:
    """Close the checks concurrently. One that hangs or fails is abandoned."""
    tasks = [asyncio.create_task(check.close(), name=f"close check {check.kind}") async for check in _iterate_cooperatively(tuple(checks))]
    if not tasks:
        return
    done, hung = await asyncio.wait(tasks, timeout=CLOSE_TIMEOUT_S)
    for task in hung:
        task.cancel()
    for task in done:
        if not task.cancelled() and task.exception() is not None:
            logger.warning("check.close_failed", error=type(task.exception()).__name__)
