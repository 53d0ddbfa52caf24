"""Polls this node's status once a second for all channels, and sends heartbeats. It only reads, and never blocks the agent.

A heartbeat is a small request at a fixed interval. Its receiver acts as a dead man's switch and alerts when quorate goes silent.
It is withheld while no other channel works, because that is the only way left to tell a person.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass
from functools import partial

import structlog

from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.check_labels import labels_of
from agent.configuration.model import Configuration
from agent.configuration.sections.notifications import Channel
from agent.coordination.coordinator import Snapshot
from agent.coordination.watch import Then, watch
from agent.decision.findings import FindingState
from agent.monitoring.context import SubsystemContext
from agent.notifications.conditions import AlertCondition, alert_conditions, channel_condition, configured_conditions
from agent.notifications.dedup import KEY_PREFIX, RateLimit, VersionedLog, parse_logs
from agent.notifications.dispatcher import ChannelDispatcher
from agent.notifications.notices import VERSION, escape_for_chat
from agent.notifications.outbox import Outbox
from agent.notifications.transports import WEBHOOK_TIMEOUT_S, WebhookTransport, build_transport
from agent.reporting.check_verdicts import channel_result
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level, StatusDocument, Verdict
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import keep_running
from agent.toolkit.time_text import format_timestamp
from agent.toolkit.waiting import cancel_and_wait

log = structlog.get_logger()

POLL_INTERVAL_S = 1.0
RESTART_DELAY_S = 10.0
STOP_TIMEOUT_S = 1.0


@dataclass(frozen=True, slots=True)
class RunningChannel:
    """A channel's configuration, with the dispatcher or heartbeat and the task that serve it."""

    settings: tuple[Channel, str]
    sender: ChannelDispatcher | HeartbeatSender
    task: asyncio.Task[None]


class Notifier:
    """All notification channels of one node. `status` returns the document that `quorate status` shows."""

    def __init__(self, context: SubsystemContext, metrics: Metrics, status: Callable[[], StatusDocument]) -> None:
        self._context = context
        self._metrics = metrics
        self._status = status
        self._channels: dict[str, RunningChannel] = {}
        self._check_nodes: Mapping[str, frozenset[str]] = {}
        self._check_labels: Mapping[str, Mapping[str, str]] = {}
        self._configured_conditions: tuple[AlertCondition, ...] = ()
        self._sent_logs: dict[str, VersionedLog] = {}
        self._is_disconnected = False
        self._is_single_node = False
        """This is the only node, so no other one writes the logs of sent notifications."""
        self._last_event_number = 0
        """The number of the last event that was processed."""
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    # ------------------------------------------------------------ lifecycle

    async def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration. Channels that have not changed keep running."""
        link = web_ui_url(configuration, self._context.node, in_container=self._context.in_container)
        self._is_single_node = len(configuration.nodes) == 1
        self._check_nodes = {name: frozenset(check.on or configuration.nodes) for name, check in configuration.checks.items()}
        self._check_labels = {name: labels_of(check.labels) for name, check in configuration.checks.items()}
        self._configured_conditions = tuple(configured_conditions(configuration))
        configured = {name: (channel, link) for name, channel in configuration.notifications.items()}
        for name in [name for name, running in self._channels.items() if configured.get(name) != running.settings]:
            await self._stop_channel(self._channels.pop(name))
        self._metrics.set_channels(configured)
        for name, settings in configured.items():
            if name not in self._channels:
                sender = self._build_sender(name, *settings, installation_of(configuration, self._context.node))
                run = sender.run if isinstance(sender, HeartbeatSender) else sender.outbox.run
                self._channels[name] = RunningChannel(settings, sender, _start_supervised(name, run))
        if not self._tasks:
            self._tasks = (_start_supervised("looking", self._poll_loop), _start_supervised("listening", self._watch_logs))

    def _build_sender(self, name: str, channel: Channel, link: str, installation: str) -> ChannelDispatcher | HeartbeatSender:
        transport = build_transport(channel, self._context.node)
        if channel.every is not None and isinstance(transport, WebhookTransport):
            return HeartbeatSender(name, transport, channel.every, self._metrics, self._status, self._may_send_heartbeat)
        limit = RateLimit(channel.at_most.messages, channel.at_most.within)
        context = self._context
        make_outbox = partial(Outbox, name, context.node, transport, limit, context.clock, self._metrics, context.directory)
        dispatcher = ChannelDispatcher(
            name, context.node, channel, link, context.clock, context.coordinator, make_outbox, context.read_outages, installation
        )
        dispatcher.set_sent_log(self._sent_logs.get(name, VersionedLog()))
        return dispatcher

    async def stop(self) -> None:
        """Stop all channels. Unsent messages remain on disk."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*(self._stop_channel(running) for running in self._channels.values()))
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=STOP_TIMEOUT_S)
        self._tasks = ()
        self._channels = {}

    async def _stop_channel(self, running: RunningChannel) -> None:
        if isinstance(running.sender, ChannelDispatcher):
            running.sender.outbox.finish()
            await asyncio.wait({running.task}, timeout=STOP_TIMEOUT_S)
        await cancel_and_wait(running.task, timeout_s=STOP_TIMEOUT_S)
        if isinstance(running.sender, ChannelDispatcher):
            await running.sender.outbox.close()

    def delivery_error(self, channel: str) -> str:
        """Return why the channel did not accept this node's last message, or "" if it did."""
        if (running := self._channels.get(channel)) is None:
            return ""
        return (running.sender if isinstance(running.sender, HeartbeatSender) else running.sender.outbox).problem

    # ------------------------------------------------------------ polling

    def _dispatchers(self) -> list[ChannelDispatcher]:
        return [running.sender for running in self._channels.values() if isinstance(running.sender, ChannelDispatcher)]

    def _may_send_heartbeat(self, status: StatusDocument) -> bool:
        return may_send_heartbeat(status, [dispatcher.name for dispatcher in self._dispatchers()])

    async def _poll_loop(self) -> None:
        """Pass every event to the dispatchers, and evaluate the conditions once a second."""
        polled_at = self._context.clock.now()
        with self._context.audit.listen(self._last_event_number) as listener:
            while True:
                event = await listener.next(POLL_INTERVAL_S)
                if event is not None:
                    self._last_event_number = event.number
                    for dispatcher in self._dispatchers():
                        dispatcher.on_event(event)
                if observer_elapsed_s(polled_at, self._context.clock.now()) >= POLL_INTERVAL_S and (dispatchers := self._dispatchers()):
                    await self._poll(dispatchers)
                    polled_at = self._context.clock.now()

    async def _poll(self, dispatchers: list[ChannelDispatcher]) -> None:
        status = self._status()
        conditions = (*self._configured_conditions, *alert_conditions(status, self._check_nodes, self._check_labels))  # the last counts
        reachable_nodes = self._context.results.reachable_nodes()
        channel_conditions = {name: channel_condition(status, name) for name in self._channels}
        polls = (
            dispatcher.poll(
                (*conditions, *(condition for name, condition in channel_conditions.items() if name != dispatcher.name)),
                reachable_nodes,
                is_disconnected=self._is_disconnected,
            )
            for dispatcher in dispatchers
        )
        await asyncio.gather(*polls)

    async def _watch_logs(self) -> None:
        """Watch the coordinator for the notifications that other nodes and earlier runs of this agent have sent."""
        warning = RepeatedWarning("notifications.not_shared", "", self._context.clock)
        await watch(self._context.coordinator, KEY_PREFIX, self._on_logs, warning, on_error=self._on_read_error)

    async def _on_logs(self, snapshot: Snapshot) -> Then:
        self._is_disconnected = False
        self._sent_logs = parse_logs(snapshot)
        for dispatcher in self._dispatchers():
            dispatcher.set_sent_log(self._sent_logs.get(dispatcher.name, VersionedLog()))
        return Then.STOP if self._is_single_node else Then.WAIT

    def _on_read_error(self) -> None:
        self._is_disconnected = True


def _start_supervised(name: str, run: Callable[[], Coroutine[None, None, None]]) -> asyncio.Task[None]:
    """Start a task that logs any error and restarts. The component that reports failures must not itself fail silently."""
    return asyncio.create_task(keep_running(run, RESTART_DELAY_S, "notifications.broken", part=name), name=f"notifications {name}")


def installation_of(configuration: Configuration, node: str) -> str:
    """Return a name that the nodes of one site of an installation derive alike, and all others do not. Pure."""
    cluster = configuration.coordination.cluster
    nodes = sorted((name, entry.address, entry.api) for name, entry in configuration.nodes.items())
    return hashlib.sha256(repr((cluster and cluster.prefix, configuration.nodes[node].site, nodes)).encode()).hexdigest()[:16]


def web_ui_url(configuration: Configuration, node: str, *, in_container: bool) -> str:
    """Return the URL of the node's web UI, or "" if it is unknown or reachable only from its own host."""
    entry = configuration.nodes[node]
    is_local = entry.web_url is None and is_local_only(host_and_port(entry.api)[0])
    return "" if is_local else configuration.page_of(node, in_container=in_container)


class HeartbeatSender:
    """One node's heartbeat. A failed request is not retried, because the next one follows soon."""

    def __init__(
        self,
        name: str,
        transport: WebhookTransport,
        every_s: float,
        metrics: Metrics,
        status: Callable[[], StatusDocument],
        may_send: Callable[[StatusDocument], bool],
    ) -> None:
        self._name = name
        self._transport = transport
        self._every_s = every_s
        self._metrics = metrics
        self._status = status
        self._may_send = may_send
        self.problem = ""
        """Why the last heartbeat was not delivered, or "" if it was."""

    async def run(self) -> None:
        while True:
            status = self._status()
            if not self._may_send(status):
                await asyncio.sleep(POLL_INTERVAL_S)
                continue
            result = await self._transport.post(heartbeat_body(status), min(WEBHOOK_TIMEOUT_S, self._every_s))
            self._metrics.notification_ended(self._name, is_sent=result.is_delivered)
            problem = "" if result.is_delivered else f"{result.label}: {result.sentence}"
            if problem and not self.problem:
                log.warning("notification.failed", channel=self._name, reason=problem)
            self.problem = problem
            await asyncio.sleep(self._every_s)


def may_send_heartbeat(status: StatusDocument, channels: Collection[str]) -> bool:
    """Return whether one of the channels that report problems is known to work, or there is no such channel. Pure."""
    results = (channel_result(status, channel) for channel in channels)
    return not channels or any(result is not None and result.state == FindingState.PASSED for result in results)


def heartbeat_body(status: StatusDocument) -> dict[str, object]:
    """Return the JSON body of a heartbeat: the node's name and the worst verdict in its status. Pure."""
    worst = next(iter(status.verdicts), Verdict(Level.GOOD, "no groups are configured"))
    text = f"{status.node}: {worst.line}"
    return {
        "version": VERSION,
        "text": escape_for_chat(text),
        "title": text,
        "level": worst.level.value,
        "node": status.node,
        "time": format_timestamp(status.wall_s),
    }
