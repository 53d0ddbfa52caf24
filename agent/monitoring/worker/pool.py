"""Assigns checks to worker processes, and restarts workers that fail.

Each plugin type has its own worker, so a failure of that worker is the plugin's fault. Built-in checks share one. If that fails, the
interrupted runs are repeated one at a time in a second worker, and only a check that fails there too is reported.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import pickle
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

import structlog

from agent.monitoring.probing import Outcome
from agent.monitoring.worker.process import START_TIMEOUT_S, STOP_TIMEOUT_S, WorkerProcess
from agent.monitoring.worker.protocol import Reply, Run
from agent.monitoring.worker.supervisor import BLOCKED_S, LOAD_TIMEOUT_S, Failure
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import Worker
from checks.base import AnyCheck, Level, Result, Status

log = structlog.get_logger()

SHARED = "shared"
ISOLATED = "isolated"
MAX_ATTEMPTS = 8
"""How often a run is started before it reports that the worker keeps failing."""
MAX_DELAYED = 2
"""How often a failed run is repeated because the worker was delayed."""
MAX_RESTART_DELAY_S = 5.0
MAX_RETRY_DELAY_S = 60.0
STABLE_S = 120.0
"""Backoff starts over after this time without a failure."""
PARALLEL = 32
"""Concurrent runs in one process. In a worker, health checks do not count."""


@dataclass(eq=False, slots=True)
class WorkerCheck:
    """The agent's handle of a check that runs in a worker."""

    pool: WorkerPool
    name: str
    kind: str
    level: Level
    options: object
    """Compared on reload to detect a change."""
    factory: Callable[[], AnyCheck]
    """Constructs the check in the worker; must be picklable."""
    part: str = ""
    is_plugin: bool = False
    is_health: bool = False
    """True if a group's failover depends on the check. It then never queues behind other checks."""
    is_batched: bool = False
    """True if it may run up to a second late, together with others. Waking two processes costs more CPU time than most checks do."""

    async def run(self, timeout_s: float) -> Outcome:
        return await self.pool.run(self, timeout_s)

    async def close(self) -> None:
        self.pool.release(self)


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


@dataclass(slots=True)
class _Fault:
    """The last failure of a worker that a plugin, or one built-in check, has caused."""

    sentence: str = ""
    is_reported: bool = True
    backoff: _Backoff = field(default_factory=_Backoff)

    def prevents_run(self, now: Instant) -> bool:
        return not self.is_reported or self.backoff.remaining_s(now, 1.0, MAX_RETRY_DELAY_S) > 0


@dataclass(eq=False, slots=True)
class _PooledCheck:
    """The pool's state for one check."""

    check: WorkerCheck
    request: Run
    slot: _Slot | None = None
    is_isolated: bool = False
    """True for a built-in check that may have made the shared worker fail."""
    fault: _Fault = field(default_factory=_Fault)
    """The checks in a plugin's worker have the same one."""

    @property
    def worker(self) -> str:
        """The name of the worker that the check belongs in. Health checks are kept apart, so that no other check delays a failover."""
        check = self.check
        if check.is_plugin:
            return f"type {check.kind}, health" if check.is_health else f"type {check.kind}"
        if self.is_isolated:
            return f"check {check.name}" if check.is_health else ISOLATED
        return SHARED


@dataclass(eq=False, slots=True)
class _Slot:
    """A worker across its restarts."""

    name: str
    runs: asyncio.Semaphore
    checks: dict[int, _PooledCheck] = field(default_factory=dict)
    process: WorkerProcess | None = None
    backoff: _Backoff = field(default_factory=_Backoff)
    plugin_fault: _Fault = field(default_factory=_Fault)
    last_failure: str = "was restarted"


class WorkerPool:
    """The workers of one agent. A worker starts with the first run that needs it, and stops when its last check is released."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._spawner = Worker("quorate-spawn")  # must outlive the workers: their parent-death signal is tied to this thread
        self._ids = itertools.count(1)
        self._checks: dict[WorkerCheck, _PooledCheck] = {}
        self._slots: dict[str, _Slot] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def run(self, check: WorkerCheck, timeout_s: float) -> Outcome:
        """Run a check once. The caller must not run the same check twice at a time."""
        pooled = self._checks.get(check)
        if pooled is None:
            request = Run(next(self._ids), timeout_s, timeout_s + BLOCKED_S, check.is_batched, pickle.dumps(check.factory))
            pooled = self._checks[check] = _PooledCheck(check, request)
        delayed = 0
        for _ in range(MAX_ATTEMPTS):
            slot = self._assign(pooled)
            reply = await self._attempt(slot, pooled)
            if reply is None:
                if pooled.fault.prevents_run(self._clock.now()):
                    pooled.fault.is_reported = True
                    return _unknown(pooled.fault.sentence)
                continue
            check.part = reply.part or check.part
            if pooled.is_isolated and not reply.was_delayed:
                pooled.is_isolated = False
                self._unassign(pooled)
                log.info("check.isolation_ended", check=check.name)
            if reply.status is Status.HEALTHY or not reply.was_delayed or delayed == MAX_DELAYED:
                return reply.outcome
            delayed += 1
        worker = f"the worker process of plugin {check.kind}" if check.is_plugin else "its worker process"
        return _unknown(f"the check was not run because {worker} {slot.last_failure}; see the agent's log")

    def release(self, check: WorkerCheck) -> None:
        if (pooled := self._checks.pop(check, None)) is not None:
            self._unassign(pooled)

    async def close(self) -> None:
        for check in tuple(self._checks):
            self.release(check)
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=3 * STOP_TIMEOUT_S)
        self._spawner.stop()

    def _assign(self, pooled: _PooledCheck) -> _Slot:
        """Return the worker that the check belongs in, and move the check there if necessary."""
        name = pooled.worker
        if pooled.slot is None or pooled.slot.name != name:
            self._unassign(pooled)
            if name not in self._slots:
                self._slots[name] = _Slot(name, asyncio.Semaphore(1 if name == ISOLATED else PARALLEL))
            pooled.slot = self._slots[name]
            pooled.slot.checks[pooled.request.check_id] = pooled
            if pooled.check.is_plugin:
                pooled.fault = pooled.slot.plugin_fault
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

    async def _attempt(self, slot: _Slot, pooled: _PooledCheck) -> Reply | None:
        """Return the reply to one run, or None if the run was prevented or interrupted."""
        if pooled.fault.prevents_run(self._clock.now()):
            return None
        async with contextlib.nullcontext() if pooled.check.is_health else slot.runs:
            if pooled.slot is not slot or pooled.fault.prevents_run(self._clock.now()):  # that has changed while it queued
                return None
            if slot.process is None or slot.process.has_ended:
                slot.process = self._start(slot)
            process = slot.process
            request = replace(pooled.request, may_block_s=BLOCKED_S) if slot.name == SHARED else pooled.request
            try:
                async with asyncio.timeout(request.timeout_s + 2 * (START_TIMEOUT_S + LOAD_TIMEOUT_S)):
                    return await process.run(request)
            except TimeoutError:
                slot.last_failure = "did not reply"
                process.stop()
                return None

    def _start(self, slot: _Slot) -> WorkerProcess:
        delay_s = slot.backoff.remaining_s(self._clock.now(), 0.1, MAX_RESTART_DELAY_S)
        process = WorkerProcess(slot.name, self._clock, self._spawner, delay_s, partial(self._on_worker_failure, slot))
        self._tasks.add(process.task)
        process.task.add_done_callback(self._tasks.discard)
        return process

    def _on_worker_failure(self, slot: _Slot, failure: Failure, running: list[int]) -> None:
        suspects = [slot.checks[check_id] for check_id in running if check_id in slot.checks] if failure.problem else []
        log.warning("check_worker.failed", worker=slot.name, reason=failure.reason, suspects=[pooled.check.name for pooled in suspects])
        slot.last_failure = failure.reason
        first = next(iter(suspects or slot.checks.values()))
        if failure.problem and first.check.is_plugin:
            self._record_fault(first, f"plugin {first.check.kind} {failure.problem}", failure.stacks)
        elif suspects and first.is_isolated:
            self._record_fault(first, f"check {first.check.name} {failure.problem}", failure.stacks)
        else:
            slot.backoff.record(self._clock.now())
            for pooled in suspects:
                pooled.is_isolated = True
                log.warning("check.isolated", check=pooled.check.name, reason=f"it was running when the worker process {failure.reason}")

    def _record_fault(self, pooled: _PooledCheck, reason: str, stacks: str) -> None:
        fault = pooled.fault
        sentence = f"{reason}; it is isolated from the other checks and will be retried"
        details = {"exception": stacks} if stacks and sentence != fault.sentence else {}
        log.warning("check.isolated", check=pooled.check.name, reason=reason, **details)
        fault.sentence = sentence
        fault.is_reported = False
        fault.backoff.record(self._clock.now())


def _unknown(sentence: str) -> Outcome:
    return Outcome(Result(Status.UNKNOWN, sentence, causes=("check_worker_failed",)))
