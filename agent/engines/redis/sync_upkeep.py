"""What `durability: sync` needs of a Redis apart from held replies: an append-only file, no eviction, and no client on a Unix socket."""

from __future__ import annotations

import asyncio
import contextlib
import re
from dataclasses import replace

from actions.base import ActionError
from actions.redis.append_only import turn_on_append_only
from actions.redis.hold.ledger import COMMANDS_WITHOUT_DATA
from actions.redis.instance import RedisInstance
from actions.redis.replication import read_setting
from actions.redis.session import connected
from agent.decision.findings import Source, warning
from agent.decision.group import Durability, GroupSpec
from agent.decision.lease import LeaseRecord
from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import Instant, has_passed

TIMEOUT_S = 5.0
RETRY_S = 60.0
MIN_CLIENT_AGE_S = 5
"""A younger connection may be that of a check."""
AGENT_COMMANDS = frozenset({*(command.decode() for command in COMMANDS_WITHOUT_DATA), "setrange", "replicaof"})
_CLIENT = re.compile(r" age=(\d+) .*?flags=(\S+) .*? cmd=([^\s|]+)")
EVICTS = (
    "Redis evicts keys at maxmemory, which loses acknowledged writes in spite of `durability: sync`. Set maxmemory-policy to noeviction"
)
UNIX_CLIENTS = "replies to clients on the Unix socket cannot be held, so a failover can lose their writes. Connect them by TCP"


class SyncUpkeep:
    """Works from the last poll of one server."""

    def __init__(self, instance: RedisInstance) -> None:
        self._instance = instance
        self._clock = SystemClock()
        self._view = ServiceView(ServiceState.UNKNOWN)
        self._is_wanted = False
        self._may_change_server = False
        self._has_file = False
        self._file_problem = ""
        self._retry_at: Instant | None = None
        self._has_unix_clients = False

    def set_group(self, group: GroupSpec, record: LeaseRecord | None) -> None:
        self._is_wanted = group.durability is Durability.SYNC and (group.keeps_confirmed_writes or not self._view.is_cache)
        self._may_change_server = record is not None and not record.paused

    def applied_to(self, view: ServiceView) -> ServiceView:
        self._view = view
        self._has_file = self._has_file and view.is_append_only
        if not self._is_wanted:
            return view
        has_unix_clients = self._has_unix_clients and bool(view.sync_names)
        file_problem = self._file_problem and f"appendonly stays off, so a restart loses the unsaved writes: {self._file_problem}"
        problems = {"append_only": file_problem, "eviction": EVICTS * view.is_cache, "unix_socket": UNIX_CLIENTS * has_unix_clients}
        findings = (warning(Source.SERVER, name, sentence) for name, sentence in problems.items() if sentence)
        return replace(view, findings=(*view.findings, *findings), has_unprotected_commits=has_unix_clients)

    async def keep_append_only(self) -> None:
        """Turn on the append-only file of a server that has the group's current data."""
        view = self._view
        is_current = view.position is not None and view.position.timeline > 0 and (view.state is ServiceState.PRIMARY or view.receiving)
        is_due = self._retry_at is None or has_passed(self._retry_at, self._clock.now()) or view.is_append_only
        if self._is_wanted and self._may_change_server and is_current and is_due and not self._has_file:
            try:
                self._has_file = await turn_on_append_only(self._instance)
                self._file_problem = ""
            except ActionError as error:
                self._file_problem = str(error)
                self._retry_at = self._clock.now().after(RETRY_S)

    async def look_for_unix_clients(self) -> None:
        if not self._view.sync_names:
            return
        with contextlib.suppress(ActionError, TimeoutError):
            async with asyncio.timeout(TIMEOUT_S), connected(self._instance.local) as session:
                clients = str(await session.execute("CLIENT", "LIST")) if await read_setting(session, "unixsocket") else ""
            self._has_unix_clients = any(
                "U" in flags and int(age_s) >= MIN_CLIENT_AGE_S and command not in AGENT_COMMANDS
                for age_s, flags, command in _CLIENT.findall(clients)
            )
