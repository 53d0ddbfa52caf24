"""Route clients to the leader through PgBouncer's admin console, keeping them connected where possible.

PgBouncer reads a database's host only from its configuration, which can be changed in two ways. With `prepared`, PgBouncer's host has one
configuration file for each node, and the console selects the active one. That works from any host. A restarted PgBouncer uses the file on
its command line, which the next poll detects. With `include`, for a PgBouncer on the leader's own host, the agent writes an included file
that also contains the epoch.

New transactions then go to the new leader. One that is still running on the old leader is waited for and then disconnected; if the old host
has vanished, its clients would otherwise wait for hours. Set PgBouncer's `server_login_retry` to 1: after failing to reach the old leader
it tries no other server for that long, and the default of 15 s costs clients 14 s, whereas 1 costs them 0.7 s. Even if both leaders are
healthy, a client can be rejected once ("server login has been failing") if it arrives just after a login to the old leader was aborted.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from pydantic import BaseModel

from actions.base import ActionError, Guard
from actions.endpoint import EndpointState, Leader, LeaderEndpoint
from actions.proxies.common import MarkedFile, join_address, poll_with_timeout, port_of, read_all, resolve_host, update_all
from actions.proxies.pgbouncer_options import PgBouncerOptions

if TYPE_CHECKING:
    from actions.proxies.pgbouncer_console import Console

POLL_S = 0.1


@dataclass(frozen=True, slots=True)
class DatabaseTargets:
    """Where one PgBouncer routes the clients of each database, by database name."""

    misrouted: Mapping[str, str]
    """The databases that are routed elsewhere, with their targets."""
    paused: tuple[str, ...]
    """The databases whose clients are waiting, after a KILL or a manual PAUSE."""
    lingering: tuple[str, ...]
    """The databases with a client that is still connected to the old leader."""
    all_paused: bool | None = False
    """Whether a global PAUSE is in effect, which no database shows. None before PgBouncer 1.19, which does not report it."""

    @property
    def is_current(self) -> bool:
        return not (self.misrouted or self.paused or self.lingering or self.all_paused)

    @property
    def sentence(self) -> str:
        """A description of what differs from the desired state."""
        problems = [f"routes {name} to {target}" for name, target in self.misrouted.items()]
        problems += [f"has {name} paused" for name in (*self.paused, *(["all databases"] if self.all_paused else []))]
        problems += [f"still has clients of {name} on the old leader" for name in self.lingering]
        return ", ".join(problems) or "routes clients to the leader"


class PgBouncerEndpoint(LeaderEndpoint[PgBouncerOptions]):
    """Updates one or more PgBouncer instances. All of them must apply the change."""

    kind: ClassVar[str] = "pgbouncer"
    options_model: ClassVar[type[BaseModel]] = PgBouncerOptions
    description: ClassVar[str] = "PgBouncer databases, through the admin console"
    example: ClassVar[str] = """\
- pgbouncer:                    # moves clients to the new leader, keeping them connected where possible
    consoles: ["192.0.2.13:6432"]   # the admin console of every PgBouncer that clients use
    user: quorate               # one of its admin_users
    password_file: /etc/quorate/pgbouncer.password
    tls: {mode: verify-full, ca: /etc/quorate/tls/ca.pem}   # as for postgres.tls
    databases: [app]            # as named in PgBouncer's configuration
    prepared: /etc/pgbouncer/leader-{node}.ini   # PgBouncer's configuration for each leader; or, if it runs on the leader's host:
    include: /etc/pgbouncer/databases.ini        # a file that its configuration includes
    settings: {app: dbname=app pool_size=20}     # with include
    port: 5432
    patience: 3s                # how long a transaction may continue on the old leader; at most 5s
    timeout: 2s
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: PgBouncerOptions) -> None:
        from actions.proxies.pgbouncer_console import open_console  # noqa: PLC0415 - validating a configuration must not import psycopg

        super().__init__(options)
        self._console = partial(open_console, options)
        self._file = None if options.include is None else MarkedFile(options.include, ";;", options.timeout)

    @property
    def name(self) -> str:
        return f"pgbouncer {' '.join(self._options.databases)}"

    async def read_state(self, leader: Leader) -> EndpointState:
        state = await read_all(self._read_one(socket, leader) for socket in self._options.consoles)
        if self._file is None:
            return state
        text, mark = await self._file.read()
        epoch = None if mark is None else mark.epoch
        if state.is_current and text != self._file.text(leader, self._body(leader)):
            return EndpointState(
                is_current=False, epoch=epoch, sentence=f"{self._file.path} points to another node, or was changed manually"
            )
        return EndpointState(state.is_current, epoch, state.sentence)

    async def update(self, leader: Leader, guard: Guard) -> None:
        if self._file is not None:
            await self._file.update(leader, self._body(leader), guard)
        await update_all(self._update_one(socket, leader, guard) for socket in self._options.consoles)

    def _body(self, leader: Leader) -> str:
        target = f"host={leader.address} port={port_of(leader, self._options.port)}"
        lines = (f"{name} = {target} {self._options.settings.get(name, '')}".rstrip() for name in self._options.databases)
        return "\n".join(("[databases]", *lines, ""))

    async def _read_one(self, socket: str, leader: Leader) -> EndpointState:
        async with self._console(socket) as console:
            targets = await self._read_targets(console, leader)
            return EndpointState(targets.is_current, sentence=f"{console.name} {targets.sentence}")

    async def _update_one(self, socket: str, leader: Leader, guard: Guard) -> None:
        async with self._console(socket) as console:
            targets = await self._read_targets(console, leader)
            if targets.misrouted:
                if self._options.prepared is not None:
                    guard.permit()
                    await console.set_config_file(self._file_for(leader))
                guard.permit()
                await console.execute("RELOAD")
                targets = await self._read_targets(console, leader)
            if targets.all_paused:
                guard.permit()
                await console.execute("RESUME")
            elif targets.all_paused is None:  # the state is unknown; if nothing is paused, RESUME fails harmlessly
                with contextlib.suppress(ActionError):
                    await console.execute("RESUME")
            for name in targets.paused:
                guard.permit()
                await console.execute_for_database("RESUME", name)
            read_targets = partial(self._read_targets, console, leader)  # wait until no client uses the old leader
            targets = await poll_with_timeout(read_targets, lambda state: not state.lingering, self._options.patience, POLL_S)
            for name in targets.lingering:
                guard.permit()
                await console.execute_for_database("KILL", name)
                await console.execute_for_database(
                    "RESUME", name
                )  # no new permission check, because KILL alone would leave all clients blocked
            if targets.lingering:
                targets = await self._read_targets(console, leader)
            if not targets.is_current:
                hint = f"See its log and {self._file_for(leader)}"
                raise ActionError(f"{console.name} {targets.sentence} even after the update. {hint}")

    def _file_for(self, leader: Leader) -> str:
        return str(self._options.include or self._options.prepared).replace("{node}", leader.node)

    async def _read_targets(self, console: Console, leader: Leader) -> DatabaseTargets:
        databases = self._options.databases
        port = port_of(leader, self._options.port)
        addresses = await resolve_host(leader.address, console.timeout_s)
        rows = {str(row["name"]): row for row in await console.execute("SHOW DATABASES")}
        misrouted = {name: "no server" for name in databases if name not in rows}
        for name in (name for name in databases if name in rows):
            host = str(rows[name]["host"] or "a socket")
            if rows[name]["port"] != port or not addresses & await _resolve_or_empty(host, console.timeout_s):
                misrouted[name] = join_address(host, rows[name]["port"])
        on_old_leader = {
            row["database"]
            for row in await console.execute("SHOW SERVERS")
            if row["close_needed"] and (row["addr"] not in addresses or row["port"] != port)
        }
        paused = tuple(name for name in databases if name in rows and rows[name]["paused"])
        return DatabaseTargets(misrouted, paused, tuple(name for name in databases if name in on_old_leader), await console.is_all_paused())


async def _resolve_or_empty(host: str, timeout_s: float) -> frozenset[str]:
    """Resolve a host from PgBouncer's configuration. Return an empty set for a socket path or a name that does not resolve."""
    try:
        return frozenset() if "/" in host or " " in host else await resolve_host(host, timeout_s)
    except ActionError:
        return frozenset()
