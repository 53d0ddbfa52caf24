"""Keeps one watch open for each key prefix on which this process waits.

A watch only wakes the waiters, which then read the keys. A lost or late event therefore delays a read until the wait's timeout, and never
changes its result. A watch stays open between waits, because each new one needs a new connection.
"""

from __future__ import annotations

import asyncio

from agent.coordination.etcd.client import EtcdClient
from agent.toolkit.waiting import cancel_and_wait

LIFETIME_S = 60.0
"""This ends a watch that is no longer used, and one whose connection was dropped silently."""
MIN_LIFETIME_S = 0.5
"""While watches fail, the waiters read at this interval."""


class Watch:
    """The watch of one prefix at one address."""

    def __init__(self, client: EtcdClient, url: str, prefix: str) -> None:
        self.url = url
        self.next_event: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Done at the next change, and when the watch begins or ends."""
        self._last_read: tuple[int, asyncio.Future[None]] | None = None
        self.task = asyncio.create_task(self._run(client, prefix), name=f"watch {prefix}")
        self.task.add_done_callback(lambda _: self._wake())

    async def _run(self, client: EtcdClient, prefix: str) -> None:
        await asyncio.gather(client.watch(self.url, prefix, self._wake, LIFETIME_S), asyncio.sleep(MIN_LIFETIME_S))

    def _wake(self) -> None:
        self.next_event.set_result(None)
        self.next_event = self.next_event.get_loop().create_future()

    def note_read(self, index: int, next_event: asyncio.Future[None]) -> None:
        """Remember the index that a read returned. `next_event` is from before the read was sent."""
        self._last_read = index, next_event

    def is_unchanged_since(self, index: int) -> bool:
        """Return whether the last read returned this index, and no event has arrived since it was sent."""
        return self._last_read == (index, self.next_event)


class Watches:
    """The open watches of one client."""

    def __init__(self, client: EtcdClient) -> None:
        self._client = client
        self._by_prefix: dict[str, Watch] = {}

    def of(self, prefix: str) -> Watch:
        """Return the watch of the prefix, at the address that answers the reads. Any other server may be dead or cut off."""
        url = self._client.addresses.in_order[0]
        watch = self._by_prefix.get(prefix)
        if watch is None or watch.task.done() or watch.url != url:
            if watch is not None:
                watch.task.cancel()
            self._by_prefix = {name: other for name, other in self._by_prefix.items() if not other.task.done()}
            watch = self._by_prefix[prefix] = Watch(self._client, url, prefix)
        return watch

    async def close(self) -> None:
        await cancel_and_wait(*(watch.task for watch in self._by_prefix.values()))
