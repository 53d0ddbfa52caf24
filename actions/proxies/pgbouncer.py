"""Route clients to the leader through PgBouncer's admin console, keeping them connected where possible.

PgBouncer reads a database's host only from its configuration, which can be changed in two ways. With `prepared`, PgBouncer's host has one
configuration file for each node, and the console selects the active one. That works from any host. A restarted PgBouncer uses the file on
its command line, which the next poll detects. With `include`, for a PgBouncer on the leader's own host, the agent writes an included file
that also contains the epoch.

New transactions then go to the new leader. One that is still running on the old leader is waited for and then disconnected; if the old host
has vanished, its clients would otherwise wait for hours. Set PgBouncer's `server_login_retry` to 1: after failing to reach the old leader
it tries no other server for that long, and the default of 15 s costs clients 14 s, whereas 1 costs them 0.7 s. Even if both leaders are
healthy, a client can be rejected once ("server login has been failing") if it arrives just after a login to the old leader was aborted.

With `prepared`, a leader that steps down as planned first pauses the databases, and the next leader resumes them. PgBouncer does not show
who paused a database, so quorate records its own pauses beforehand and leaves all others alone. KILL pauses a database too.

Processes that share a console's address are updated one after another, and never paused, because a RESUME might miss one of them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, ClassVar

from pydantic import BaseModel

from actions.base import ActionError, Guard
from actions.endpoint import EndpointState, Leader, PausableEndpoint
from actions.proxies.common import MarkedFile, port_of, read_all, resolve_host, update_all
from actions.proxies.pgbouncer_options import PgBouncerOptions
from agent.toolkit.errors import CoordinationError
from agent.toolkit.hosts import with_port
from agent.toolkit.polling import Polling
lazy from actions.proxies.pgbouncer_console import Console, Processes, open_console

SHARED_REMEDY = "Give each process an address of its own, and list these in `consoles`"


@dataclass(frozen=True, slots=True)
class DatabaseTargets:
    """Where one PgBouncer routes the clients of each database, by database name."""

    misrouted: Mapping[str, str]
    """The databases that are routed elsewhere, with their targets."""
    paused: tuple[str, ...]
    """The databases that quorate has paused."""
    lingering: tuple[str, ...]
    """The databases with a client that is still connected to the old leader."""
    paused_manually: tuple[str, ...] = ()
    """The databases that an operator has paused. Before 1.19, PgBouncer does not report a PAUSE without a database."""

    @property
    def is_current(self) -> bool:
        return not (self.misrouted or self.paused or self.lingering)

    @property
    def sentence(self) -> str:
        """A description of what differs from the desired state."""
        problems = [f"routes {name} to {target}" for name, target in self.misrouted.items()]
        problems += [f"has {name} paused" for name in self.paused]
        problems += [f"still has clients of {name} on the old leader" for name in self.lingering]
        return ", ".join(problems) or "routes clients to the leader"


class PgBouncerEndpoint(PausableEndpoint[PgBouncerOptions]):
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
    patience: 3s                # how long a running transaction is waited for; at most 5s
    timeout: 2s
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: PgBouncerOptions) -> None:
        super().__init__(options)
        self._console = partial(open_console, options)
        self._processes = partial(Processes, options)
        self._file = None if options.include is None else MarkedFile(options.include, ";;", options.timeout)
        self._paused: dict[str, tuple[str, ...]] = {}
        """By console, what this agent has paused and not yet resumed. It is used only while the register cannot be read."""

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
        return replace(state, epoch=epoch)

    async def update(self, leader: Leader, guard: Guard) -> None:
        if self._file is not None:
            await self._file.update(leader, self._body(leader), guard)
        await update_all(self._update_one(socket, leader, guard) for socket in self._options.consoles)

    async def verify_access(self, candidate: Leader) -> None:
        """A file of `prepared` is on PgBouncer's host, and cannot be tested without loading it."""
        if self._file is not None:
            await self._file.verify_access(candidate)
        await update_all(map(self._verify_one, self._options.consoles))

    async def _verify_one(self, socket: str) -> None:
        async with self._console(socket) as console:
            if not await console.is_admin(self._options.user):
                raise ActionError(f"{self._options.user} is not in the admin_users of {console.name}")

    def _body(self, leader: Leader) -> str:
        target = f"host={leader.address} port={port_of(leader, self._options.port)}"
        lines = (f"{name} = {target} {self._options.settings.get(name, '')}".rstrip() for name in self._options.databases)
        return "\n".join(("[databases]", *lines, ""))

    async def _read_one(self, socket: str, leader: Leader) -> EndpointState:
        manual: dict[str, None] = {}
        async with self._processes(socket) as processes:
            async for console in processes:
                targets = await self._read_targets(console, leader)
                manual |= dict.fromkeys(targets.paused_manually)
                if not targets.is_current:
                    break
        warnings = [f"an operator has paused {', '.join(manual)} in {console.name}, so its clients wait until RESUME"] if manual else []
        if processes.is_shared:
            warnings.append(f"several processes share {socket} (so_reuseport), so one may be missed. {SHARED_REMEDY}")
        return EndpointState(targets.is_current, sentence=f"{console.name} {targets.sentence}", warning="; ".join(warnings))

    async def _update_one(self, socket: str, leader: Leader, guard: Guard) -> None:
        async with self._processes(socket) as processes:
            resumed = [await self._reroute(console, leader, guard) async for console in processes]
            if any(resumed):
                await self._forget_pause(socket, has_resumed=True)

            async def has_drained() -> bool:
                return not any([(await self._read_targets(console, leader)).lingering for console in processes.consoles])

            await Polling(self._options.patience).until(has_drained)
            for console in processes.consoles:
                targets = await self._read_targets(console, leader)
                if targets.lingering:
                    await self._disconnect_lingering(console, targets, guard)
                    targets = await self._read_targets(console, leader)
                if not targets.is_current:
                    hint = f"See its log and {self._file_for(leader)}"
                    raise ActionError(f"{console.name} {targets.sentence} even after the update. {hint}")

    async def _reroute(self, console: Console, leader: Leader, guard: Guard) -> bool:
        """Send one process's new transactions to the leader, and return whether that has ended a pause."""
        targets = await self._read_targets(console, leader)
        if targets.misrouted:
            if self._options.prepared is not None:
                guard.permit()
                await console.set_config_file(self._file_for(leader))
            guard.permit()
            await console.execute("RELOAD")
            targets = await self._read_targets(console, leader)
        if targets.paused:
            guard.permit()
        return await _resume(console, targets.paused)

    async def _disconnect_lingering(self, console: Console, targets: DatabaseTargets, guard: Guard) -> None:
        to_resume = tuple(name for name in targets.lingering if name not in targets.paused_manually)
        with contextlib.suppress(ActionError):  # clients of a dead host must not wait for the coordinator
            await self._record_pause(console.socket, to_resume)
        guard.permit()
        for name in targets.lingering:
            await console.execute_for_database("KILL", name)
        has_resumed = await _resume(console, to_resume)  # no new permission check, because KILL alone would leave all clients waiting
        await self._forget_pause(console.socket, has_resumed=has_resumed)

    # ------------------------------------------------------------------ pauses

    async def pause(self) -> None:
        if self._options.prepared is not None:  # the next leader does not control a PgBouncer that uses `include`
            await update_all(map(self._pause_one, self._options.consoles))

    async def _pause_one(self, socket: str) -> None:
        async with self._processes(socket) as processes:
            console, *_ = [console async for console in processes]
            if processes.is_shared:
                raise ActionError(f"{console.name} was not paused, because several processes share it (so_reuseport). {SHARED_REMEDY}")
            if await console.is_all_paused():
                return
            rows = await _databases(console)
        names = tuple(name for name in self._options.databases if name in rows and not rows[name]["paused"])
        if names:
            await self._record_pause(socket, names)
            await update_all(self._pause_database(socket, name) for name in names)

    async def _pause_database(self, socket: str, name: str) -> None:
        """Pause one database. Each needs its own connection, because PAUSE does not return until the transactions have ended."""
        patience_s = self._options.patience
        async with self._console(socket) as console:
            if not await console.pause(name, patience_s):
                raise ActionError(f"{console.name} still has a transaction or session of {name} after {patience_s:g} s, which will fail")

    async def resume(self) -> None:
        await update_all(map(self._resume_one, self._options.consoles))

    async def _resume_one(self, socket: str) -> None:
        if names := await self._recorded_pauses(socket, only_own=True):
            has_resumed = False
            async with self._processes(socket) as processes:
                async for console in processes:
                    rows = await _databases(console)
                    has_resumed |= await _resume(console, tuple(name for name in names if name in rows and rows[name]["paused"]))
            await self._forget_pause(socket, has_resumed=has_resumed)

    async def _forget_pause(self, socket: str, *, has_resumed: bool) -> None:
        """Delete the record of a pause.

        Another node's record is deleted only if there was a pause to end. A console on loopback is a different PgBouncer on each host.
        """
        self._paused.pop(socket, None)
        with contextlib.suppress(CoordinationError):  # the node that wrote the record tries again
            await self.register.clear(socket, only_own=not has_resumed)

    async def _record_pause(self, socket: str, names: tuple[str, ...]) -> None:
        self._paused[socket] = names
        try:
            await self.register.add(socket, names)
        except CoordinationError as error:
            raise ActionError(f"PgBouncer at {socket} was not paused, because that could not be recorded: {error}") from None

    async def _recorded_pauses(self, socket: str, *, only_own: bool = False) -> frozenset[str]:
        try:
            return await self.register.read(socket, only_own=only_own)
        except CoordinationError as error:
            if socket in self._paused:
                return frozenset(self._paused[socket])
            raise ActionError(f"cannot tell whether quorate has paused PgBouncer at {socket}: {error}") from None

    # ------------------------------------------------------------------ reading

    def _file_for(self, leader: Leader) -> str:
        return str(self._options.include or self._options.prepared).replace("{node}", leader.node)

    async def _read_targets(self, console: Console, leader: Leader) -> DatabaseTargets:
        databases = self._options.databases
        port = port_of(leader, self._options.port)
        addresses = await resolve_host(leader.address, console.timeout_s)
        rows = await _databases(console)
        misrouted = {name: "no server" for name in databases if name not in rows}
        for name in (name for name in databases if name in rows):
            host = str(rows[name]["host"] or "a socket")
            if rows[name]["port"] != port or not addresses & await _resolve_or_empty(host, console.timeout_s):
                misrouted[name] = with_port(host, rows[name]["port"])
        on_old_leader = {
            row["database"]
            for row in await console.execute("SHOW SERVERS")
            if row["close_needed"] and (row["addr"] not in addresses or row["port"] != port)
        }
        lingering = tuple(name for name in databases if name in on_old_leader)
        paused = [name for name in databases if name in rows and rows[name]["paused"]]
        recorded = await self._recorded_pauses(console.socket) if paused else frozenset()
        paused_manually = databases if await console.is_all_paused() else tuple(name for name in paused if name not in recorded)
        return DatabaseTargets(misrouted, tuple(name for name in paused if name in recorded), lingering, paused_manually)


async def _resume(console: Console, names: tuple[str, ...]) -> bool:
    """Resume these databases, and return whether there were any."""
    for name in names:
        await console.execute_for_database("RESUME", name)
    return bool(names)


async def _databases(console: Console) -> dict[str, Mapping[str, Any]]:
    return {str(row["name"]): row for row in await console.execute("SHOW DATABASES")}


async def _resolve_or_empty(host: str, timeout_s: float) -> frozenset[str]:
    """Resolve a host from PgBouncer's configuration. Return an empty set for a socket path or a name that does not resolve."""
    try:
        return frozenset() if "/" in host or " " in host else await resolve_host(host, timeout_s)
    except ActionError:
        return frozenset()
