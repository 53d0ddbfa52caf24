"""The agent's entry point for traffic splits. One watch serves all of them. Without any, it loads no code and sends no request."""

from __future__ import annotations

import asyncio
from importlib import import_module
from typing import TYPE_CHECKING

from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.traffic_references import proxy_nodes
from agent.coordination.coordinator import Snapshot
from agent.coordination.job_marker import TRAFFIC_FOLDER
from agent.reporting.traffic_status import TrafficStatus
from agent.toolkit.errors import CoordinationError
from agent.toolkit.restarting import start_loop
from agent.traffic.tools import Tools

if TYPE_CHECKING:
    from agent.traffic.split import TrafficSplit

WAIT_S = 10.0
RETRY_S = 1.0
GAP_S = 0.05


class Traffic:
    """The splits whose proxies share this node's coordinator. A node without a proxy also shows them, and can run their rollouts."""

    def __init__(self, tools: Tools) -> None:
        self._tools = tools
        self.splits: dict[str, TrafficSplit] = {}
        self._watching: asyncio.Task[None] | None = None
        self._snapshot: Snapshot | None = None

    @property
    def is_cut_off(self) -> bool:
        return any(split.is_connected is False for split in self.splits.values())

    async def take(self, configuration: Configuration) -> None:
        """Apply a new configuration. The proxy of a split that was removed keeps its weights."""
        near = nodes_sharing_coordinator(configuration, self._tools.node)
        names = [name for name in configuration.traffic if proxy_nodes(configuration, name)[0] in near]
        for name in self.splits.keys() - names:
            await self.splits.pop(name).stop()
        for name in names:
            if name in self.splits:
                await self.splits[name].take(configuration)
                continue
            module = await asyncio.to_thread(import_module, "agent.traffic.split")
            self.splits[name] = await module.TrafficSplit.start(self._tools, name, configuration)
            if self._snapshot is not None:
                self.splits[name].hear(self._snapshot)
        if names:
            self._watching = self._watching or start_loop(self._watch, "traffic")
        else:
            await self.stop()

    @property
    def status(self) -> tuple[TrafficStatus, ...]:
        """The status of each split, from memory without any request."""
        return tuple(split.status() for _, split in sorted(self.splits.items()))

    async def stop(self) -> None:
        watching = self._watching
        self._watching = None
        self._snapshot = None
        if watching is not None and watching.cancel():
            await asyncio.wait({watching}, timeout=RETRY_S)
        await asyncio.gather(*(split.stop() for split in self.splits.values()))

    async def _watch(self) -> None:
        coordinator = self._tools.coordinator
        while True:
            try:
                known = self._snapshot
                request = (
                    coordinator.read(TRAFFIC_FOLDER, WAIT_S) if known is None else coordinator.wait(TRAFFIC_FOLDER, known.index, WAIT_S)
                )
                self._snapshot = await request
            except CoordinationError:
                self._snapshot = None
            for split in self.splits.values():
                split.hear(self._snapshot)
            await asyncio.sleep(RETRY_S if self._snapshot is None else GAP_S)
