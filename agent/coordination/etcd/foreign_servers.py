"""Finds the configured URLs that lead to another cluster than most of them do.

A server whose data was wiped may return as a cluster of its own, and then answers every request. The protocol is safe with such a store,
because its identity differs, but an agent that stayed on it would be missing from its groups.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from agent.coordination.etcd import requests
from agent.coordination.etcd.client import EtcdClient, EtcdConfig
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

MIN_URLS = 3
"""With fewer, no majority can outvote one."""
TIMEOUT_S = 3.0
INTERVAL_S = 2.0
MAX_WAIT_S = 0.7
"""A dead server delays the comparison by TIMEOUT_S, which is longer than a group waits for its session."""
AVOID_S = 2 * (TIMEOUT_S + INTERVAL_S)


class ForeignServers:
    """Compares the servers in the background. `avoid` is called with each foreign URL, a message, and how long that holds."""

    def __init__(self, config: EtcdConfig, clock: Clock, avoid: Callable[[str, str, float], None]) -> None:
        self._config = config
        self._clock = clock
        self._avoid = avoid
        self._clients: dict[str, EtcdClient] = {}
        self._task: asyncio.Task[None] | None = None
        self._has_compared = asyncio.Event()

    def start(self) -> None:
        """Compare the servers now, and again for as long as one is foreign."""
        if self._task is None or self._task.done():
            self._has_compared.clear()
            self._task = asyncio.create_task(self._compare_until_equal(), name="etcd foreign servers")

    async def wait_for_comparison(self) -> None:
        await wait_for_event(self._has_compared, MAX_WAIT_S)

    async def _compare_until_equal(self) -> None:
        while True:
            if not await self.find():
                return
            await asyncio.sleep(INTERVAL_S)

    async def find(self) -> tuple[str, ...]:
        """Return the foreign URLs. There are none unless more than half of all URLs lead to one cluster."""
        urls = self._config.urls if len(self._config.urls) >= MIN_URLS else ()
        answers = await asyncio.gather(*map(self._cluster_at, urls))
        majority = [cluster for cluster, count in Counter(filter(None, answers)).items() if 2 * count > len(urls)]
        foreign = tuple(url for url, cluster in zip(urls, answers, strict=True) if majority and cluster and cluster not in majority)
        for url in foreign:
            self._avoid(url, f"etcd at {url} belongs to another cluster than the other URLs", AVOID_S)
        self._has_compared.set()
        return foreign

    async def _cluster_at(self, url: str) -> str:
        if url not in self._clients:  # a token is valid in one cluster only
            self._clients[url] = EtcdClient(replace(self._config, urls=(url,)), self._clock)
        try:
            return await self._clients[url].send(requests.cluster_id(), TIMEOUT_S)
        except CoordinationError:
            return ""

    async def close(self) -> None:
        await cancel_and_wait(self._task)
        for client in self._clients.values():
            await client.close()
