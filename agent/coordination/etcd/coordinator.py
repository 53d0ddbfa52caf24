"""The coordinator for several hosts, on etcd 3.4 or later. It survives the loss of a minority of the etcd servers.

`keys.py` maps the contract to etcd's keys and transactions, `client.py` sends them and `watches.py` ends a wait. All reads are
linearizable. A session is a key that does not expire, because the lease depends only on its record and a takeover unlocks the key itself.

Construction must never need etcd. An agent starts without it, and calls raise `CoordinationError` until it is available.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from agent.coordination.cluster.coordinator import DEFAULT_TIMEOUT_S, IDENTITY_KEY, Voter, stored_identity
from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.etcd import requests
from agent.coordination.etcd.client import EtcdClient, EtcdConfig
from agent.coordination.etcd.foreign_servers import ForeignServers
from agent.coordination.etcd.keys import Keys, expected_state
from agent.coordination.etcd.watches import Watches
from agent.coordination.transaction_limits import validate_session_name, validate_transaction
from agent.decision.transaction import Transaction
from agent.toolkit.clients.cluster_request import Request
from agent.toolkit.clients.etcd_api import ServerMetrics
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import remaining_s
from agent.toolkit.waiting import wait_for_future

MIN_READ_TIMEOUT_S = 1.0
"""The minimum timeout of a read within a wait. While etcd is down, a wait can overrun by this time."""
MAX_ATTEMPTS = 10
"""How often a transaction is evaluated again because its keys have changed without making it fail."""
MAX_SESSIONS_PER_NAME = 8
"""Opening a session closes the older ones beyond this. Two agents that wrongly share a name then do not close each other's."""


class EtcdCoordinator:
    """`Coordinator` on etcd. Create it in the event loop that uses it; construction sends no request."""

    def __init__(self, config: EtcdConfig, clock: Clock) -> None:
        self._config = config
        self._clock = clock
        self._keys = Keys(config.prefix)
        self._client = EtcdClient(config, clock)
        self._watches = Watches(self._client)
        self._identity = ""
        self._inspector = EtcdClient(config, clock)
        self._foreign_servers = ForeignServers(config, clock, self._avoid)

    @property
    def description(self) -> str:
        return f"etcd at {', '.join(self._config.urls)}, key prefix {self._keys.root} (tolerates the loss of a minority of its servers)"

    async def identity(self) -> str:
        """This is asked at the start and after a session was lost, which is when a foreign server may have come into use."""

        async def stored_value() -> bytes | None:
            entry = (await self.read(IDENTITY_KEY, DEFAULT_TIMEOUT_S)).entries.get(IDENTITY_KEY)
            return None if entry is None else entry.value

        async def read() -> bytes | None:
            if (value := await stored_value()) is not None:
                return value
            await self._foreign_servers.wait_for_comparison()  # only in an empty store, so that no renewal waits for it
            return await stored_value()

        self._foreign_servers.start()
        self._identity = await stored_identity(self, read, f"etcd-{self._clock.nonce()}{self._clock.nonce()}")
        return self._identity

    # ------------------------------------------------------------------ sessions

    async def open_session(self, name: str) -> str:
        validate_session_name(name)
        session = self._clock.nonce() + self._clock.nonce()
        same_store = [requests.has_value(self._keys.root + IDENTITY_KEY, self._identity)] if self._identity else []
        parts = (requests.put(self._keys.sessions + session, name), requests.get_prefix(self._keys.sessions))
        result = await self._client.send(requests.transaction(parts, only_if=same_store), DEFAULT_TIMEOUT_S)
        if not result.succeeded:
            raise CoordinationRefused("etcd: the store has changed since its identity was read")
        by_age = sorted((pair.revision, key) for key, pair in result.pairs.items() if pair.value == name.encode())
        with contextlib.suppress(CoordinationError):  # the next session of this name closes them
            for _, key in by_age[:-MAX_SESSIONS_PER_NAME][:2]:  # more than were opened, but few, because the caller is waiting
                await self.close_session(key.removeprefix(self._keys.sessions))
        return session

    async def session_is_alive(self, session: str) -> bool:
        request = requests.transaction((requests.get(self._keys.sessions + session),))
        return bool((await self._client.send(request, DEFAULT_TIMEOUT_S)).pairs)

    async def close_session(self, session: str) -> None:
        request = requests.transaction((requests.delete(self._keys.sessions + session), requests.get_prefix(self._keys.locks)))
        for key, lock in (await self._client.send(request, DEFAULT_TIMEOUT_S)).pairs.items():
            if lock.value == session.encode():
                await self._client.send(self._keys.unlock(key.removeprefix(self._keys.locks), session), DEFAULT_TIMEOUT_S)

    # ------------------------------------------------------------------ keys

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        """Run the transaction. It is sent again only after etcd has reported that it changed nothing."""
        validate_transaction(transaction)
        deadline = self._clock.now().after(timeout_s)
        state = expected = expected_state(transaction)
        read_state = self._keys.read_state(expected)
        for _ in range(MAX_ATTEMPTS):
            writes = self._keys.writes(transaction, state)
            if isinstance(writes, Refused) and state is not expected:
                return writes
            if (left_s := remaining_s(deadline, self._clock.now())) <= 0:
                break
            if isinstance(writes, Refused):
                result = await self._client.send(requests.transaction(read_state), left_s)
            else:
                request = requests.transaction(writes, only_if=list(self._keys.comparisons(state)), otherwise=read_state)
                result = await self._client.send(request, left_s)
                if result.succeeded:
                    return Committed(result.revision)
            state = self._keys.state(expected, result.pairs)
        raise CoordinationError(f"etcd: other writes to {transaction[0].key} kept the transaction from committing within {timeout_s:.3g} s")

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        return self._keys.snapshot((await self._client.send(self._keys.read(key_prefix), timeout_s)).pairs)

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        deadline = self._clock.now().after(timeout_s)
        while True:
            watch = self._watches.of(self._keys.root + key_prefix)
            if watch.is_unchanged_since(index):
                await wait_for_future(watch.next_event, max(0.0, remaining_s(deadline, self._clock.now())))
            next_event = watch.next_event
            left_s = remaining_s(deadline, self._clock.now())
            snapshot = await self.read(key_prefix, min(max(left_s, MIN_READ_TIMEOUT_S), DEFAULT_TIMEOUT_S))
            watch.note_read(snapshot.index, next_event)
            if snapshot.index != index or remaining_s(deadline, self._clock.now()) <= 0:
                return snapshot

    async def close(self) -> None:
        await self._watches.close()
        await self._client.close()
        await self._inspector.close()
        await self._foreign_servers.close()

    # ------------------------------------------------------------------ the cluster

    async def _inspect[T](self, request: Request[T]) -> T:
        """Send a request on separate connections, so that a slow or refused one does not change the address that the lease uses."""
        return await self._inspector.send(request, DEFAULT_TIMEOUT_S)

    def _avoid(self, url: str, error: str, for_s: float) -> None:
        self._client.suspend(url, error, for_s)
        self._inspector.suspend(url, error, for_s)

    async def foreign_urls(self) -> tuple[str, ...]:
        """Return the URLs that lead to another cluster than most of them do, and avoid them for a while."""
        return await self._foreign_servers.find()

    async def servers(self) -> tuple[str, ...]:
        return tuple(member.host for member in await self._inspect(requests.voting_members()))

    async def voters(self) -> tuple[Voter, ...]:
        """A server counts as healthy if it has a connection to the one that is asked."""
        members = await self._inspect(requests.voting_members())
        connected = (await self.metrics()).connected_servers
        return tuple(Voter(member.identity, member.name, member.host, member.identity in connected) for member in members)

    async def metrics(self) -> ServerMetrics:
        return await self._inspect(requests.metrics())

    async def alarms(self) -> frozenset[str]:
        return await self._inspect(requests.alarms())

    async def is_readable_anonymously(self) -> bool:
        tls = replace(self._config.tls, cert=None, key=None)
        anonymous = EtcdClient(replace(self._config, tls=tls, user=None, password=None, password_file=None), self._clock)
        try:
            await anonymous.send(self._keys.read(IDENTITY_KEY), DEFAULT_TIMEOUT_S)
        except CoordinationRefused:
            return False
        except CoordinationError:
            if self._config.tls.cert is None:
                raise
            await self._client.send(self._keys.read(IDENTITY_KEY), DEFAULT_TIMEOUT_S)  # a refused handshake can look like an outage
            return False
        finally:
            await anonymous.close()
        return True
