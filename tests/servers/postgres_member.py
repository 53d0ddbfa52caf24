"""A test's Postgres server as the actions see it: its settings, its session, and a guard that records the steps.

async with member(server, "n1") as n1:
    await n1.do(Start(n1.instance, n1.session))
"""

import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from actions.base import Guard
from actions.instance import Login
from actions.postgres.action import PostgresAction
from actions.postgres.handover import FetchWal, StopForHandover
from actions.postgres.instance import PostgresInstance, Upstream, sync_setting
from actions.postgres.isolated_start import StartIsolated
from actions.postgres.lifecycle import Fence, Seal, Stop, Unseal
from actions.postgres.promotion import Promote
from actions.postgres.rejoin import Copy, Rewind
from actions.postgres.replication import Follow, StopReceiving
from actions.postgres.restart_in_place import StartInSameRole
from actions.postgres.session import PostgresSession
from actions.postgres.settings import read_recovery_status
from actions.postgres.sync_names import SetSyncNames
from tests.servers.postgres import PASSWORDS, PostgresServer, all_bin_dirs, copy_new_cluster

ResultT = TypeVar("ResultT")
LONG_TIMEOUTS: dict[str, Any] = dict.fromkeys(
    ("query_timeout_s", "follow_timeout_s", "stop_receiving_timeout_s", "promote_timeout_s"), 60.0
)
"""A busy machine must not look like a fault. A test of a timeout sets its own value."""
RECEIVERS = "SELECT 1 FROM pg_stat_activity WHERE backend_type = 'walreceiver'"


def instance_of(server: PostgresServer, node: str, *, config_inside: bool = False) -> PostgresInstance:
    return PostgresInstance(
        node=node,
        data_dir=server.data_dir,
        socket_dir=server.socket_dir,
        port=server.port,
        log_file=server.log_file,
        config_file=None if config_inside else server.config_file,
        bin_dir=server.bin_dir,
        os_user=server.os_user,
        monitor=Login("quorate", PASSWORDS["quorate"]),
        replication=Login("replicator", PASSWORDS["replicator"]),
        rewind=Login("quorate_rewind", PASSWORDS["quorate_rewind"]),
        **LONG_TIMEOUTS,
    )


@dataclass
class Member:
    """One server with everything an action needs."""

    server: PostgresServer
    instance: PostgresInstance
    session: PostgresSession
    other_sessions: list[PostgresSession] = field(default_factory=list, kw_only=True)
    """Those of `with_settings`. One that stayed open would fail whichever test runs when it is garbage-collected."""
    steps: list[str] = field(default_factory=list)

    @property
    def upstream(self) -> Upstream:
        return Upstream(self.instance.node, self.server.host, self.server.port)

    @property
    def guard(self) -> Guard:
        return Guard(permit=lambda: None, step=self._record_step)

    async def _record_step(self, step: str) -> None:
        self.steps.append(step)

    async def do[ResultT](self, action: PostgresAction[ResultT]) -> ResultT:
        """Apply the action, assert that the server is in the resulting state, and return the action's result."""
        result = await action.apply(self.guard)
        assert await self.is_done(action)
        return result

    async def is_done[ResultT](self, action: PostgresAction[ResultT]) -> bool:
        """Return whether the action's target state is reached, judged by queries, processes and files."""
        is_sealed = (self.server.data_dir / "standby.signal").is_file()
        match action:
            case StopForHandover():
                return set(self.server.processes()) <= {process.pid for process in action.exiting}
            case Stop() | Fence():
                return self.server.processes() == ()
            case Seal() | Unseal():
                return is_sealed is isinstance(action, Seal)
        return self.server.pid() is not None and await self._is_done_on_running_server(action, is_sealed=is_sealed)

    async def _is_done_on_running_server[ResultT](self, action: PostgresAction[ResultT], *, is_sealed: bool) -> bool:
        query = "SELECT pg_is_in_recovery(), current_setting('synchronous_standby_names'), current_setting('primary_conninfo')"
        in_recovery, sync_names, upstream = (await self.session.rows(query))[0]
        match action:
            case Follow() | Rewind() | Copy():
                streaming_query = "SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming' AND sender_port = %s"
                return bool(in_recovery and await self.session.rows(streaming_query, (action.upstream.port,)))
            case FetchWal():
                return (await read_recovery_status(self.session)).position_lsn >= action._lsn
            case StartInSameRole():
                return not in_recovery
            case StartIsolated():
                restores = (await self.session.rows("SELECT source FROM pg_settings WHERE name = 'restore_command'"))[0][
                    0
                ] != "command line"
                return bool(in_recovery and not upstream and not restores)
            case StopReceiving():
                return bool(in_recovery and not upstream and not await self.session.rows(RECEIVERS))
            case Promote():
                return bool(not in_recovery and is_sealed and sync_names == sync_setting(action.sync_names))
            case SetSyncNames():
                return bool(sync_names == sync_setting(action.sync_names))
        return bool(in_recovery)

    async def timed[ResultT](self, action: PostgresAction[ResultT]) -> tuple[ResultT, float]:
        """Apply the action and return its result and its duration in milliseconds."""
        started = time.perf_counter()
        result = await action.apply(self.guard)
        return result, (time.perf_counter() - started) * 1000

    def with_settings(self, **changes: object) -> Member:
        """Return a member for the same server with changed instance settings."""
        instance = replace(self.instance, **changes)  # type: ignore[arg-type]
        self.other_sessions.append(PostgresSession(instance))
        return Member(self.server, instance, self.other_sessions[-1], other_sessions=self.other_sessions)


@asynccontextmanager
async def member(server: PostgresServer, node: str, *, config_inside: bool = False) -> AsyncIterator[Member]:
    instance = instance_of(server, node, config_inside=config_inside)
    created = Member(server, instance, PostgresSession(instance))
    try:
        yield created
    finally:
        for session in (created.session, *created.other_sessions):
            await session.disconnect()


def shorten_deadline(action: PostgresAction[Any], within_s: float) -> None:
    """Make a running action time out `within_s` seconds from now. Setting a short timeout up front could fail an earlier step."""
    action.timeout_s = within_s
    action.extend_deadline()


class Crash(BaseException):
    """Raised by a test to simulate that the agent is killed."""


def crash_at(step: str) -> tuple[Guard, list[str]]:
    """Return a guard that raises Crash right after it records `step`, and the list of recorded steps."""
    steps: list[str] = []

    async def record_step(name: str) -> None:
        steps.append(name)
        if name == step:
            raise Crash(name)

    return Guard(permit=lambda: None, step=record_step), steps


def new_server(version: str, *, config_inside: bool = False, settings: Mapping[str, str] | None = None) -> PostgresServer:
    """Return an initialised server that is not started. The caller closes it."""
    server = PostgresServer(bin_dir=all_bin_dirs()[version], config_inside=config_inside, settings=settings)
    copy_new_cluster(server)
    return server


def standby_of(
    primary: PostgresServer, node: str, *, config_inside: bool = False, settings: Mapping[str, str] | None = None
) -> PostgresServer:
    """Return a running standby of `primary`. The caller closes it."""
    server = PostgresServer(bin_dir=primary.bin_dir, config_inside=config_inside, settings=settings)
    server.base_backup_from(primary, name=node)
    server.start()
    return server
