"""The coordinator for several hosts, on Consul's KV store and sessions. It survives the loss of a minority of the Consul servers.

Consul runs the transactions of `lease.py` unchanged. This module maps each call of the contract to a request: `requests.py` defines the
requests, `ConsulClient` sends them and `sessions.py` manages sessions. It is imported only if Consul is configured. All reads are
`consistent`, so the responding server has just confirmed its leadership with a majority.

Construction must never need Consul. An agent starts without it, and calls raise `CoordinationError` until it is available.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from agent.coordination.cluster.coordinator import DEFAULT_TIMEOUT_S, IDENTITY_KEY, Voter, stored_identity
from agent.coordination.consul.access import Access, ConsulConfig
from agent.coordination.consul.requests import (
    cleanup_dead_servers,
    get_key,
    list_keys,
    raft_multiplier,
    raft_voters,
    server_addresses,
    session_exists,
    token_validity,
    transaction,
)
from agent.coordination.consul.sessions import Sessions
from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.transaction_limits import validate_transaction
from agent.decision.transaction import Transaction
from agent.toolkit.clients.cluster_request import Request
from agent.toolkit.clients.consul import ConsulClient
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import remaining_s

SETTINGS_TIMEOUT_S = 1.0
MIN_READ_TIMEOUT_S = 1.0
"""The minimum timeout of the read that ends a wait. While Consul is down, a wait can overrun by up to twice this time."""
WAIT_JITTER = 1 / 16
"""Consul extends the wait time of a blocking query by up to this fraction."""
ELECTION_S_PER_MULTIPLIER = 3.0
"""The measured time from the death of Consul's leader to the next write, per unit of raft_multiplier (1: 3 s, 5: 14 s)."""


class ConsulCoordinator:
    """`Coordinator` on Consul. Create it in the event loop that uses it; construction sends no request."""

    def __init__(self, config: ConsulConfig, access: Access, clock: Clock) -> None:
        self._config = config
        self._clock = clock
        self._access = access
        self._client = ConsulClient(config.urls, access.tls, access.token, clock)
        self._sessions = Sessions(self._client, clock.nonce(), f"{config.prefix}/")
        self._raft_multiplier: int | None = None
        self._cleans_up_dead_servers: bool | None = None

    @property
    def description(self) -> str:
        urls = ", ".join(self._config.urls)
        sentence = f"Consul at {urls}, key prefix {self._config.prefix}/ (tolerates the loss of a minority of its servers)"
        return "; ".join((sentence, *self._setting_warnings()))

    def _setting_warnings(self) -> Iterator[str]:
        """Yield a warning for each Consul setting that leaves it without a leader for longer than necessary."""
        if self._raft_multiplier is not None and self._raft_multiplier > 1:
            election_s = self._raft_multiplier * ELECTION_S_PER_MULTIPLIER
            yield (
                f"a Consul leader election blocks writes for about {election_s:.0f} s with raft_multiplier {self._raft_multiplier} (about "
                f"{ELECTION_S_PER_MULTIPLIER:.0f} s with 1)"
            )
        if self._cleans_up_dead_servers:
            yield (
                "a Consul server that is down for a few seconds loses its vote until it has been back for 10 s (set "
                "cleanup_dead_servers to false)"
            )

    async def identity(self) -> str:
        await self._read_server_settings()
        read = partial(self._client.send, get_key(self._config.prefix, IDENTITY_KEY), DEFAULT_TIMEOUT_S)
        return await stored_identity(self, read, f"consul-{self._clock.nonce()}{self._clock.nonce()}")

    async def _read_server_settings(self) -> None:
        """Read the Consul settings that affect fault tolerance, for display only.

        Settings that the token cannot read stay unknown. Only a Consul server, not a client agent, reports its election timeout.
        """
        if self._raft_multiplier is None:
            with contextlib.suppress(CoordinationError):
                self._raft_multiplier = await self._client.send(raft_multiplier(), SETTINGS_TIMEOUT_S)
        if self._cleans_up_dead_servers is None:
            with contextlib.suppress(CoordinationError):
                self._cleans_up_dead_servers = await self._client.send(cleanup_dead_servers(), SETTINGS_TIMEOUT_S)

    async def setting_warnings(self) -> tuple[str, ...]:
        """Read Consul's settings, and return a warning for each that leaves it without a leader for longer than necessary."""
        await self._read_server_settings()
        return tuple(self._setting_warnings())

    async def is_readable_anonymously(self) -> bool:
        access = Access(ConsulConfig(self._config.urls, tls=replace(self._config.tls, cert=None, key=None)))
        anonymous = ConsulClient(self._config.urls, access.tls, access.token, self._clock)
        request = get_key(self._config.prefix, IDENTITY_KEY)
        try:
            await anonymous.send(request, DEFAULT_TIMEOUT_S)
        except CoordinationRefused:
            return False
        except CoordinationError:
            if self._config.tls.cert is None:
                raise
            await self._client.send(request, DEFAULT_TIMEOUT_S)  # a refused handshake can look like an outage
            return False
        finally:
            await anonymous.close()
        return True

    async def servers(self) -> tuple[str, ...]:
        return tuple(address.rpartition(":")[0].strip("[]") for address in await self._client.send(server_addresses(), DEFAULT_TIMEOUT_S))

    async def voters(self) -> tuple[Voter, ...]:
        return await self._send_separately(raft_voters())

    async def token_validity(self) -> tuple[float, float] | None:
        return await self._send_separately(token_validity())

    async def _send_separately[T](self, request: Request[T]) -> T:
        """Use a connection of its own, because a refusal would change the address that the lease uses."""
        client = ConsulClient(self._client.addresses.in_order, self._access.tls, self._access.token, self._clock)
        try:
            return await client.send(request, DEFAULT_TIMEOUT_S)
        finally:
            await client.close()

    async def open_session(self, name: str) -> str:
        return await self._sessions.open(name, DEFAULT_TIMEOUT_S)

    async def session_is_alive(self, session: str) -> bool:
        return await self._client.send(session_exists(session), DEFAULT_TIMEOUT_S)

    async def close_session(self, session: str) -> None:
        await self._sessions.close_session(session, DEFAULT_TIMEOUT_S)

    async def transact(self, operations: Transaction, timeout_s: float) -> Committed | Refused:
        validate_transaction(operations)
        stamp = int(self._clock.nonce(), 16)
        return await self._client.send(transaction(self._config.prefix, operations, stamp), timeout_s)

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        """Return all entries under `key_prefix`.

        For a prefix that has no keys, Consul reports the index of the latest change to any key. Unrelated writes can therefore end a `wait`
        on such a prefix.
        """
        deadline = self._clock.now().after(timeout_s)
        snapshot = await self._client.send(list_keys(self._config.prefix, key_prefix), timeout_s)
        if not snapshot.entries:
            await self._check_read_access(key_prefix, remaining_s(deadline, self._clock.now()))
        return snapshot

    async def _check_read_access(self, key_prefix: str, timeout_s: float) -> None:
        """Raise CoordinationRefused if the token has no read access.

        Consul lists such a prefix as empty, but denies a read of a single key.
        """
        await self._client.send(get_key(self._config.prefix, key_prefix), timeout_s)

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        """Wait for a change with a blocking query.

        If Consul reports no change, its response shows the state from when the query began, so the prefix is read again.
        """
        deadline = self._clock.now().after(timeout_s)
        grace_s = min(MIN_READ_TIMEOUT_S, timeout_s / 2)
        wait_s = min(timeout_s, (timeout_s + grace_s / 2) / (1 + WAIT_JITTER))  # the jitter may use half of the grace period
        request = list_keys(self._config.prefix, key_prefix, index, wait_s)
        try:
            snapshot = await self._client.send_blocking(request, timeout_s + grace_s)
        except CoordinationRefused:
            raise
        except CoordinationError:
            snapshot = None  # the client has moved that address to the end, so the read below uses another
        if snapshot is not None and snapshot.index != index and snapshot.entries:
            return snapshot
        return await self.read(key_prefix, max(MIN_READ_TIMEOUT_S, remaining_s(deadline, self._clock.now())))

    async def close(self) -> None:
        """Close the connections and stop renewing the sessions, which remain until their TTL expires."""
        await self._sessions.close()
        await self._client.close()
