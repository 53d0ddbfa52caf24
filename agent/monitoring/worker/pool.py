"""Assigns checks to worker processes, restarts workers, and isolates the checks that make them fail.

A check is blamed only if it was the one suspect when its worker failed, or if it had the worker to itself. Several suspects are isolated
without blame, and the next failure shows which one it was. A run that another check interrupted is repeated and never reported.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import pickle
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from functools import partial

import structlog

from agent.monitoring.probing import Outcome
from agent.monitoring.worker.handle import PARALLEL, WorkerCheck
from agent.monitoring.worker.process import START_TIMEOUT_S, STOP_TIMEOUT_S, Failure, Limits, WorkerProcess
from agent.monitoring.worker.protocol import Reply, Run
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import Worker
from checks.base import Result, Status

log = structlog.get_logger()

SHARED_LIMITS = Limits(blocked_s=1.0, loading_s=5.0)
ISOLATED_LOADING_S = 30.0
MAX_ISOLATED = 4
"""Concurrent processes for isolated checks, not counting health checks. If more checks are isolated, they take turns."""
MAX_ATTEMPTS = 8
"""How often a run is started before it reports that the worker keeps failing."""
MAX_DELAYED = 2
"""How often a failed run is repeated because the worker was delayed."""
MAX_RESTART_DELAY_S = 5.0
MAX_RETRY_DELAY_S = 60.0
STABLE_S = 120.0
"""Backoff starts over after this time without a failure."""
PROBATION_S = 600.0
"""After this time without a failure, a check that was isolated for the first time returns to its shared worker."""


@dataclass(slots=True)
class _Backoff:
    failures: int = 0
    last: Instant | None = None

    def record(self, now: Instant) -> None:
        self.failures = 1 if self.last is None or observer_elapsed_s(self.last, now) > STABLE_S else self.failures + 1
        self.last = now

    def remaining_s(self, now: Instant, first_s: float, max_s: float) -> float:
        if self.last is None:
            return 0.0
        return max(0.0, min(max_s, first_s * 2.0 ** min(self.failures - 1, 16)) - observer_elapsed_s(self.last, now))


@dataclass(eq=False, slots=True)
class _PooledCheck:
    """The pool's state for one check."""

    check: WorkerCheck
    request: Run
    slot: _Slot | None = None
    isolated_since: Instant | None = None
    isolations: int = 0
    fault: str = ""
    is_fault_reported: bool = True
    backoff: _Backoff = field(default_factory=_Backoff)


@dataclass(eq=False, slots=True)
class _Slot:
    """A worker across its restarts."""

    name: str
    owner: _PooledCheck | None
    """The isolated check that has this worker to itself."""
    checks: dict[int, _PooledCheck] = field(default_factory=dict)
    process: WorkerProcess | None = None
    runs: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(PARALLEL))
    backoff: _Backoff = field(default_factory=_Backoff)
    last_failure: str = "was restarted"

    @property
    def is_limited(self) -> bool:
        """Whether this worker counts towards MAX_ISOLATED."""
        return self.owner is not None and not self.owner.check.is_health


class WorkerPool:
    """The workers of one agent. A worker starts with the first run that needs it, and stops when its last check is released."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._spawner = Worker("quorate-spawn")  # must outlive the workers: their parent-death signal is tied to this thread
        self._ids = itertools.count(1)
        self._checks: dict[WorkerCheck, _PooledCheck] = {}
        self._slots: dict[str, _Slot] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._isolated_slots = asyncio.Semaphore(MAX_ISOLATED)
        self._failures_by_plugin: Counter[str] = Counter()

    async def run(self, check: WorkerCheck, timeout_s: float) -> Outcome:
        """Run a check once. The caller must not run the same check twice at a time."""
        pooled = self._checks.get(check)
        if pooled is None:
            request = Run(next(self._ids), timeout_s, check.is_plugin, check.is_batched, pickle.dumps(check.factory))
            pooled = self._checks[check] = _PooledCheck(check, request)
        delayed = 0
        reason = ""
        for _ in range(MAX_ATTEMPTS):
            if not pooled.is_fault_reported or pooled.backoff.remaining_s(self._clock.now(), 1.0, MAX_RETRY_DELAY_S):
                break
            slot = self._assign(pooled)
            reply = await self._attempt(slot, pooled)
            if reply is None:
                reason = slot.last_failure
                continue
            check.part = reply.part or check.part
            if reply.delays_others and slot.owner is None:
                self._isolate(pooled, "delays the other checks by blocking the event loop")
            if reply.status is Status.HEALTHY or not reply.was_delayed or delayed == MAX_DELAYED:
                return reply.outcome
            delayed += 1
        else:
            if pooled.is_fault_reported:
                return _unknown(f"the check was not run because its worker process {reason}; see the agent's log")
        pooled.is_fault_reported = True
        return _unknown(f"check {check.name} {pooled.fault}; it is isolated from the other checks and will be retried")

    def release(self, check: WorkerCheck) -> None:
        if (pooled := self._checks.pop(check, None)) is not None:
            self._unassign(pooled)

    async def close(self) -> None:
        for check in tuple(self._checks):
            self.release(check)
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=2 * STOP_TIMEOUT_S)
        self._spawner.stop()

    # ------------------------------------------------------------ placement

    def _assign(self, pooled: _PooledCheck) -> _Slot:
        """Return the worker that the check belongs in, and move the check there if necessary."""
        check = pooled.check
        since = pooled.isolated_since
        if since is not None and pooled.isolations == 1 and observer_elapsed_s(since, self._clock.now()) > PROBATION_S:
            pooled.isolated_since = None
            log.info("check.isolation_ended", check=check.name)
        if pooled.isolated_since is not None:
            name = f"check {check.name} #{pooled.request.check_id}"
        else:  # a plugin with many faulty checks must not interrupt the others once for each
            name = f"type {check.kind}" if self._failures_by_plugin[check.kind] > 1 and not check.is_health else check.worker
        if pooled.slot is None or pooled.slot.name != name:
            self._unassign(pooled)
            if name not in self._slots:
                self._slots[name] = _Slot(name, None if pooled.isolated_since is None else pooled)
            pooled.slot = self._slots[name]
            pooled.slot.checks[pooled.request.check_id] = pooled
        return pooled.slot

    def _unassign(self, pooled: _PooledCheck) -> None:
        slot = pooled.slot
        pooled.slot = None
        if slot is None:
            return
        del slot.checks[pooled.request.check_id]
        if not slot.checks:
            del self._slots[slot.name]
        if slot.process is not None:
            slot.process.drop(pooled.request.check_id)
            if not slot.checks:
                slot.process.stop()

    def _isolate(self, pooled: _PooledCheck, reason: str, stacks: str = "") -> None:
        if pooled.isolated_since is None:
            pooled.isolations += 1
        pooled.isolated_since = self._clock.now()
        log.warning("check.isolated", check=pooled.check.name, reason=reason, **({"exception": stacks} if stacks else {}))

    # ------------------------------------------------------------ processes

    async def _attempt(self, slot: _Slot, pooled: _PooledCheck) -> Reply | None:
        async with contextlib.nullcontext() if pooled.check.is_health else slot.runs:
            if pooled.slot is not slot or not pooled.is_fault_reported:  # released or blamed while it queued
                return None
            if slot.process is None or slot.process.has_ended:
                slot.process = self._start(slot)
            process = slot.process
            try:
                async with asyncio.timeout(pooled.request.timeout_s + 2 * (START_TIMEOUT_S + ISOLATED_LOADING_S)):
                    return await process.run(pooled.request)
            except TimeoutError:
                slot.last_failure = "did not reply"
                process.stop()
                return None
            finally:
                if slot.is_limited:
                    self._stop_idle_workers()

    def _start(self, slot: _Slot) -> WorkerProcess:
        limits = SHARED_LIMITS if slot.owner is None else Limits(slot.owner.request.timeout_s + SHARED_LIMITS.blocked_s, ISOLATED_LOADING_S)
        process = WorkerProcess(
            slot.name, self._clock, self._spawner, limits, self._admission(slot), partial(self._on_worker_failure, slot)
        )
        self._tasks.add(process.task)
        process.task.add_done_callback(self._tasks.discard)
        return process

    @contextlib.asynccontextmanager
    async def _admission(self, slot: _Slot) -> AsyncIterator[None]:
        await asyncio.sleep(slot.backoff.remaining_s(self._clock.now(), 0.1, MAX_RESTART_DELAY_S))
        if not slot.is_limited:
            yield
            return
        self._stop_idle_workers()
        async with self._isolated_slots:
            yield

    def _stop_idle_workers(self) -> None:
        """Stop idle workers of isolated checks while other isolated checks wait for their turn."""
        running = [slot.process for slot in self._slots.values() if slot.is_limited and slot.process and not slot.process.has_ended]
        for process in [process for process in running if process.is_idle][: max(0, len(running) - MAX_ISOLATED)]:
            process.stop()

    def _on_worker_failure(self, slot: _Slot, failure: Failure) -> None:
        now = self._clock.now()
        slot.last_failure = failure.reason
        suspects = [slot.checks[check_id] for check_id in sorted(failure.suspects) if check_id in slot.checks]
        log.warning(
            "check_worker.failed", worker=slot.name, reason=failure.reason, suspects=[candidate.check.name for candidate in suspects]
        )
        if slot.owner is not None:
            self._blame(slot.owner, failure)
            return
        if not suspects:
            slot.backoff.record(now)
            if slot.backoff.failures > 2 and failure.was_started:
                suspects = [
                    candidate for candidate in slot.checks.values() if candidate.check.is_plugin
                ]  # native threads and signals leave no trace
        is_proven = len(failure.suspects) == len(suspects) == 1 and failure.suspects == {suspects[0].request.check_id}
        for pooled in suspects:
            if pooled.check.is_plugin:
                self._failures_by_plugin[pooled.check.kind] += 1
            if is_proven and failure.problem and not failure.was_loading:  # loading gets more time in isolation
                self._blame(pooled, failure)
            else:
                self._isolate(pooled, f"it may be the reason why the worker process {failure.reason}")

    def _blame(self, pooled: _PooledCheck, failure: Failure) -> None:
        fault = failure.problem or f"failed because its worker process {failure.reason}"
        fault += " while it was being loaded" if failure.was_loading else ""
        self._isolate(pooled, fault, failure.stacks if fault != pooled.fault else "")
        pooled.fault = fault
        pooled.is_fault_reported = False
        pooled.backoff.record(self._clock.now())


def _unknown(sentence: str) -> Outcome:
    return Outcome(Result(Status.UNKNOWN, sentence, causes=("check_worker_failed",)))
