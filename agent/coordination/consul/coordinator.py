"""The coordinator for several hosts, on Consul's KV store and sessions. It survives the loss of a minority of the Consul servers.

Consul runs the transactions of `lease.py` unchanged. This module maps each call of the contract to a request: `requests.py` defines the
requests, `client.py` sends them and `sessions.py` manages sessions. It is imported only if Consul is configured. All reads are
`consistent`, so the responding server has just confirmed its leadership with a majority.

Construction must never need Consul. An agent starts without it, and calls raise `CoordinationError` until it is available.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from agent.coordination.consul.access import Access, ConsulConfig
from agent.coordination.consul.client import ConsulClient
from agent.coordination.consul.requests import (
    cleans_up,
    get_key,
    list_folder,
    raft_multiplier,
    server_addresses,
    session_exists,
    transaction,
)
from agent.coordination.consul.sessions import Sessions
from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.transaction_limits import check_shape
from agent.decision.transaction import Operation, Transaction, Verb
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import remaining_s

OWN_TIMEOUT_S = 5.0
"""The timeout of calls that have no timeout parameter."""
NOTES_TIMEOUT_S = 1.0
LAST_READ_S = 1.0
"""The minimum timeout of the read that ends a wait. While Consul is down, a wait can overrun by up to twice this time."""
IDENTITY_KEY = "_identity"
"""Stored next to the groups' key prefixes. It cannot collide with them, because no group name begins with `_`."""
CONSULS_JITTER = 1 / 16
"""Consul extends the wait time of a blocking query by up to this fraction."""
ELECTION_S_PER_MULTIPLIER = 3.0
"""The measured time from the death of Consul's leader to the next write, per unit of raft_multiplier (1: 3 s, 5: 14 s)."""


class ConsulCoordinator:
    """`Coordinator` on Consul. Create it in the event loop that uses it; construction sends no request."""

    def __init__(self, place: ConsulConfig, access: Access, clock: Clock) -> None:
        self._place = place
        self._clock = clock
        self._client = ConsulClient(place.urls, access, clock)
        self._sessions = Sessions(self._client, clock.nonce(), f"{place.prefix}/")
        self._multiplier: int | None = None
        self._cleans_up: bool | None = None

    @property
    def description(self) -> str:
        where = ", ".join(self._place.urls)
        sentence = f"Consul at {where}, key prefix {self._place.prefix}/ (tolerates the loss of a minority of its servers)"
        return "; ".join((sentence, *self._weaknesses()))

    def _weaknesses(self) -> Iterator[str]:
        """Yield a warning for each Consul setting that leaves it without a leader for longer than necessary."""
        if self._multiplier is not None and self._multiplier > 1:
            slow_s = self._multiplier * ELECTION_S_PER_MULTIPLIER
            yield (
                f"a Consul leader election blocks writes for about {slow_s:.0f} s with raft_multiplier {self._multiplier} (about "
                f"{ELECTION_S_PER_MULTIPLIER:.0f} s with 1)"
            )
        if self._cleans_up:
            yield (
                "a Consul server that is down for a few seconds loses its vote until it has been back for 10 s (set "
                "cleanup_dead_servers to false)"
            )

    async def identity(self) -> str:
        """Return the store's ID, creating it if necessary.

        The ID is stored with the data. A restored store therefore keeps it (the epochs show its age), and a recreated store gets a new one.
        """
        await self._learn_about_servers()
        found = await self._client.ask(get_key(self._place.prefix, IDENTITY_KEY), OWN_TIMEOUT_S)
        if found is None:
            made = f"consul-{self._clock.nonce()}{self._clock.nonce()}".encode()
            first = (Operation(Verb.CHECK_NOT_EXISTS, IDENTITY_KEY), Operation(Verb.SET, IDENTITY_KEY, value=made))
            await self.transact(first, OWN_TIMEOUT_S)
            found = await self._client.ask(get_key(self._place.prefix, IDENTITY_KEY), OWN_TIMEOUT_S)
        if not found:
            raise CoordinationError(f"the Consul key {self._place.prefix}/{IDENTITY_KEY} disappeared right after it was written")
        return found.decode("utf-8", errors="replace")

    async def _learn_about_servers(self) -> None:
        """Read the Consul settings that affect fault tolerance, for display only.

        Settings that the token cannot read stay unknown. Only a Consul server, not a client agent, reports its election timeout.
        """
        if self._multiplier is None:
            with contextlib.suppress(CoordinationError):
                self._multiplier = await self._client.ask(raft_multiplier(), NOTES_TIMEOUT_S)
        if self._cleans_up is None:
            with contextlib.suppress(CoordinationError):
                self._cleans_up = await self._client.ask(cleans_up(), NOTES_TIMEOUT_S)

    async def servers(self) -> tuple[str, ...]:
        """Return the hosts of the Consul servers."""
        return tuple(each.rpartition(":")[0].strip("[]") for each in await self._client.ask(server_addresses(), OWN_TIMEOUT_S))

    async def open_session(self, name: str) -> str:
        return await self._sessions.open(name, OWN_TIMEOUT_S)

    async def session_is_alive(self, session: str) -> bool:
        return await self._client.ask(session_exists(session), OWN_TIMEOUT_S)

    async def close_session(self, session: str) -> None:
        await self._sessions.close_session(session, OWN_TIMEOUT_S)

    async def transact(self, operations: Transaction, timeout_s: float) -> Committed | Refused:
        check_shape(operations)
        stamp = int(self._clock.nonce(), 16)
        return await self._client.ask(transaction(self._place.prefix, operations, stamp), timeout_s)

    async def read(self, folder: str, timeout_s: float) -> Snapshot:
        """Return all entries under `key_prefix`.

        An empty prefix has the index of the latest change to any key, so unrelated writes can end a wait on it.
        """
        deadline = self._clock.now().after(timeout_s)
        snapshot = await self._client.ask(list_folder(self._place.prefix, folder), timeout_s)
        if not snapshot.entries:
            await self._refuse_if_hidden(folder, remaining_s(deadline, self._clock.now()))
        return snapshot

    async def _refuse_if_hidden(self, folder: str, timeout_s: float) -> None:
        """Raise CoordinationRefused if the token has no read access.

        Consul lists such a prefix as empty, but denies a read of a single key.
        """
        await self._client.ask(get_key(self._place.prefix, folder), timeout_s)

    async def wait(self, folder: str, index: int, timeout_s: float) -> Snapshot:
        """Wait for a change with a blocking query.

        If Consul reports no change, its response shows the state from when the query began, so the prefix is read again.
        """
        deadline = self._clock.now().after(timeout_s)
        question = list_folder(self._place.prefix, folder, index, timeout_s / (1 + CONSULS_JITTER))
        try:
            snapshot = await self._client.wait(question, timeout_s + min(LAST_READ_S, timeout_s / 2))
        except CoordinationRefused:
            raise
        except CoordinationError:
            snapshot = None  # the client has moved that address to the end, so the read below uses another
        if snapshot is not None and snapshot.index != index and snapshot.entries:
            return snapshot
        return await self.read(folder, max(LAST_READ_S, remaining_s(deadline, self._clock.now())))

    async def close(self) -> None:
        """Close the connections and stop renewing the sessions, which remain until their TTL expires."""
        await self._sessions.close()
        await self._client.close()
