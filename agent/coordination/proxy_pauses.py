"""The keys that record which databases quorate has paused in a proxy, because the proxy cannot tell that from an operator's pause.

There is one key for each group, proxy and pausing node. It is written before the pause and deleted after it, so any agent can end it.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from hashlib import sha256

from agent.coordination.coordinator import Coordinator
from agent.coordination.values import decode, encode
from agent.decision.transaction import Entry, Operation, Verb

KEY_PREFIX = "_pauses/"
TIMEOUT_S = 1.0


@dataclass(frozen=True, slots=True)
class ProxyPause:
    """The databases that a node has paused, or is about to pause."""

    databases: tuple[str, ...]


class ProxyPauses:
    """Implements actions.endpoint.PauseRegister for one group on one node. All methods raise CoordinationError."""

    def __init__(self, coordinator: Coordinator, group: str, node: str) -> None:
        self._coordinator = coordinator
        self._group = group
        self._node = node

    async def add(self, proxy: str, databases: Collection[str]) -> None:
        pause = ProxyPause(tuple(sorted(databases)))
        await self._coordinator.transact((Operation(Verb.SET, self._prefix(proxy) + self._node, value=encode(pause)),), TIMEOUT_S)

    async def read(self, proxy: str, *, only_own: bool = False) -> frozenset[str]:
        pauses = (decode(ProxyPause, entry.value) for entry in (await self._entries(proxy, only_own)).values())
        return frozenset(database for pause in pauses if pause is not None for database in pause.databases)

    async def clear(self, proxy: str, *, only_own: bool = False) -> None:
        for key, entry in (await self._entries(proxy, only_own)).items():
            await self._coordinator.transact((Operation(Verb.DELETE_CAS, key, index=entry.index),), TIMEOUT_S)

    async def _entries(self, proxy: str, only_own: bool) -> dict[str, Entry]:
        prefix = self._prefix(proxy)
        entries = (await self._coordinator.read(prefix, TIMEOUT_S)).entries
        return {key: entry for key, entry in entries.items() if not only_own or key == prefix + self._node}

    def _prefix(self, proxy: str) -> str:
        return f"{KEY_PREFIX}{self._group}/{sha256(proxy.encode()).hexdigest()[:16]}/"
