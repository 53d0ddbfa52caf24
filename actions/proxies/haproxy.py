"""Route clients to the leader through HAProxy: in one backend, the leader's server is ready and all others are out of service.

Changes go through the runtime socket (`stats socket … level admin`), so nothing is written to the configuration and a restarted HAProxy
loses them; the next poll detects that. Until then it follows its configuration, so mark the servers `disabled` there. The socket cannot
store an epoch, so an older leader is held back only by its own permission.
"""

from __future__ import annotations

import asyncio
import csv
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated, ClassVar

from pydantic import BaseModel, Field

from actions.base import ActionError, Guard
from actions.endpoint import EndpointState, Leader, LeaderEndpoint
from actions.proxies.common import read_all, request_deadline, split_socket, update_all
from actions.proxies.options import EndpointOptions, Identifier, Socket
from agent.toolkit.connections import connect_to
from agent.toolkit.polling import Polling
from agent.toolkit.text import as_suffix, clean

RESPONSE_LIMIT_BYTES = 1 << 20
_MAINT = 0x01 | 0x02 | 0x20
"""The srv_admin_state bits for maintenance: set through the socket, inherited from a tracked server, or for a DNS failure."""
_DRAIN = 0x08 | 0x10
_SERVING = (1, 2)
"""The srv_op_state of a server that gets clients: in its slow start, or running."""
FIRST_CHECK_WAIT_S = 5.0
"""With HAProxy's defaults, a health check begins within 2 s and times out after another 2 s."""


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
    backend: Identifier
    """The backend whose servers are exactly the group's members."""
    servers: Mapping[Identifier, Identifier] = {}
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
    is_up: bool
    """Whether HAProxy considers it up. Its health check may mark it down."""
    admin_state: int
    weight: int
    configured_weight: int
    """The weight in HAProxy's configuration."""

    @property
    def is_ready(self) -> bool:
        return not self.admin_state & (_MAINT | _DRAIN)

    def is_out_of_service(self, state: Others) -> bool:
        """Return whether the server is out of service as `state` requires. Maintenance also satisfies `drain`."""
        return bool(self.admin_state & (_MAINT if state is Others.MAINT else _DRAIN | _MAINT))


class HAProxyEndpoint(LeaderEndpoint[HAProxyOptions]):
    """Updates one backend on one or more HAProxy instances. All of them must apply the change."""

    kind: ClassVar[str] = "haproxy"
    options_model: ClassVar[type[BaseModel]] = HAProxyOptions
    description: ClassVar[str] = "an HAProxy backend, through the runtime socket"
    poll_interval_s: ClassVar[float] = 1.0
    """A reload disables every server again."""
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
        return await read_all(self._read_one(socket, leader) for socket in self._options.sockets)

    async def update(self, leader: Leader, guard: Guard) -> None:
        await update_all(self._update_one(socket, leader, guard) for socket in self._options.sockets)

    async def verify_access(self, candidate: Leader) -> None:
        await update_all(self._verify_one(socket, candidate) for socket in self._options.sockets)

    async def _verify_one(self, socket: str, candidate: Leader) -> None:
        backend = self._options.backend
        async with request_deadline(label_of(socket), self._options.timeout):
            level, _, state = (await send_commands(socket, "show cli level", f"show servers state {backend}")).partition("\n")
        if level != "admin":
            raise ActionError(f"{label_of(socket)} does not grant `level admin`{as_suffix(level)}")
        self._evaluate(socket, _servers_in(state, socket, backend), self._server_of(candidate))  # raises if it has no such server

    async def _read_one(self, socket: str, leader: Leader) -> EndpointState:
        async with request_deadline(label_of(socket), self._options.timeout):
            return self._evaluate(socket, await read_servers(socket, self._options.backend), self._server_of(leader))

    async def _update_one(self, socket: str, leader: Leader, guard: Guard) -> None:
        async with request_deadline(label_of(socket), self._options.timeout):
            server = self._server_of(leader)
            commands = tuple(self._commands(await read_servers(socket, self._options.backend), server))
            if not commands:
                return
            guard.permit()
            if error := clean(await send_commands(socket, *commands)):
                raise ActionError(f"{label_of(socket)} rejected the command: {error}")
            state = self._evaluate(socket, await read_servers(socket, self._options.backend), server)
            if not state.is_current:
                raise ActionError(f"{state.sentence} even after the update")
        await Polling(FIRST_CHECK_WAIT_S).until(lambda: self._is_checked(socket, server))

    async def _is_checked(self, socket: str, name: str) -> bool:
        """Return whether the server's state is certain. One that has left maintenance gets clients at once, as `UP 1/3`, until a check."""
        async with request_deadline(label_of(socket), self._options.timeout):
            rows = csv.DictReader((await send_commands(socket, f"show stat {self._options.backend} 4 -1")).splitlines())
        return not any(row.get("svname") == name and str(row.get("status")).startswith("UP ") for row in rows)

    def _server_of(self, leader: Leader) -> str:
        return self._options.servers.get(leader.node, leader.node)

    def _evaluate(self, socket: str, servers: Sequence[Server], leader_name: str) -> EndpointState:
        """Return where one HAProxy routes clients."""
        ready = [server.name for server in servers if server.is_ready and server.weight]
        if any(self._commands(servers, leader_name)):
            return EndpointState(is_current=False, sentence=f"{label_of(socket)} routes clients to {', '.join(ready) or 'no server'}")
        is_down = any(server.name == leader_name and not server.is_up for server in servers)
        problem = f"the health check of {label_of(socket)} reports {leader_name} as DOWN" if is_down else ""
        return EndpointState(is_current=True, sentence=f"{label_of(socket)} has {leader_name} ready", problem=problem)

    def _commands(self, servers: Sequence[Server], leader_name: str) -> Iterator[str]:
        """Yield the commands that are still needed. The leader is enabled before the others are disabled, so a server is always ready."""
        options = self._options
        leader_server = next((server for server in servers if server.name == leader_name), None)
        if leader_server is None:
            raise ActionError(
                f"HAProxy backend {options.backend} has no server {leader_name}. Add it to the backend, or map the node in `servers`"
            )
        if leader_server.weight != (options.weight or leader_server.configured_weight):
            yield f"set server {options.backend}/{leader_name} weight {options.weight or '100%'}"
        if not leader_server.is_ready:
            yield f"set server {options.backend}/{leader_name} state ready"
        for server in servers:
            if server is not leader_server and not server.is_out_of_service(options.others):
                yield f"set server {options.backend}/{server.name} state {options.others}"
                if options.close_sessions:
                    yield f"shutdown sessions server {options.backend}/{server.name}"


async def read_servers(socket: str, backend: str) -> tuple[Server, ...]:
    return _servers_in(await send_commands(socket, f"show servers state {backend}"), socket, backend)


def _servers_in(response: str, socket: str, backend: str) -> tuple[Server, ...]:
    try:
        return parse_servers(response)
    except ValueError, KeyError:
        raise ActionError(f"{label_of(socket)} did not return the state of backend {backend}: {clean(response)}") from None


def parse_servers(response: str) -> tuple[Server, ...]:
    """Parse the output of `show servers state` by its column names. Raises ValueError or KeyError for any other text."""
    version, header, *lines = response.strip().splitlines()
    if version != "1":
        raise ValueError("another format")
    columns = header.removeprefix("# ").split()
    rows = [dict(zip(columns, line.split(), strict=True)) for line in lines]
    return tuple(
        Server(
            row["srv_name"],
            int(row["srv_op_state"]) in _SERVING,
            int(row["srv_admin_state"]),
            int(row["srv_uweight"]),
            int(row["srv_iweight"]),
        )
        for row in rows
    )


def label_of(socket: str) -> str:
    return f"HAProxy at {socket}"


async def send_commands(socket: str, *commands: str) -> str:
    """Send commands on one line and return the response, which is blank if changes succeed. Raises OSError if HAProxy is unreachable."""
    if socket.startswith("/"):
        reader, writer = await asyncio.open_unix_connection(socket)
    else:
        reader, writer = await connect_to(*split_socket(socket))
    try:
        writer.write(f"{';'.join(commands)}\n".encode())
        response = bytearray()
        while len(response) < RESPONSE_LIMIT_BYTES and (chunk := await reader.read(1 << 16)):
            response += chunk
        return response.decode("utf-8", "replace")
    finally:
        writer.transport.abort()
