"""One traffic split on one node: decides the weights, has them applied and reported, and carries out an operator's change."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Self

import structlog

from actions.loading import Package, load_kind
from agent.configuration.model import Configuration
from agent.configuration.references.gate_references import needs_of
from agent.configuration.references.traffic_references import cloudspace_check, proxy_nodes
from agent.coordination.coordinator import Snapshot
from agent.coordination.traffic import ProxyReport, SplitKeys, SplitStore, parse_split_keys
from agent.decision.event_kind import EventKind
from agent.monitoring.context import SubsystemContext
from agent.monitoring.gates import fails_clients, side_health
from agent.policies import traffic
from agent.policies.balance import SideState
from agent.policies.gates import components_of
from agent.policies.traffic import ALL_PERCENT, SplitSpec, SplitState, TrafficRecord, Weights, weights_text
from agent.reporting.traffic_status import ProxyStatus, SideStatus, TrafficStatus
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.errors import CoordinationError, RequestRefused
from agent.toolkit.files import StorageError, make_private_dir, replace_file
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.threads import JobTimeout, Worker
from agent.toolkit.waiting import cancel_and_wait, wait_for_event
from agent.traffic.proxy import LocalProxy

log = structlog.get_logger()

POLL_S = 2.0
ROLLOUT_POLL_S = 1.0
WRITE_ATTEMPTS = 5
RECHECK_TIMEOUT_S = 3.0
RECHECK_INTERVAL_S = 1.0
STOP_TIMEOUT_S = 1.0


class TrafficSplit:
    """One traffic split. Requests may raise `RequestRefused` or `CoordinationError`."""

    def __init__(self, context: SubsystemContext, name: str, configuration: Configuration) -> None:
        self._context = context
        self.name = name
        self.store = SplitStore(context.coordinator, name)
        self.keys: SplitKeys | None = None
        """The split's keys at the last read, however long ago that was."""
        self.is_connected: bool | None = None
        """Whether the coordinator answered the last request; None before the first."""
        self._file = StateFile(context.directory, name)
        self._state = SplitState()
        self._report: ProxyReport | None = None
        self._record_changed_at = context.clock.now()
        self._report_changed_at: dict[str, Instant] = {}
        self._wakeup = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._configure(configuration)
        self._proxy = self._build_local_proxy()

    @classmethod
    async def start(cls, context: SubsystemContext, name: str, configuration: Configuration) -> Self:
        split = cls(context, name, configuration)
        split._state = await split._file.load()
        split._task = asyncio.create_task(split._run(), name=f"traffic {name}")
        return split

    async def reconfigure(self, configuration: Configuration) -> None:
        before = self.section
        self._configure(configuration)
        if self.section != before:
            self._proxy = self._build_local_proxy()
        self._wakeup.set()

    def _configure(self, configuration: Configuration) -> None:
        section = self.section = configuration.traffic[self.name]
        self.nodes = proxy_nodes(configuration, self.name)
        sides = tuple(section.sides)
        balance = section.balance
        self.spec = SplitSpec(sides, section.start or sides[0], None if balance is None else balance.hold)
        self._needs = {side: needs_of(configuration, section.sides[side]) for side in sides}
        is_by_nodes = balance is not None and balance.by == "nodes"
        self._clusters = {side: check for side in sides if is_by_nodes and (check := cloudspace_check(configuration, section, side))}

    def _build_local_proxy(self) -> LocalProxy | None:
        if self._context.node not in self.nodes:
            return None
        section = self.section
        ((kind, options),) = section.proxies.items()
        slow_s = section.rollout.slow if section.compares_latency else None
        return LocalProxy(load_kind(Package.WEIGHTS, kind)(options), self._context.clock, slow_s, is_counted=section.counts is None)

    async def stop(self) -> None:
        await cancel_and_wait(self._task, timeout_s=STOP_TIMEOUT_S)
        self._file.close()

    # -------------------------------------------------------------- state

    def on_snapshot(self, snapshot: Snapshot | None) -> None:
        """Apply a read of the traffic keys. `snapshot` is None if the coordinator did not respond."""
        self.is_connected = snapshot is not None
        if snapshot is None:
            return
        before = self.keys
        now = self._context.clock.now()
        keys = self.keys = parse_split_keys(self.name, snapshot)
        changed = (node for node, report in keys.reports.items() if before is not None and before.reports.get(node) != report)
        self._report_changed_at |= dict.fromkeys(changed, now)
        if before is None or before.shared.record != keys.shared.record:
            self._record_changed_at = now
        if before is None or _without_beat(before) != _without_beat(keys):
            self._wakeup.set()

    def report_age_s(self, node: str) -> float | None:
        """Return the time since the node's report last changed, or None if this agent has not seen it change."""
        changed = self._report_changed_at.get(node)
        return None if changed is None else observer_elapsed_s(changed, self._context.clock.now())

    def sides(self) -> Mapping[str, SideStatus]:
        return {side: self._side_status(side) for side in self._needs}

    def _side_status(self, side: str) -> SideStatus:
        state = self._state
        health, sentence = side_health(self._context.results, self._needs[side])
        return SideStatus(
            side,
            state.weights.get(side),
            health.is_healthy,
            sentence,
            is_recovering=side in state.recovering,
            last_rollout=None if state.record is None else state.record.rollouts.get(side),
            is_unreachable=health.is_healthy is None and fails_clients(self._context.results, self._needs[side]),
        )

    def recheck(self, sides: Iterable[str]) -> None:
        """Have the checks of these sides run now."""
        self._context.results.request_rerun(component.name for side in sides for component in components_of(self._needs[side]))

    def health_since(self, side: str, requested_at: Instant) -> tuple[bool | None, str]:
        """Return the side's health according to the runs since a request, and why it is not healthy.

        An earlier result may be that of a version which has been replaced.
        """
        age_s = observer_elapsed_s(requested_at, self._context.clock.now())
        health, sentence = side_health(self._context.results, self._needs[side], age_s)
        return health.is_healthy, sentence

    def _side_state(self, side: str) -> SideState:
        results = self._context.results
        health, _ = side_health(results, self._needs[side])
        return SideState(health.is_healthy, health.duration_s, results.available_nodes(self._clusters[side]) if self._clusters else 1)

    def record_problem(self, keys: SplitKeys) -> str:
        return traffic.record_problem(self.spec, self._state, keys.shared)

    def status(self) -> TrafficStatus:
        state = self._state
        record = self._state.record
        keys = self.keys
        is_balanced = self.spec.balance_hold_s is not None
        active = record.active if record is not None and not is_balanced and record.active in self.spec.sides else None
        job = "" if keys is None else keys.shared.open_job
        return TrafficStatus(
            self.name,
            tuple(self.sides().values()),
            tuple(self._proxy_status(node) for node in self.nodes),
            serial=state.serial,
            active=active,
            idle=self.spec.other(active) if active is not None and state.weights.get(active) == ALL_PERCENT and not job else None,
            is_balanced=is_balanced,
            is_overridden=is_balanced and record is not None and bool(record.weights),
            job=job,
            has_fallen_back=state.has_fallen_back,
            who="" if record is None else record.who,
            why="" if record is None else record.why,
            problem="" if keys is None else self.record_problem(keys),
            disk_problem=self._file.problem,
        )

    def _proxy_status(self, node: str) -> ProxyStatus:
        is_own = node == self._context.node
        if is_own:
            report = self._report
        elif self.keys is None:
            report = None
        else:
            report = self.keys.reports.get(node)
        is_reporting = is_own or (self.is_connected is True and node in self._context.results.reachable_nodes())
        problem = "" if report is None else report.problem
        if not is_reporting and self.is_connected and (report is None or report.problem or report.wanted != self._state.weights):
            problem = "its agent is unreachable, so the proxy keeps its last weights"
        elif not is_reporting:
            problem = ""
        report = report or ProxyReport()
        return ProxyStatus(node, report.actual, report.serial, is_reporting, problem, report.outage if is_reporting else "")

    # -------------------------------------------------------------- applying the weights

    async def _run(self) -> None:
        while True:
            self._wakeup.clear()
            try:
                await self._poll()
            except Exception:  # a bug must not end the fallback
                log.exception("traffic.internal_error", traffic=self.name)
            record = self._state.record
            await wait_for_event(self._wakeup, ROLLOUT_POLL_S if record is not None and record.is_provisional else POLL_S)

    async def _poll(self) -> None:
        node = self._context.node
        keys = self.keys
        before = self._state
        unchanged_s = observer_elapsed_s(self._record_changed_at, self._context.clock.now())
        sides = {side: self._side_state(side) for side in self.spec.sides}
        state = self._state = traffic.next_state(self.spec, before, None if keys is None else keys.shared, sides, unchanged_s)
        self._log_changes(before, state)
        stored = None if keys is None else keys.reports.get(node)
        if self._proxy is not None and state.weights:
            previous = self._report if self._report is not None and self._report.counts else stored
            self._report = await self._proxy.poll(state, previous or ProxyReport())
        await self._file.save(state)
        if self._proxy is not None and self._report is not None and self._report != stored and self.is_connected:
            with contextlib.suppress(CoordinationError):
                await self.store.report(node, self._report)

    def _log_changes(self, before: SplitState, state: SplitState) -> None:
        audit = self._context.audit
        if state.abandoned_job != before.abandoned_job:
            sentence = f"traffic {self.name}: rollout {state.abandoned_job} no longer runs or cannot be reached; falling back"
            audit.warn(EventKind.TRAFFIC_FELL_BACK, None, None, sentence, traffic=self.name, job=state.abandoned_job)
        if state.weights != before.weights:
            audit.note(EventKind.TRAFFIC_CHANGED, None, None, f"traffic {self.name}: {weights_text(state.weights)}", traffic=self.name)

    # -------------------------------------------------------------- operator requests

    async def set_weights(self, requested: Weights | None, who: str, why: str, *, is_forced: bool) -> int:
        """Store the weights that an operator has set, and return the serial number of the new traffic record.

        If `requested` is None, the manual override ends and automatic balancing resumes. A rollout that is in progress is aborted.
        """
        if requested is None and self.spec.balance_hold_s is None:
            raise RequestRefused(f"{self.name} has no `balance`, so there is no override to release")
        try:
            weights = {} if requested is None else traffic.complete_weights(self.spec, requested)
        except ValueError as error:
            raise RequestRefused(str(error)) from None
        for side, weight in weights.items():
            if weight > self._state.weights.get(side, 0) and not is_forced:
                await self._refuse_unless_healthy(side)
        for _attempt in range(WRITE_ATTEMPTS):
            keys = await self.store.read()
            if not is_forced:
                self._refuse_unsafe_sides(weights, keys)
            stored = traffic.stored_record(self.spec, keys.shared)
            active = max(self.spec.sides, key=lambda side: (weights.get(side, 0), side == stored.active))
            serial = max(stored.serial, keys.shared.highest_serial, self._state.serial) + 1
            rollouts = {side: rollout for side, rollout in stored.rollouts.items() if not (rollout.is_rejected and weights.get(side))}
            if stored.is_provisional:
                new_side = self.spec.other(stored.active)
                if new_side in rollouts and rollouts[new_side].job == stored.job and not weights.get(new_side):
                    rollouts[new_side] = replace(rollouts[new_side], outcome="aborted")
            if await self.store.write(TrafficRecord(serial, active, weights, who=who, why=why, rollouts=rollouts), keys.index):
                return serial
        raise RequestRefused("the weights were changed concurrently. Try again")

    async def _refuse_unless_healthy(self, side: str) -> None:
        requested_at = self._context.clock.now()
        async for _ in Polling(RECHECK_TIMEOUT_S - RECHECK_INTERVAL_S, 0):
            self.recheck((side,))  # again, because a run that had begun before the request does not count
            if await Polling(RECHECK_INTERVAL_S).until(lambda: self.health_since(side, requested_at)[0] is not None):
                break
        is_healthy, sentence = self.health_since(side, requested_at)
        if not is_healthy:
            raise _refusal(side, f"{'its health is unknown' if is_healthy is None else 'it is unhealthy'} ({sentence})")

    def _refuse_unsafe_sides(self, weights: Weights, keys: SplitKeys) -> None:
        rollouts = traffic.stored_record(self.spec, keys.shared).rollouts
        for side in self.sides().values():
            reports = (
                (node, keys.reports[node])
                for node in self.nodes
                if node in keys.reports and node in self._context.results.reachable_nodes()
            )
            reasons = [f"on {node}, {reason}" for node, report in reports if (reason := report.unavailable(side.name))]
            if (last := rollouts.get(side.name)) is not None and last.is_rejected:
                reasons.append(f"its last rollout did not pass (quorate job show {last.job})")
            if reasons and weights.get(side.name, 0) > (side.weight or 0):
                raise _refusal(side.name, reasons[0])


def _refusal(side: str, reason: str) -> RequestRefused:
    return RequestRefused(f"cannot send more traffic to {side}: {reason}. To do so anyway, add --force")


def _without_beat(keys: SplitKeys) -> object:
    record = keys.shared.record
    return None if record is None else replace(record, beat=0), keys.shared.open_job


# ------------------------------------------------------------------ state file
#
# A split's state on this node's disk, from which the agent continues while the coordinator is down or has lost its data.


TIMEOUT_S = 2.0


class StateFile:
    """The file that stores a split's state. A failing disk never stops a change of the weights."""

    def __init__(self, directory: Path, split: str) -> None:
        self._path = directory / "traffic" / f"{split}.json"
        self._worker = Worker(f"traffic {split}")
        self._saved = SplitState()
        self.problem = ""

    async def load(self) -> SplitState:
        try:
            self._saved = loads(SplitState, await self._worker.run(lambda _: self._path.read_bytes(), TIMEOUT_S))
        except FileNotFoundError:
            pass
        except (OSError, CodecError, JobTimeout) as error:
            log.warning("traffic.state_failed", path=str(self._path), reason=str(error))
        return self._saved

    async def save(self, state: SplitState) -> None:
        def write(_: object) -> None:
            make_private_dir(self._path.parent)
            replace_file(self._path, dumps(state), durable=True)

        if state == self._saved:
            return
        try:
            await self._worker.run(write, TIMEOUT_S)
            self._saved = state
            self.problem = ""
        except (StorageError, JobTimeout) as error:
            problem = str(error) if isinstance(error, StorageError) else f"cannot write {self._path}: the disk does not respond"
            if problem != self.problem:
                log.warning("traffic.state_failed", path=str(self._path), reason=problem)
            self.problem = problem

    def close(self) -> None:
        self._worker.stop()
