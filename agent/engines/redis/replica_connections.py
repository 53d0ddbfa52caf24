"""Finds the connections of a primary's replicas, which a suspension leaves open. A replica that reconnects may need a full sync."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from agent.watchdog.protocol import MAX_SPARED_PEERS
from checks.network import ProbeFailed
from checks.redis.client import Refused
from checks.redis.facts import RedisFacts

POLLS_AFTER_REFUSAL = 120
"""How many polls are skipped if the agent's user may not run CLIENT LIST. Each refusal is an entry in the server's ACL log."""


class ReplicaConnections:
    """The connections of one server."""

    def __init__(self, execute: Callable[..., Awaitable[str]]) -> None:
        self._execute = execute
        self._polls_to_skip = 0
        self._peers: tuple[str, ...] = ()

    async def peers(self, facts: RedisFacts, timeout_s: float) -> tuple[str, ...]:
        """Return the address and port from which each replica is connected, or the last result if the server does not say."""
        if not facts.replicas:
            return ()
        if self._polls_to_skip:
            self._polls_to_skip -= 1
            return self._peers
        try:
            clients = await self._execute(timeout_s, "CLIENT", "LIST", "TYPE", "replica")
        except ProbeFailed as error:
            self._polls_to_skip = POLLS_AFTER_REFUSAL if isinstance(error, Refused) and error.code in {"NOPERM", "ERR"} else 0
            return self._peers
        addresses = (field.removeprefix("addr=") for field in clients.split() if field.startswith("addr="))
        self._peers = tuple(sorted(addresses))[:MAX_SPARED_PEERS]
        return self._peers
