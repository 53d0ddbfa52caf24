"""Listens on a Sentinel port, and tells subscribers when a primary has changed.

It runs in the agent's event loop, so the rate of connections, reads and commands is limited. However many clients there are, they then take
only a small share of the loop's time, and never delay a lease renewal.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import socket
import ssl
from collections.abc import Callable, Iterable, Mapping
from functools import partial

import structlog

from agent.configuration.secrets import read_login
from agent.configuration.sections.instances import Discovery
from agent.engines.redis.discovery.protocol import MAX_REQUEST_BYTES, ProtocolError, Value, encode, parse_request
from agent.engines.redis.discovery.session import REPLICA_CHANGED, SWITCH_MASTER, Service, Session, error
from agent.engines.redis.discovery.topology import Address, Topology
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.tls import server_context
from agent.toolkit.waiting import cancel_and_wait

log = structlog.get_logger()

REFRESH_S = 0.1
LISTEN_RETRY_S = 1.0
REQUEST_TIMEOUT_S = 10.0
"""The time for the TLS handshake, for logging in, for completing a request, and for accepting a reply."""
MAX_UNSENT_BYTES = 64 << 10
KEEPALIVE_S = 60
TURN_S = 0.01
STEPS_PER_TURN = 25
"""Each read and each command is a step, so the limit is 2,500 a second."""
CONNECTION_STEPS = 3
TLS_CONNECTION_STEPS = 20
PATTERN_STEPS = 10
IOREDIS_EVENT_DELAY_S = 2.0
"""ioredis with `failoverDetector` closes for good if +switch-master arrives while it is still asking for the master."""


class _RateLimit:
    """Admits work in the order of arrival."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._steps = 0

    async def take(self, steps: int = 1) -> None:
        async with self._lock:
            self._steps += steps
            if self._steps >= STEPS_PER_TURN:
                turns, self._steps = divmod(self._steps, STEPS_PER_TURN)
                await asyncio.sleep(turns * TURN_S)


class DiscoveryServer:
    """One port, with a function for each master name that returns its topology. `problem` says why it is not listening, or is empty."""

    def __init__(self, node: str, settings: Discovery, masters: Mapping[str, Callable[[], Topology]]) -> None:
        self._settings = settings
        self._masters = masters
        self._topologies: dict[str, Topology] = {}
        self._last_primaries: dict[str, Address] = {}
        self._service = Service(node, self._topologies, partial(read_login, settings))
        self._sessions: dict[Session, asyncio.StreamWriter] = {}
        self._clients: set[asyncio.Task[None]] = set()
        self._numbers = itertools.count(1)
        self._limit = _RateLimit()
        self.problem = ""
        self._tasks = [asyncio.create_task(loop(), name="Sentinel discovery") for loop in (self._refresh_loop, self._listen_loop)]

    async def close(self) -> None:
        await cancel_and_wait(*self._tasks, *self._clients)

    # ------------------------------------------------------------------ connections

    async def _listen_loop(self) -> None:
        """Listen, and keep trying if that fails. During a migration, a Sentinel may still have the port."""
        settings = self._settings
        while True:
            try:
                read_login(settings)
                tls = None if settings.tls is None else server_context(settings.tls.cert, settings.tls.key, settings.tls.client_ca)
                with _listen(settings.listen, settings.port) as listener:
                    self.problem = ""
                    await self._accept_loop(listener, tls)
            except (OSError, ConfigurationError) as failure:
                reason = os.strerror(failure.errno) if isinstance(failure, OSError) and failure.errno else str(failure)
                problem = f"cannot answer Sentinel clients on port {settings.port}: {reason}"
                if problem != self.problem:
                    log.warning("discovery.failed", sentence=problem)
                self.problem = problem
            await asyncio.sleep(LISTEN_RETRY_S)

    async def _accept_loop(self, listener: socket.socket, tls: ssl.SSLContext | None) -> None:
        loop = asyncio.get_running_loop()
        while True:
            await self._limit.take(CONNECTION_STEPS if tls is None else TLS_CONNECTION_STEPS)
            with contextlib.suppress(ConnectionError):
                connection, _ = await loop.sock_accept(listener)
                if self._is_cut_off:
                    connection.close()
                    continue
                if len(self._clients) >= self._settings.max_connections:
                    with connection:
                        connection.send(b"-ERR max number of clients reached\r\n" if tls is None else b"")
                    continue
                task = asyncio.create_task(self._serve(connection, tls), name="Sentinel client")
                self._clients.add(task)
                task.add_done_callback(self._clients.discard)

    @property
    def _is_cut_off(self) -> bool:
        """Whether clients must ask another agent.

        Their connection is then closed without a reply: Lettuce asks no other Sentinel after an empty one, nor redis-py after an error.
        """
        return all(topology.is_cut_off for topology in self._topologies.values())

    async def _serve(self, connection: socket.socket, tls: ssl.SSLContext | None) -> None:
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader(MAX_REQUEST_BYTES)
        protocol = asyncio.StreamReaderProtocol(reader)
        try:
            transport, _ = await loop.connect_accepted_socket(
                lambda: protocol, connection, ssl=tls, ssl_handshake_timeout=None if tls is None else REQUEST_TIMEOUT_S
            )
        except OSError:
            return
        session = Session(self._service, next(self._numbers))
        writer = self._sessions[session] = asyncio.StreamWriter(transport, protocol, reader, loop)
        try:
            await self._converse(session, reader, writer)
        except ProtocolError as failure:
            _send(session, writer, [error(f"ERR Protocol error: {failure}")])
        except OSError, EOFError:  # this includes TimeoutError
            pass
        finally:
            del self._sessions[session]
            transport.abort()

    async def _converse(self, session: Session, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer requests until the connection ends. Only a client that has logged in and has no partial request may be idle."""
        data = b""
        async with asyncio.timeout(None if session.is_authenticated else REQUEST_TIMEOUT_S) as login_timeout:
            while not session.is_closing:
                data = data or await self._read(reader)
                async with asyncio.timeout(REQUEST_TIMEOUT_S):
                    while (request := parse_request(data)) is None:
                        data += await self._read(reader)
                    arguments, length = request
                    data = data[length:]
                    await self._limit.take(_steps_of(arguments))
                    _send(session, writer, session.execute(arguments))
                    await writer.drain()
                if session.is_authenticated:
                    login_timeout.reschedule(None)

    async def _read(self, reader: asyncio.StreamReader) -> bytes:
        received = await reader.read(MAX_REQUEST_BYTES)
        if not received:
            raise EOFError
        await self._limit.take()
        return received

    # ------------------------------------------------------------------ events

    async def _refresh_loop(self) -> None:
        while True:
            for name, read_topology in self._masters.items():
                previous = self._topologies.get(name)
                topology = self._topologies[name] = read_topology()
                if previous is not None and topology != previous:
                    self._announce(name, previous, topology)
                if topology.primary is not None:
                    self._last_primaries[name] = topology.primary
            await asyncio.sleep(REFRESH_S)

    def _announce(self, name: str, previous: Topology, topology: Topology) -> None:
        """Publish the changes. A VIP stays the same, so there is no +switch-master; its connections are reset instead."""
        new = topology.primary
        if new is None:
            return
        old = self._last_primaries.get(name)
        if new != old:
            old = old or new
            self._publish(SWITCH_MASTER, f"{name} {old.host} {old.port} {new.host} {new.port}")
        for replica in topology.replicas:
            if previous.primary is None or topology.replicas[replica] != previous.replicas.get(replica):
                self._publish(REPLICA_CHANGED, f"slave {replica} {replica.host} {replica.port} @ {name} {new.host} {new.port}")

    def _publish(self, event: bytes, text: str) -> None:
        for session, writer in self._sessions.items():
            if messages := session.messages(event, text):
                may_be_ioredis = not session.library or session.library.startswith(b"ioredis")
                asyncio.get_running_loop().call_later(IOREDIS_EVENT_DELAY_S if may_be_ioredis else 0, _send, session, writer, messages)


def _steps_of(arguments: list[bytes]) -> int:
    """Return the cost of a request. Each pattern has to be compiled."""
    return PATTERN_STEPS * len(arguments) if arguments and arguments[0].lower() == b"psubscribe" else 1 + len(arguments) // 4


def _send(session: Session, writer: asyncio.StreamWriter, values: Iterable[Value]) -> None:
    """Send without waiting. A subscriber that does not read is disconnected."""
    if writer.transport.is_closing():
        return
    writer.write(b"".join(encode(value, session.version) for value in values))
    if writer.transport.get_write_buffer_size() > MAX_UNSENT_BYTES:
        writer.transport.abort()


def _listen(host: str | None, port: int) -> socket.socket:
    """Return a listening socket. Its connections inherit the keepalive, which removes clients whose host has died."""
    is_dual_stack = host is None and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if is_dual_stack or ":" in (host or "") else socket.AF_INET
    listener = socket.create_server((host or "", port), family=family, backlog=1024, dualstack_ipv6=is_dual_stack)
    listener.setblocking(False)  # noqa: FBT003 - the standard library's signature
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_S)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener
