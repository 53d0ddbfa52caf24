"""Polls this node's status once a second for all channels, and sends heartbeats. It only reads, and never blocks the agent.

A heartbeat is a small request at a fixed interval. Its receiver acts as a dead man's switch and alerts when quorate goes silent.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import structlog

from agent.configuration.address import host_and_port, is_only_here
from agent.configuration.model import Configuration
from agent.configuration.notifications import Channel
from agent.coordination.coordinator import Coordinator
from agent.monitoring.gates import GateKeeper
from agent.notifications.dedup import FOLDER, Limit, VersionedLog, told_in
from agent.notifications.dispatcher import ChannelDispatcher
from agent.notifications.notices import VERSION, for_chat, time_text
from agent.notifications.outbox import Outbox
from agent.notifications.transports import WEBHOOK_S, WebhookTransport, way_of
from agent.notifications.troubles import of_channel, standings_of
from agent.reporting.events import EventLog
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level, StatusDocument, Verdict
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import keep_running

log = structlog.get_logger()

LOOK_S = 1.0
BROKEN_S = 10.0
WAIT_S = 10.0
TRY_AGAIN_S = 1.0
STOP_S = 1.0


@dataclass(frozen=True, slots=True)
class Part:
    """A channel's configuration, with the dispatcher or heartbeat and the task that serve it."""

    given: tuple[Channel, str]
    does: ChannelDispatcher | Pulse
    task: asyncio.Task[None]


class Notifier:
    """All notification channels of one node. `status` returns the document that `quorate status` shows."""

    def __init__(
        self,
        node: str,
        clock: Clock,
        coordinator: Coordinator,
        gates: GateKeeper,
        audit: EventLog,
        metrics: Metrics,
        status: Callable[[], StatusDocument],
        folder: Path,
    ) -> None:
        self._node = node
        self._clock = clock
        self._coordinator = coordinator
        self._gates = gates
        self._audit = audit
        self._metrics = metrics
        self._status = status
        self._folder = folder
        self._parts: dict[str, Part] = {}
        self._places: Mapping[str, frozenset[str]] = {}
        self._told: dict[str, VersionedLog] = {}
        self._is_cut_off = False
        self._is_alone = False
        """This is the only node, so no other one writes the logs of sent notifications."""
        self._heard = 0
        """The number of the last event that was processed."""
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    # ------------------------------------------------------------ lifecycle

    async def take(self, configuration: Configuration) -> None:
        """Apply a new configuration. Channels that have not changed keep running."""
        link = page_of(configuration, self._node)
        self._is_alone = len(configuration.nodes) == 1
        self._places = {name: frozenset(check.on or configuration.nodes) for name, check in configuration.checks.items()}
        wanted = {name: (channel, link) for name, channel in configuration.notifications.items()}
        for name in [name for name, part in self._parts.items() if wanted.get(name) != part.given]:
            await self._end(self._parts.pop(name))
        self._metrics.keep_channels(wanted)
        for name, given in wanted.items():
            if name not in self._parts:
                does = self._make(name, *given)
                run = does.run if isinstance(does, Pulse) else does.outbox.run
                self._parts[name] = Part(given, does, _kept(name, run))
        if not self._tasks:
            self._tasks = (_kept("looking", self._look), _kept("listening", self._listen))

    def _make(self, name: str, channel: Channel, link: str) -> ChannelDispatcher | Pulse:
        way = way_of(channel, self._node)
        if channel.every is not None and isinstance(way, WebhookTransport):
            return Pulse(name, way, channel.every, self._clock, self._metrics, self._status)
        limit = Limit(channel.at_most.messages, channel.at_most.within)
        make_outbox = partial(Outbox, name, way, limit, self._clock, self._metrics, self._folder)
        desk = ChannelDispatcher(name, self._node, channel, link, self._clock, self._coordinator, make_outbox)
        desk.hear_told(self._told.get(name, VersionedLog()))
        return desk

    async def stop(self) -> None:
        """Stop all channels. Unsent messages remain on disk."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*(self._end(part) for part in self._parts.values()))
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=STOP_S)
        self._tasks = ()
        self._parts = {}

    async def _end(self, part: Part) -> None:
        if isinstance(part.does, ChannelDispatcher):
            part.does.outbox.finish()
            await asyncio.wait({part.task}, timeout=STOP_S)
        part.task.cancel()
        await asyncio.wait({part.task}, timeout=STOP_S)
        if isinstance(part.does, ChannelDispatcher):
            await part.does.outbox.close()

    @property
    def problems(self) -> Mapping[str, str]:
        """The current delivery error of each channel that has one."""
        found = {name: (part.does if isinstance(part.does, Pulse) else part.does.outbox).problem for name, part in self._parts.items()}
        return {name: problem for name, problem in found.items() if problem}

    # ------------------------------------------------------------ polling

    def _desks(self) -> list[ChannelDispatcher]:
        return [part.does for part in self._parts.values() if isinstance(part.does, ChannelDispatcher)]

    async def _look(self) -> None:
        """Pass every event to the dispatchers, and evaluate the conditions once a second."""
        looked = self._clock.now()
        with self._audit.listen(self._heard) as listener:
            while True:
                event = await listener.next(LOOK_S)
                if event is not None:
                    self._heard = event.number
                    for desk in self._desks():
                        desk.hear(event)
                if observer_elapsed_s(looked, self._clock.now()) >= LOOK_S and (desks := self._desks()):
                    await self._turn(desks)
                    looked = self._clock.now()

    async def _turn(self, desks: list[ChannelDispatcher]) -> None:
        standings = standings_of(self._status(), self._places)
        problems = self.problems
        living = self._gates.living()
        others = {name: of_channel(self._node, name, problems.get(name, "")) for name in self._parts}
        turns = (
            desk.turn((*standings, *(each for name, each in others.items() if name != desk.name)), living, is_cut_off=self._is_cut_off)
            for desk in desks
        )
        await asyncio.gather(*turns)

    async def _listen(self) -> None:
        """Watch the coordinator for the notifications that other nodes and earlier runs of this agent have sent."""
        trouble = RepeatedWarning("notifications.not_shared", "", self._clock)
        index = 0
        while True:
            try:
                snapshot = await self._coordinator.wait(FOLDER, index, WAIT_S)
            except CoordinationError as error:
                self._is_cut_off = True
                trouble.tell(str(error))
                await asyncio.sleep(TRY_AGAIN_S)
                continue
            trouble.over()
            self._is_cut_off = False
            index = snapshot.index
            self._told = told_in(snapshot)
            for desk in self._desks():
                desk.hear_told(self._told.get(desk.name, VersionedLog()))
            if self._is_alone:
                return


def _kept(name: str, run: Callable[[], Coroutine[None, None, None]]) -> asyncio.Task[None]:
    """Start a task that logs any error and restarts. The component that reports failures must not itself fail silently."""
    return asyncio.create_task(keep_running(run, BROKEN_S, "notifications.broken", part=name), name=f"notifications {name}")


def page_of(configuration: Configuration, node: str) -> str:
    """Return the URL of the node's web UI, or "" if it is reachable only from its own host."""
    address = configuration.nodes[node].api
    scheme = "http" if configuration.api.tls is None else "https"
    return "" if is_only_here(host_and_port(address)[0]) else f"{scheme}://{address}/"


class Pulse:
    """One node's heartbeat. A failed request is not retried, because the next one follows soon."""

    def __init__(
        self, name: str, way: WebhookTransport, every_s: float, clock: Clock, metrics: Metrics, status: Callable[[], StatusDocument]
    ) -> None:
        self._name = name
        self._way = way
        self._every_s = every_s
        self._clock = clock
        self._metrics = metrics
        self._status = status
        self.problem = ""
        """Why the last heartbeat was not delivered, or "" if it was."""

    async def run(self) -> None:
        while True:
            said = await self._way.post(pulse_body(self._status()), min(WEBHOOK_S, self._every_s))
            self._metrics.notification_ended(self._name, is_sent=said.is_taken)
            problem = "" if said.is_taken else f"{said.known_as}: {said.sentence}"
            if problem and not self.problem:
                log.warning("notification.failed", channel=self._name, reason=problem)
            self.problem = problem
            await asyncio.sleep(self._every_s)


def pulse_body(status: StatusDocument) -> dict[str, object]:
    """Return the JSON body of a heartbeat: the node's name and the worst verdict in its status. Pure."""
    first = next(iter(status.verdicts), Verdict(Level.GOOD, "no groups are configured"))
    text = f"{status.node}: {first.line}"
    return {
        "version": VERSION,
        "text": for_chat(text),
        "title": text,
        "level": first.level.value,
        "node": status.node,
        "time": time_text(status.wall_s),
    }
