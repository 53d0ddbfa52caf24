"""Keeps the silences of checks: those of the maintenance windows, and those that operators set through any node."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from agent.configuration.model import Configuration
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.sections.maintenance import MaintenanceWindow
from agent.coordination.coordinator import Committed, Coordinator, Snapshot
from agent.coordination.silences import KEY, StoredSilence, parse_silences, write_operation
from agent.coordination.watch import Then, watch
from agent.decision.event_kind import EventKind
from agent.reporting.events import EventLog
from agent.reporting.status import SilenceStatus
from agent.toolkit.clock import Clock
from agent.toolkit.cron import surrounding_times
from agent.toolkit.errors import CoordinationError, RequestRefused
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.units import format_elapsed
from agent.toolkit.waiting import cancel_and_wait
from checks.network import join_some

MAX_SILENCES = 50
MAX_ATTEMPTS = 5
TIMEOUT_S = 2.0
WATCH_TIMEOUT_S = 60.0
READ_GAP_S = 1.0


class Silences:
    """One node's knowledge of the silences. While the coordinator is unreachable, those that it has read stay in force until they end."""

    def __init__(self, clock: Clock, coordinator: Coordinator, audit: EventLog) -> None:
        self._clock = clock
        self._coordinator = coordinator
        self._audit = audit
        self._checks: Collection[str] = ()
        self._windows: Mapping[str, MaintenanceWindow] = {}
        self._window_starts: dict[str, tuple[float, float]] = {}
        """The latest and the next start of each window. They are cached, because evaluating a cron expression is slow."""
        self._stored: tuple[StoredSilence, ...] = ()
        self._has_written = False
        """Whether this node has changed the silences since the last snapshot. The next one may have been read before that."""
        self._is_single_node = True
        self._task: asyncio.Task[None] | None = None

    def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration, and read the stored silences if it has checks."""
        self._checks = configuration.checks.keys()
        self._windows = configuration.maintenance_windows
        self._window_starts = {}
        self._is_single_node = len(configuration.nodes) == 1
        if self._checks and (self._task is None or self._task.done()):
            self._task = start_loop(self._watch, "silences")

    async def stop(self) -> None:
        await cancel_and_wait(self._task, timeout_s=TIMEOUT_S)

    def active(self) -> tuple[SilenceStatus, ...]:
        """Return the current silence of each silenced check. Of several, it is the one that ends last."""
        wall_s = self._clock.wall_s()
        silences = sorted((*self._manual(wall_s), *self._scheduled(wall_s)), key=lambda silence: (silence.check, silence.until_wall_s))
        return tuple({silence.check: silence for silence in silences}.values())

    def _manual(self, wall_s: float) -> Iterator[SilenceStatus]:
        for silence in self._stored:
            if silence.until_wall_s > wall_s:
                checks = (check for check in silence.checks if check in self._checks)
                yield from (SilenceStatus(check, silence.until_wall_s, who=silence.who, why=silence.why) for check in checks)

    def _scheduled(self, wall_s: float) -> Iterator[SilenceStatus]:
        for name, window in self._windows.items():
            starts = self._window_starts.get(name)
            if starts is None or not starts[0] <= wall_s < starts[1]:
                starts = surrounding_times(window.schedule, window.timezone, wall_s)
                self._window_starts[name] = starts
            until_wall_s = starts[0] + window.duration
            if until_wall_s > wall_s:
                yield from (SilenceStatus(check, until_wall_s, window=name) for check in self._checks if window.covers(check))

    async def start(self, checks: Collection[str], duration_s: float, who: str, why: str) -> None:
        """Silence the checks, replacing their earlier silences. Raises RequestRefused or CoordinationError."""
        await self._replace(checks, StoredSilence(tuple(sorted(checks)), self._clock.wall_s() + duration_s, who, why))
        sentence = f"{who} silenced {join_some(checks)} for {format_elapsed(duration_s)}: {why or 'no reason given'}"
        self._audit.note(EventKind.SILENCE_STARTED, None, None, sentence)

    async def end(self, checks: Collection[str], who: str) -> None:
        """End the silences that operators have set for the checks. Raises RequestRefused or CoordinationError."""
        await self._replace(checks, None)
        self._audit.note(EventKind.SILENCE_ENDED, None, None, f"{who} ended the silence of {join_some(checks)}")

    async def _replace(self, checks: Collection[str], new: StoredSilence | None) -> None:
        for check in checks:
            if check not in self._checks:
                hint = did_you_mean(check, tuple(self._checks))
                raise RequestRefused(f"unknown check {check}{hint}. If it was added recently, reload this agent's configuration")
        for _ in range(MAX_ATTEMPTS):
            stored, index = parse_silences(await self._coordinator.read(KEY, TIMEOUT_S))
            silences = (*_without(stored, frozenset(checks), self._clock.wall_s()), *filter(None, (new,)))
            if len(silences) > MAX_SILENCES:
                raise RequestRefused(f"there are already {MAX_SILENCES} silences; end one, or name several checks in one command")
            if isinstance(await self._coordinator.transact((write_operation(silences, index),), TIMEOUT_S), Committed):
                self._stored = silences
                self._has_written = True
                return
        raise CoordinationError("the silences are being changed concurrently; try again")

    async def _watch(self) -> None:
        warning = RepeatedWarning("silences.not_read", "", self._clock)
        await watch(self._coordinator, KEY, self._on_snapshot, warning, timeout_s=WATCH_TIMEOUT_S)

    async def _on_snapshot(self, snapshot: Snapshot) -> Then:
        if self._has_written:
            self._has_written = False
            return Then.READ
        self._stored = parse_silences(snapshot)[0]
        if self._is_single_node:  # no other node writes the key
            return Then.STOP
        await self._create_key(snapshot)
        await asyncio.sleep(READ_GAP_S)
        return Then.WAIT

    async def _create_key(self, snapshot: Snapshot) -> None:
        """Create the key if it is missing, because Consul ends a wait for a missing key whenever a neighbouring key changes."""
        if KEY not in snapshot.entries:
            await self._coordinator.transact((write_operation((), 0),), TIMEOUT_S)


def _without(silences: tuple[StoredSilence, ...], checks: frozenset[str], wall_s: float) -> Iterator[StoredSilence]:
    """Yield the silences that have not expired, without these checks."""
    for silence in silences:
        remaining = tuple(check for check in silence.checks if check not in checks)
        if remaining and silence.until_wall_s > wall_s:
            yield replace(silence, checks=remaining)
