"""A simulated Consul: three servers with a leader that commits by majority. A client may not learn the outcome of its request.

It reproduces the behaviour of the real Consul that can endanger a lease:
- While there is no leader, a server queues requests, and may execute them long after the client has timed out.
- A write that was not yet replicated when the leader lost its majority is either lost or committed by the next leader, without a response.
- A session lasts between one and two ttls, and its timer restarts after an election.
- While the stale-read fault is active, a read may return an earlier state.

For etcd, a plan changes two things: sessions never expire, and a restore may raise the index instead of taking it back.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import cast

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.decision.transaction import Transaction
from agent.toolkit.errors import CoordinationError
from tests.simulator.agent_process import AgentProcess
from tests.simulator.machine import Machine
from tests.simulator.network import Network
from tests.simulator.plan import SessionEnd
from tests.simulator.store import Store, StoreBackup

SESSION_TTL_S = 10.0
SESSION_RENEW_S = SESSION_TTL_S / 3
MAX_QUEUED_S = 7.0
"""How long a server queues a request while there is no leader."""
COMMIT_S = (0.001, 0.008)
ELECTION_S = (0.7, 3.5)
MAX_STALENESS_S = 3.0
REVISION_BUMP = 1_000_000
"""More than any run writes."""


@dataclass(slots=True)
class Request:
    """A request in flight. The leader calls `execute`, and `respond` receives the result or an error message."""

    host: Machine
    execute: Callable[[], object]
    respond: Callable[[object], None]
    is_write: bool
    sent_s: float
    transaction: Transaction = ()
    """The write's operations, by which interceptors recognise it. It is empty for reads and session requests."""

    @property
    def expires_s(self) -> float:
        """The time at which a server without a leader stops queueing the request."""
        return self.sent_s + MAX_QUEUED_S


@dataclass(frozen=True, slots=True)
class Commit:
    """A committed change. `sent_s` is when it was requested, possibly long ago. `source` names a manual change, and is empty otherwise."""

    before: Snapshot
    after: Snapshot
    sent_s: float
    source: str = ""


@dataclass(frozen=True, slots=True)
class Interception:
    """What an interceptor does to one request at the leader. With `delay_s`, the request is held for that long and then executed."""

    delay_s: float = 0.0
    is_dropped: bool = False
    """The request is never executed."""
    drops_response: bool = False
    """The request is executed, but the client gets no response."""


Interceptor = Callable[[Request], Interception | None]
"""Called for each write that reaches the leader. It returns None to let the write pass."""


@dataclass(slots=True, eq=False)
class Waiter:
    """A blocking read at the leader. A duplicated message creates two distinct waiters."""

    index: int
    host: Machine
    server: str
    respond: Callable[[object], None]
    is_done: bool = False


class ErrorResponse(str):
    """An error response."""

    __slots__ = ()


class Consul:
    """The Consul cluster. `servers` are the hosts that run a server, and `backups` is what `restore` chooses from."""

    def __init__(self, network: Network, hosts: Mapping[str, Machine], servers: tuple[str, ...], backups: list[StoreBackup]) -> None:
        self._scheduler = network.scheduler
        self._network = network
        self._hosts = hosts
        self._backups = backups
        self.store = Store()
        self.identity = f"first on {servers[0]}"
        self.servers = servers
        self.stopped_servers: set[str] = set()
        """The servers whose Consul process is stopped, even if their host is up."""
        self.leader: str | None = servers[0]
        self.is_slow = False
        self.is_stale = False
        """Whether reads may return an earlier state."""
        self.stale_snapshots: list[tuple[float, Snapshot]] = []
        self._queued: list[Request] = []
        self._unreplicated: list[Request] = []
        self._waiters: list[Waiter] = []
        self._is_electing = False
        self._sessions: dict[str, float] = {}
        """When each session expires, unless it is renewed."""
        self.interceptors: list[Interceptor] = []
        self.on_commit: Callable[[Commit], None] = _ignore_commit

    # ------------------------------------------------------------------ leader election

    def is_alive(self, server: str) -> bool:
        host = self._hosts[server]
        return host.is_up and not host.is_frozen and server not in self.stopped_servers

    def _count_reachable_servers(self, server: str) -> int:
        """Return the number of servers that this server can reach, including itself."""
        network = self._network
        return sum(
            other == server or (self.is_alive(other) and network.can_send(server, other) and network.can_send(other, server))
            for other in self.servers
        )

    def _can_lead(self, server: str) -> bool:
        return self.is_alive(server) and self._count_reachable_servers(server) * 2 > len(self.servers)

    def check_leadership(self) -> None:
        """Depose a leader that has lost its majority, and start an election if there is no leader.

        Call this whenever a server or a link has changed.
        """
        if self.leader is not None and not self._can_lead(self.leader):
            self.leader = None
            for waiter in self._waiters:
                self._reply(waiter.host, waiter.server, waiter.respond, ErrorResponse("no cluster leader"))
            self._waiters.clear()
        if self.leader is None and not self._is_electing:
            self._is_electing = True
            self._scheduler.after(self._scheduler.rng.uniform(*ELECTION_S), self._elect)

    def _elect(self) -> None:
        self._is_electing = False
        eligible = [server for server in self.servers if self._can_lead(server)]
        if not eligible:
            if any(self.is_alive(server) for server in self.servers):
                self._is_electing = True
                self._scheduler.after(0.5, self._elect)
            return
        self.leader = self._scheduler.rng.choice(eligible)
        self._scheduler.log_event(self.leader, "consul.leader", "leads Consul")
        for session in list(self._sessions):
            self._start_session_timer(session)
        unreplicated = self._unreplicated
        self._unreplicated = []
        for request in unreplicated:
            if self._scheduler.rng.random() < 0.4:  # the write had been replicated to one of the servers that elected this leader
                self.execute(request)
        queued = self._queued
        self._queued = []
        for request in queued:
            self._scheduler.after(self._scheduler.rng.uniform(0.01, 0.4), partial(self._receive_again, request))

    def _receive_again(self, request: Request) -> None:
        self._receive_at_server(self._server_of(request.host), request)

    # ------------------------------------------------------------------ requests

    def _server_of(self, host: Machine) -> str | None:
        """Return the server that a host's agent uses: the local one, or else the first live one, preferably in the same site."""
        if host.name in self.servers and self.is_alive(host.name):
            return host.name
        return min(filter(self.is_alive, self.servers), key=lambda server: self._hosts[server].site != host.site, default=None)

    def send(
        self,
        host: Machine,
        execute: Callable[[], object],
        respond: Callable[[object], None],
        *,
        is_write: bool,
        transaction: Transaction = (),
    ) -> None:
        """Send a request. `respond` is called later, or never if a message is lost."""
        request = Request(host, execute, respond, is_write, self._scheduler.now_s, transaction)
        server = self._server_of(host)
        if server is None:
            self._scheduler.after(0.001, lambda: respond(ErrorResponse("no server answers")))
            return
        self._network.send(host.name, server, lambda: self._receive_at_server(server, request))

    def _receive_at_server(self, server: str | None, request: Request) -> None:
        if server is None or not self.is_alive(server):
            return
        leader = self.leader
        if leader is None:
            if self._scheduler.now_s < request.expires_s and len(self._queued) < 200:
                self._queued.append(request)
                self._scheduler.after(
                    request.expires_s - self._scheduler.now_s + 0.001,
                    lambda: self._reply(request.host, server, request.respond, ErrorResponse("no cluster leader")),
                )
            return
        self._network.send(server, leader, lambda: self._receive_at_leader(leader, server, request))

    def _receive_at_leader(self, leader: str, server: str, request: Request) -> None:
        if leader != self.leader:
            self._receive_at_server(server, request)
            return
        if not request.is_write:
            self._reply(request.host, server, request.respond, request.execute())
            return
        interception = next((interception for interceptor in self.interceptors if (interception := interceptor(request)) is not None), None)
        if interception is not None:
            self._apply_interception(interception, leader, server, request)
            return
        self._replicate(leader, server, request)

    def _apply_interception(self, interception: Interception, leader: str, server: str, request: Request) -> None:
        """Delay or drop the request, or drop its response, as `interception` specifies.

        No other interceptor sees the request.
        """
        self._scheduler.log_event(request.host.name, "GATE", f"{interception}")
        if interception.drops_response:
            request.respond = lambda _: None
        if not interception.is_dropped:
            self._scheduler.after(interception.delay_s, lambda: self._replicate(leader, server, request))

    def _replicate(self, leader: str, server: str, request: Request) -> None:
        low, high = COMMIT_S
        delay_s = self._scheduler.rng.uniform(0.2, 1.2) if self.is_slow else self._scheduler.rng.uniform(low, high)
        self._scheduler.after(delay_s, lambda: self._finish_replication(leader, server, request))

    def _finish_replication(self, leader: str, server: str, request: Request) -> None:
        if leader != self.leader:
            if len(self._unreplicated) < 100:
                self._unreplicated.append(request)
            return
        self._reply(request.host, server, request.respond, self.execute(request))

    def _reply(self, host: Machine, server: str, respond: Callable[[object], None], result: object) -> None:
        self._network.send(server, host.name, lambda: respond(result))

    # ------------------------------------------------------------------ commits

    def _commit(self, execute: Callable[[], object], source: str = "", sent_s: float | None = None) -> object:
        before = self.store.snapshot()
        result = execute()
        after = self.store.snapshot()
        if after.index != before.index:
            self._notify_commit(Commit(before, after, self._scheduler.now_s if sent_s is None else sent_s, source))
        return result

    def _notify_commit(self, commit: Commit) -> None:
        if self.is_stale:
            self.stale_snapshots.append((self._scheduler.now_s, commit.before))
            del self.stale_snapshots[:-50]
        self.on_commit(commit)
        waiters = self._waiters
        self._waiters = []
        for waiter in waiters:
            if not waiter.is_done:
                waiter.is_done = True
                self._reply(waiter.host, waiter.server, waiter.respond, commit.after)

    def execute(self, request: Request) -> object:
        """Execute and commit a request, even if it is late or a duplicate."""
        return self._commit(request.execute, sent_s=request.sent_s)

    def commit_manually(self, execute: Callable[[], object]) -> object:
        """Commit a change that an operator makes directly in the store."""
        return self._commit(execute, "operator")

    def read(self) -> Snapshot:
        """Return the current state. While the stale-read fault is active, sometimes return a recent earlier state instead."""
        if self.is_stale and self.stale_snapshots and self._scheduler.rng.random() < 0.3:
            at_s, snapshot = self._scheduler.rng.choice(self.stale_snapshots)
            if self._scheduler.now_s - at_s < MAX_STALENESS_S:
                return snapshot
        return self.store.snapshot()

    def wait(self, host: Machine, index: int, timeout_s: float, respond: Callable[[object], None]) -> None:
        """Start a blocking read, which responds at the next change after `index`, or after `timeout_s`."""
        server = self._server_of(host)

        def read_or_wait() -> object:
            if self.store.index != index or server is None:
                return self.read()
            waiter = Waiter(index, host, server, respond)
            self._waiters.append(waiter)
            self._scheduler.after(timeout_s, lambda: self._time_out(waiter))
            return None

        def forward_result(result: object) -> None:
            if result is not None:
                respond(result)

        self.send(host, read_or_wait, forward_result, is_write=False)

    def _time_out(self, waiter: Waiter) -> None:
        if not waiter.is_done and waiter in self._waiters:
            waiter.is_done = True
            self._waiters.remove(waiter)
            self._reply(waiter.host, waiter.server, waiter.respond, self.store.snapshot())

    # ------------------------------------------------------------------ sessions

    def _draw_session_expiry(self) -> float:
        return self._scheduler.now_s + SESSION_TTL_S * self._scheduler.rng.uniform(1.0, 2.0)

    def open_session(self, name: str) -> str:
        if self._scheduler.plan.session_end is SessionEnd.SUCCESSOR:
            for earlier in sorted(session for session in self.store.sessions if session.startswith(f"{name}#")):
                self.close_session(earlier)
        self.store.index += 1
        session = f"{name}#{self.store.index}"
        self.store.sessions.add(session)
        self._start_session_timer(session)
        return session

    @property
    def sessions_expire(self) -> bool:
        return self._scheduler.plan.session_end is SessionEnd.EXPIRY

    def _start_session_timer(self, session: str) -> None:
        if self.sessions_expire:
            self._sessions[session] = self._draw_session_expiry()
            self._schedule_expiry(session)

    def renew_session(self, session: str) -> bool:
        if session not in self.store.sessions:
            return False
        self._sessions[session] = self._draw_session_expiry()
        return True

    def close_session(self, session: str) -> None:
        self._sessions.pop(session, None)
        self.store.end_session(session)

    def _schedule_expiry(self, session: str) -> None:
        end_s = self._sessions[session]
        self._scheduler.after(end_s - self._scheduler.now_s + 0.001, lambda: self._expire(session))

    def _expire(self, session: str) -> None:
        end_s = self._sessions.get(session)
        if end_s is None:
            return
        if end_s > self._scheduler.now_s:
            self._schedule_expiry(session)
        elif self.leader is not None:
            self._commit(lambda: self.close_session(session))

    def wipe(self) -> None:
        """Replace the cluster with a new, empty one."""
        before = self.store.snapshot()
        self.store.restore(StoreBackup(1, {}, frozenset()))
        self.identity = f"store {self._scheduler.next_number()}"
        self.stale_snapshots.clear()
        self._backups.clear()
        self._sessions.clear()
        self._notify_commit(Commit(before, self.store.snapshot(), self._scheduler.now_s, "restore"))

    def restore(self) -> bool:
        """Restore a random earlier backup, which discards all later changes. Return False if there is no backup."""
        if not self._backups:
            return False
        backup = self._scheduler.rng.choice(self._backups)
        before = self.store.snapshot()
        self.store.restore(replace(backup, index=before.index + REVISION_BUMP) if self._scheduler.plan.bumps_revision else backup)
        for session in sorted(backup.sessions):
            self._start_session_timer(session)
        self._notify_commit(Commit(before, self.store.snapshot(), self._scheduler.now_s, "restore"))
        return True


def _ignore_commit(commit: Commit) -> None:
    """Do nothing. This is the default commit callback."""


class SimulatedCoordinator:
    """The `agent.coordination.Coordinator` of one agent process."""

    def __init__(self, agent: AgentProcess, consul: Consul) -> None:
        self._agent = agent
        self._consul = consul
        self._sessions: set[str] = set()
        self._is_renewing = False

    @property
    def description(self) -> str:
        return "a simulated Consul"

    async def identity(self) -> str:
        return cast("str", await self._request(lambda: self._consul.identity, 1.0, is_write=False))

    async def open_session(self, name: str) -> str:
        session = cast("str", await self._request(lambda: self._consul.open_session(name), 2.0, is_write=True))
        self._sessions.add(session)
        if self._consul.sessions_expire and not self._is_renewing:
            self._is_renewing = True
            self._agent.after(SESSION_RENEW_S, self._renew)
        return session

    def _renew(self) -> None:
        for session in sorted(self._sessions):
            self._consul.send(
                self._agent.host,
                lambda session_id=session: self._consul.renew_session(session_id),  # type: ignore[misc]
                lambda _: None,
                is_write=True,
            )
        self._agent.after(SESSION_RENEW_S, self._renew)

    async def session_is_alive(self, session: str) -> bool:
        is_alive = cast("bool", await self._request(lambda: session in self._consul.store.sessions, 2.0, is_write=False))
        if not is_alive:
            self._sessions.discard(session)
        return is_alive

    async def close_session(self, session: str) -> None:
        self._sessions.discard(session)
        await self._request(lambda: self._consul.close_session(session), 2.0, is_write=True)

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        result = await self._request(lambda: self._consul.store.run(transaction), timeout_s, is_write=True, transaction=transaction)
        return cast("Committed | Refused", result)

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:  # noqa: ARG002 - there is only one group
        return cast("Snapshot", await self._request(self._consul.read, timeout_s, is_write=False))

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:  # noqa: ARG002 - there is only one group
        future = self._future_with_timeout(timeout_s + 1.0)
        self._consul.wait(self._agent.host, index, timeout_s, self._response_callback(future))
        return cast("Snapshot", await self._result(future))

    async def close(self) -> None:
        self._sessions.clear()

    # ------------------------------------------------------------------ sending a request

    async def _request(self, execute: Callable[[], object], timeout_s: float, *, is_write: bool, transaction: Transaction = ()) -> object:
        future = self._future_with_timeout(timeout_s)
        self._consul.send(self._agent.host, execute, self._response_callback(future), is_write=is_write, transaction=transaction)
        return await self._result(future)

    def _future_with_timeout(self, timeout_s: float) -> asyncio.Future[object]:
        """Return a future that resolves to an error after `timeout_s` at the latest. The outcome of the request is then unknown."""
        loop = self._agent.loop
        future: asyncio.Future[object] = loop.create_future()
        timer = loop.call_later(timeout_s, _time_out_request, future)
        future.add_done_callback(lambda _: timer.cancel())
        return future

    def _response_callback(self, future: asyncio.Future[object]) -> Callable[[object], None]:
        def resolve(result: object) -> None:
            if not future.done():
                future.set_result(result)

        return lambda result: None if future.done() else self._agent.deliver(resolve, result)

    @staticmethod
    async def _result(future: asyncio.Future[object]) -> object:
        result = await future
        if isinstance(result, ErrorResponse):
            raise CoordinationError(result)
        return result


def _time_out_request(future: asyncio.Future[object]) -> None:
    if not future.done():
        future.set_result(ErrorResponse("no answer in time"))
