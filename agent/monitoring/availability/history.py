"""Records the availability of this node's checks and groups, saves it, and answers queries about it.

No decision depends on it, so a full or hung disk causes a warning and nothing else.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from agent.configuration.check_labels import labels_of
from agent.configuration.model import Configuration
from agent.configuration.sections.objective import objective_ratio
from agent.coordination.health_report import UptimeQuery
from agent.monitoring.availability.calculation import Definition, NodePart, is_selected, node_part
from agent.monitoring.availability.recorder import Observation, Recorder, Subject
from agent.monitoring.availability.report import HALF_HOUR_MS, HALF_HOURS, Day
from agent.monitoring.availability.spans import MAX_GAP_IN_OUTAGE_MS, NO_WRITES, Span, State
from agent.monitoring.availability.store import Changes, Latencies, Store
from agent.monitoring.availability.timeline import Timeline
from agent.monitoring.scheduler import CheckState
from agent.reporting.write_availability import WriteAvailability
from agent.toolkit.clock import Clock
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant
from agent.toolkit.polling import until_tick_s
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.security.masking import mask
from agent.toolkit.text import without_controls
from agent.toolkit.threads import JobTimeout, Worker, in_thread
from agent.toolkit.waiting import cancel_and_wait
from checks.base import Status
from checks.findings import Cause

TICK_S = 1.0
SAVE_EVERY_TICKS = 60
SAVE_CHANGES_EVERY_TICKS = 5
SAVE_TIMEOUT_S = 30.0
LAST_SAVE_TIMEOUT_S = 1.0
READ_TIMEOUT_S = 4.0
MAX_NOTE_BYTES = 120
MAX_CAUSE_BYTES = 30
HUNG = "the disk did not respond in time"


class AvailabilityHistory:
    """One node's history. `silenced` returns the names of the checks that are silenced now."""

    def __init__(self, node: str, directory: Path, clock: Clock, silenced: Callable[[], Collection[str]]) -> None:
        self._node = node
        self._directory = directory
        self._clock = clock
        self._silenced = silenced
        self._in_maintenance: frozenset[str] = frozenset()
        self._recorder = Recorder(self._wall_offset_ms())
        self._latencies: dict[tuple[str, int], tuple[int, float]] = {}
        self._subjects: tuple[Subject, ...] = ()
        self.definitions: Mapping[Subject, Definition] = {}
        """Those of this node's checks, and of all groups."""
        self._store: Store | None = None
        self._thread = Worker("availability")
        self._warning = RepeatedWarning("checks.history_not_saved", "", clock)
        self.save_error = ""
        self._task: asyncio.Task[None] | None = None
        self._inherited: dict[str, tuple[State, Instant]] = {}
        """The state of each check that was failing when the previous agent process ended, and when that had begun."""

    def reconfigure(self, configuration: Configuration, checks: Collection[str], groups: Collection[str]) -> None:
        """Record these checks and groups from now on."""
        entries = {name: configuration.checks[name] for name in checks}
        self.definitions = {
            **{
                Subject("check", name): Definition(objective_ratio(entry.objective), labels_of(entry.labels))
                for name, entry in entries.items()
            },
            **{
                Subject("group", name): Definition(objective_ratio(group.objectives.availability))
                for name, group in configuration.groups.items()
            },
        }
        self._subjects = tuple(subject for subject in self.definitions if subject.kind == "check" or subject.name in groups)
        self._recorder.keep_only(frozenset(self._subjects), self._now_ms())
        self._in_maintenance &= entries.keys()
        if self._store is None and self._subjects:
            intervals_s = {name: entry.every or configuration.defaults.every for name, entry in entries.items()}
            self._store = Store(self._directory, intervals_s, self.wall_ms())
            self._task = start_loop(self._tick_regularly, "availability")

    async def close(self) -> None:
        await cancel_and_wait(self._task)
        await self.save(LAST_SAVE_TIMEOUT_S)
        self._thread.stop()

    def wall_ms(self) -> int:
        return self._recorder.wall_ms(self._now_ms())

    # ------------------------------------------------------------ recording

    def record_check(self, state: CheckState, *, is_idle: bool = False, is_uncalled: bool = False) -> None:
        """Record a run. An idle check is that of a service which is not meant to run on this node.

        The time until the next run counts by this run's own result, and the check's status decides whether it is part of an outage. A
        heartbeat check that is healthy only because its first call is not due yet is not observed.
        """
        subject = Subject("check", state.name)
        now_ms = self._now_ms()
        is_unobserved = (is_idle and state.status is Status.UNKNOWN) or (is_uncalled and state.status is Status.HEALTHY)
        if state.last is None or subject not in self.definitions or is_unobserved:
            self._recorder.end(subject, now_ms)
            return
        interval_ms = round(1000 * (state.scheduled.every_s + state.scheduled.timeout_s))
        observation = Observation(State[state.last.status.name], now_ms, interval_ms, is_outage=state.status is Status.UNHEALTHY)
        is_hang = Cause.TIMEOUT in state.last.causes  # it has lasted since the run began
        if state.last.status is Status.UNHEALTHY:
            cause = _bounded(next(iter(state.last.causes), ""), MAX_CAUSE_BYTES)
            observation = replace(observation, cause=cause, note=_bounded(state.last.sentence, MAX_NOTE_BYTES))
        self._recorder.observe(subject, observation, now_ms - round(1000 * state.last.latency_s) if is_hang else None)
        if state.last.status is not Status.UNKNOWN:
            key = (state.name, self._recorder.wall_ms(now_ms) // HALF_HOUR_MS)
            runs, total_s = self._latencies.get(key, (0, 0.0))
            self._latencies[key] = (runs + 1, total_s + state.last.latency_s)

    def record_writes(
        self,
        group: str,
        writes: WriteAvailability,
        interval_s: float,
        *,
        is_paused: bool = False,
        unknown_since: Instant | None = None,
        down_since: Instant | None = None,
    ) -> None:
        """Record whether a group accepts writes. It runs in the group's control loop, and so does no I/O."""
        subject = Subject("group", group)
        now_ms = self._now_ms()
        if unknown_since is not None:
            self._recorder.end(subject, _milliseconds(unknown_since))
        if down_since is not None:
            self._recorder.extend_outage(subject, _milliseconds(down_since))
        self._recorder.set_maintenance(subject, now_ms, is_on=is_paused)
        if writes.accepts_writes is None:
            self._recorder.end(subject, now_ms)
            return
        observation = Observation(State.HEALTHY, now_ms, round(1000 * interval_s), note=writes.node or "")
        if not writes.accepts_writes:
            message = ": ".join(filter(None, (writes.node, writes.sentence)))
            observation = replace(
                observation, state=State.UNHEALTHY, cause=NO_WRITES, note=_bounded(message, MAX_NOTE_BYTES), is_outage=True
            )
        self._recorder.observe(subject, observation, _milliseconds(writes.since))

    def follow_silences(self) -> None:
        now_ms = self._now_ms()
        silenced = frozenset(self._silenced())
        for name in silenced ^ self._in_maintenance:
            self._recorder.set_maintenance(Subject("check", name), now_ms, is_on=name in silenced)
        self._in_maintenance = silenced

    def inherited_start(self, state: CheckState) -> Instant | None:
        """Return when a check's status began, if this run has confirmed the one from before the agent's start. Call it for each run."""
        inherited = self._inherited.get(state.name)
        if inherited is None or state.last is None:
            return None
        is_reached = state.status.name == inherited[0].name
        if is_reached or state.last.status.name != inherited[0].name:
            del self._inherited[state.name]
        return inherited[1] if is_reached else None

    async def _read_inherited(self) -> None:
        store = self._store
        assert store is not None
        checks = [subject for subject in self._subjects if subject.kind == "check"]
        wall_ms = self.wall_ms()
        now = self._clock.now()
        with contextlib.suppress(StorageError, JobTimeout):  # the next save reports it
            spans = await self._thread.run(lambda _: _last_failures(store, checks, wall_ms), READ_TIMEOUT_S)
            self._inherited = {
                name: (State.UNHEALTHY if span.is_outage else State.DEGRADED, now.after((span.start_ms - wall_ms) / 1000))
                for name, span in spans.items()
            }

    async def _tick_regularly(self) -> None:
        await self._read_inherited()
        async with asyncio.TaskGroup() as saves:
            while True:
                for tick in range(1, SAVE_EVERY_TICKS + 1):
                    self.follow_silences()
                    await asyncio.sleep(until_tick_s(TICK_S))
                    if (self._recorder.unsaved or self._recorder.has_changed) and tick % SAVE_CHANGES_EVERY_TICKS == 0:
                        break
                saves.create_task(self.save(SAVE_TIMEOUT_S))

    async def save(self, timeout_s: float) -> None:
        store = self._store
        if store is None:
            return
        unsaved = self._recorder.unsaved
        open_spans = self._recorder.open_spans(self._now_ms())
        changes = Changes(tuple(unsaved), open_spans, self._latencies, frozenset(self._subjects), self.wall_ms())
        self._latencies = {}
        self._recorder.has_changed = False
        try:
            await self._thread.run(lambda _: store.save(changes), timeout_s)
        except (StorageError, JobTimeout) as error:
            self.save_error = HUNG if isinstance(error, JobTimeout) else str(error)
            self._warning.warn(self.save_error)
            return
        self.save_error = ""
        self._warning.clear()
        for entry in changes.ended:
            if unsaved and unsaved[0] is entry:
                unsaved.popleft()

    def _now_ms(self) -> int:
        now_ms = _milliseconds(self._clock.now())
        self._recorder.follow_wall_clock(self._wall_offset_ms(), now_ms)
        return now_ms

    def _wall_offset_ms(self) -> int:
        return round(1000 * self._clock.wall_s()) - _milliseconds(self._clock.now())

    # ------------------------------------------------------------ queries

    async def part(self, query: UptimeQuery) -> NodePart:
        """Return this node's part of a report. If the file cannot be read, the part says so, and has only what is in memory."""
        definitions = self.definitions
        subjects = [subject for subject in self._subjects if is_selected(query, subject, definitions[subject])]
        in_memory = (*self._recorder.open_spans(self._now_ms()), *self._recorder.unsaved)
        store = self._store
        if store is None:
            return NodePart(query.identity)

        def calculate(stored: Iterable[tuple[Subject, Timeline]]) -> NodePart:
            return node_part(self._node, query, definitions, _with_unsaved(stored, in_memory))

        try:
            return await self._thread.run(lambda _: calculate(store.read(subjects, query.start_ms, query.elapsed_end_ms)), READ_TIMEOUT_S)
        except (StorageError, JobTimeout) as error:
            problem = f"its history cannot be read, and counts as not observed: {HUNG if isinstance(error, JobTimeout) else error}"
            return replace(await in_thread(calculate, ((subject, Timeline.of()) for subject in subjects)), problem=problem)

    async def days(self, *names: str) -> Mapping[str, Day]:
        """Return the last 24 hours of the named checks, or of all, without latencies."""
        wall_ms = self.wall_ms()
        end_ms = (wall_ms // HALF_HOUR_MS + 1) * HALF_HOUR_MS
        part = await self.part(UptimeQuery("", end_ms - HALF_HOURS * HALF_HOUR_MS, end_ms, wall_ms, names, bars=HALF_HOURS))
        return {check.name: Day(check.availability_ratio, check.bars.replace("m", "-")) for check in part.checks}

    async def day(self, check: str) -> Day:
        """Return the last 24 hours of one check, with its latencies."""
        day = (await self.days(check)).get(check, Day())
        store = self._store
        unsaved = dict(self._latencies)
        try:
            stored = {} if store is None else await self._thread.run(lambda _: store.latencies(check), READ_TIMEOUT_S)
        except StorageError, JobTimeout:
            stored = {}
        current = self.wall_ms() // HALF_HOUR_MS
        numbers = range(current - HALF_HOURS + 1, current + 1)
        return replace(day, latencies_s=tuple(_mean_s((check, number), (stored, unsaved)) for number in numbers))


def _last_failures(store: Store, checks: Sequence[Subject], wall_ms: int) -> dict[str, Span]:
    """Return the last span of each check that was unhealthy or degraded so recently that a report would join it with a further one."""
    recent_ms = wall_ms - MAX_GAP_IN_OUTAGE_MS

    def failures(subjects: Sequence[Subject], start_ms: int) -> Iterator[tuple[Subject, Span]]:
        for subject, timeline in store.read(subjects, start_ms, wall_ms):
            timeline.join_outages()
            spans = (span for span in timeline.spans(slice(-1, None)) if span.end_ms >= recent_ms)
            yield from ((subject, span) for span in spans if span.is_outage or span.state is State.DEGRADED)

    failing = [subject for subject, _ in failures(checks, recent_ms)]  # only these are read in full
    return {subject.name: span for subject, span in failures(failing, 0)}


def _with_unsaved(
    stored: Iterable[tuple[Subject, Timeline]], in_memory: Iterable[tuple[Subject, Span]]
) -> Iterator[tuple[Subject, Timeline]]:
    unsaved: dict[Subject, list[Span]] = defaultdict(list)
    for subject, span in in_memory:
        unsaved[subject].append(span)
    for subject, timeline in stored:
        timeline.add(unsaved[subject])  # a save may have stored them meanwhile
        yield subject, timeline


def _mean_s(key: tuple[str, int], sources: Sequence[Latencies]) -> float | None:
    runs, total_s = map(sum, zip(*(source.get(key, (0, 0.0)) for source in sources), strict=True))
    return total_s / runs if runs else None


def _bounded(text: str, max_bytes: int) -> str:
    return without_controls(mask(text)).encode(errors="replace")[:max_bytes].decode(errors="ignore")


def _milliseconds(instant: Instant) -> int:
    return instant.boot_ns // 1_000_000
