"""Route clients to the leader through HAProxy: in one backend, the leader's server is ready and all others are out of service.

Changes go through the runtime socket (`stats socket … level admin`), so nothing is written to the configuration and a restarted HAProxy
loses them; the next poll detects that. Until then it follows its configuration, so mark the servers `disabled` there. The socket cannot
store an epoch, so an older leader is held back only by its own permission.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, ClassVar

from pydantic import BaseModel, Field

from actions.base import ActionError, Guard
from actions.endpoint import EndpointState, Leader, LeaderEndpoint
from actions.proxies.options import EndpointOptions, Socket, Word
from actions.proxies.parts import asking, look_at_all, split_socket, turn_all
from agent.toolkit.words import clean

ANSWER_LIMIT_BYTES = 1 << 20
_MAINT = 0x01 | 0x02 | 0x20
"""The srv_admin_state bits for maintenance: set through the socket, inherited from a tracked server, or for a DNS failure."""
_DRAIN = 0x08 | 0x10
_RUNNING = 2


class Others(StrEnum):
    """The state for HAProxy's servers other than the leader."""

    MAINT = "maint"
    """No clients and no health checks."""
    DRAIN = "drain"
    """No new clients. Health checks continue, and clients with a persistence cookie are still accepted."""


class HAProxyOptions(EndpointOptions):
    """Options for HAProxy, controlled through its runtime socket."""

    sockets: Annotated[tuple[Socket, ...], Field(min_length=1)]
    """The runtime socket of every HAProxy that clients use, with `level admin`: /run/haproxy/admin.sock or 192.0.2.13:9999."""
    backend: Word
    """The backend whose servers are exactly the group's members."""
    servers: Mapping[Word, Word] = {}
    """The server name of each node whose server is not named after it."""
    others: Others = Others.MAINT
    """The state for the servers other than the leader: maint or drain."""
    weight: Annotated[int, Field(ge=1, le=256)] | None = None
    """The weight of the leader's server. Defaults to the weight in HAProxy's configuration."""
    close_sessions: bool = True
    """Close client sessions on the other servers, so that the clients reconnect to the leader."""


@dataclass(frozen=True, slots=True)
class Server:
    """One line of `show servers state`."""

    name: str
    running: bool
    """Whether HAProxy considers it up. Its health check may mark it down."""
    admin_state: int
    weight: int
    own_weight: int
    """The weight in HAProxy's configuration."""

    @property
    def is_ready(self) -> bool:
        return not self.admin_state & (_MAINT | _DRAIN)

    def is_out(self, how: Others) -> bool:
        """Return whether the server is out of service as `state` requires. Maintenance also satisfies `drain`."""
        return bool(self.admin_state & (_MAINT if how is Others.MAINT else _DRAIN | _MAINT))


class HAProxyEndpoint(LeaderEndpoint[HAProxyOptions]):
    """Updates one backend on one or more HAProxy instances. All of them must apply the change."""

    kind: ClassVar[str] = "haproxy"
    options_model: ClassVar[type[BaseModel]] = HAProxyOptions
    leads_by: ClassVar[str] = "an HAProxy backend, through the runtime socket"
    example: ClassVar[str] = """\
- haproxy:                      # enables only the leader's server, through the runtime socket
    sockets: [/run/haproxy/admin.sock, "192.0.2.13:9999"]   # one for every HAProxy that clients use, with `level admin`
    backend: pg-main
    servers: {pg1: server1}     # for servers that are not named after their node
    others: maint               # or drain: no new clients, but health checks continue
    weight: 100                 # the leader's weight; default: the weight in HAProxy's configuration
    close_sessions: true        # disconnect the clients of the other servers, so that they reconnect to the leader
    timeout: 2s
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    @property
    def name(self) -> str:
        return f"haproxy {self._options.backend}"

    async def read_state(self, leader: Leader) -> EndpointState:
        return await look_at_all(self._look(socket, leader) for socket in self._options.sockets)

    async def update(self, leader: Leader, guard: Guard) -> None:
        await turn_all(self._turn(socket, leader, guard) for socket in self._options.sockets)

    async def _look(self, socket: str, leader: Leader) -> EndpointState:
        async with asking(named(socket), self._options.timeout):
            return self._judge(socket, await read_servers(socket, self._options.backend), self._server_of(leader))

    async def _turn(self, socket: str, leader: Leader, guard: Guard) -> None:
        async with asking(named(socket), self._options.timeout):
            server = self._server_of(leader)
            commands = tuple(self._commands(await read_servers(socket, self._options.backend), server))
            if not commands:
                return
            guard.permit()
            if refusal := clean(await ask(socket, *commands)):
                raise ActionError(f"{named(socket)} rejected the command: {refusal}")
            now = self._judge(socket, await read_servers(socket, self._options.backend), server)
            if not now.here:
                raise ActionError(f"{now.sentence} even after the update")

    def _server_of(self, leader: Leader) -> str:
        return self._options.servers.get(leader.node, leader.node)

    def _judge(self, socket: str, servers: Sequence[Server], wanted: str) -> EndpointState:
        """Return where one HAProxy routes clients."""
        ready = [server.name for server in servers if server.is_ready and server.weight]
        if any(self._commands(servers, wanted)):
            return EndpointState(here=False, sentence=f"{named(socket)} routes clients to {', '.join(ready) or 'no server'}")
        down = any(server.name == wanted and not server.running for server in servers)
        return EndpointState(
            here=True, sentence=f"{named(socket)} has {wanted} ready{', but its health check reports DOWN' if down else ''}"
        )

    def _commands(self, servers: Sequence[Server], wanted: str) -> Iterator[str]:
        """Yield the commands that are still needed. The leader is enabled before the others are disabled, so a server is always ready."""
        options = self._options
        leading = next((server for server in servers if server.name == wanted), None)
        if leading is None:
            raise ActionError(
                f"HAProxy backend {options.backend} has no server {wanted}. Add it to the backend, or map the node in `servers`"
            )
        if leading.weight != (options.weight or leading.own_weight):
            yield f"set server {options.backend}/{wanted} weight {options.weight or '100%'}"
        if not leading.is_ready:
            yield f"set server {options.backend}/{wanted} state ready"
        for server in servers:
            if server is not leading and not server.is_out(options.others):
                yield f"set server {options.backend}/{server.name} state {options.others}"
                if options.close_sessions:
                    yield f"shutdown sessions server {options.backend}/{server.name}"


async def read_servers(socket: str, backend: str) -> tuple[Server, ...]:
    answer = await ask(socket, f"show servers state {backend}")
    try:
        return parse_servers(answer)
    except (ValueError, KeyError):
        raise ActionError(f"{named(socket)} did not return the state of backend {backend}: {clean(answer)}") from None


def parse_servers(answer: str) -> tuple[Server, ...]:
    """Parse the output of `show servers state` by its column names. Raises ValueError or KeyError for any other text."""
    version, header, *lines = answer.strip().splitlines()
    if version != "1":
        raise ValueError("another format")
    columns = header.removeprefix("# ").split()
    rows = [dict(zip(columns, line.split(), strict=True)) for line in lines]
    return tuple(
        Server(
            row["srv_name"],
            int(row["srv_op_state"]) == _RUNNING,
            int(row["srv_admin_state"]),
            int(row["srv_uweight"]),
            int(row["srv_iweight"]),
        )
        for row in rows
    )


def named(socket: str) -> str:
    return f"HAProxy at {socket}"


async def ask(socket: str, *commands: str) -> str:
    """Send commands on one line and return the response, which is blank if changes succeed. Raises OSError if HAProxy is unreachable."""
    if socket.startswith("/"):
        reader, writer = await asyncio.open_unix_connection(socket)
    else:
        reader, writer = await asyncio.open_connection(*split_socket(socket))
    try:
        writer.write(f"{';'.join(commands)}\n".encode())
        answer = bytearray()
        while len(answer) < ANSWER_LIMIT_BYTES and (part := await reader.read(1 << 16)):
            answer += part
        return answer.decode("utf-8", "replace")
    finally:
        writer.transport.abort()
