"""The agent's entry point for traffic splits. One watch serves all of them. Without any, it loads no code and sends no request."""

from __future__ import annotations

import asyncio

from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.references.traffic_references import proxy_nodes
from agent.coordination.coordinator import Snapshot
from agent.coordination.job_marker import TRAFFIC_PREFIX
from agent.coordination.watch import Then, watch
from agent.monitoring.context import SubsystemContext
from agent.reporting.traffic_status import TrafficStatus
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import cancel_and_wait
lazy from agent.traffic.split import TrafficSplit

STOP_TIMEOUT_S = 1.0
READ_GAP_S = 0.05


class Traffic:
    """The splits whose proxies share this node's coordinator. A node without a proxy also shows them, and can run their rollouts."""

    def __init__(self, context: SubsystemContext) -> None:
        self._context = context
        self.splits: dict[str, TrafficSplit] = {}
        self._watch_task: asyncio.Task[None] | None = None
        self._snapshot: Snapshot | None = None

    @property
    def is_disconnected(self) -> bool:
        return any(split.is_connected is False for split in self.splits.values())

    async def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration. The proxy of a split that was removed keeps its weights."""
        local_nodes = nodes_sharing_coordinator(configuration, self._context.node)
        names = [name for name in configuration.traffic if proxy_nodes(configuration, name)[0] in local_nodes]
        for name in self.splits.keys() - names:
            await self.splits.pop(name).stop()
        for name in names:
            if name in self.splits:
                await self.splits[name].reconfigure(configuration)
                continue
            module = await import_in_thread("agent.traffic.split")
            self.splits[name] = await module.TrafficSplit.start(self._context, name, configuration)
            if self._snapshot is not None:
                self.splits[name].on_snapshot(self._snapshot)
        if names:
            self._watch_task = self._watch_task or start_loop(self._watch, "traffic")
        else:
            await self.stop()

    @property
    def status(self) -> tuple[TrafficStatus, ...]:
        """The status of each split, from memory without any request."""
        return tuple(split.status() for _, split in sorted(self.splits.items()))

    async def stop(self) -> None:
        watch_task = self._watch_task
        self._watch_task = None
        self._snapshot = None
        await cancel_and_wait(watch_task, timeout_s=STOP_TIMEOUT_S)
        await asyncio.gather(*(split.stop() for split in self.splits.values()))

    async def _watch(self) -> None:
        warning = RepeatedWarning("traffic.not_read", "", self._context.clock)
        await watch(self._context.coordinator, TRAFFIC_PREFIX, self._on_snapshot, warning, on_error=lambda: self._distribute(None))

    async def _on_snapshot(self, snapshot: Snapshot) -> Then:
        self._distribute(snapshot)
        await asyncio.sleep(READ_GAP_S)
        return Then.WAIT

    def _distribute(self, snapshot: Snapshot | None) -> None:
        self._snapshot = snapshot
        for split in self.splits.values():
            split.on_snapshot(snapshot)
