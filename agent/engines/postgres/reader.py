"""Read the status of the local PostgreSQL for the decision core, from one query on a persistent connection, processes and files.

/proc shows whether the server is running, and the server itself reports its role. When it is stopped, pg_control and the history files give
its position. A server that has responded before and no longer does is HUNG; one that has never responded is STARTING. If the agent cannot
see the status (wrong password, no free connection), it is UNKNOWN, which never triggers an action. A primary whose WAL disk hangs still
responds, and is reported as unhealthy.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import psycopg
from pydantic import SecretStr

from actions.base import ActionError
from actions.instance_process import has_working_directory, is_any_runnable, is_exiting, oldest_age_s, parent_of
from actions.postgres.files import AUTO_CONF, RECOVERY_SIGNAL, is_sealed, reachable_timeline, read_history
from actions.postgres.instance import PostgresInstance, Upstream, stream_name
from actions.postgres.offline import ControlState, is_shut_down, read_offline
from actions.postgres.process import is_stopping, was_started_by_agent
from actions.postgres.saved_files import is_rewind_unfinished
from actions.postgres.server_log import exit_cause
from actions.postgres.settings import configured_target
from agent.decision.lease import Position
from agent.decision.replication.durability import is_bypassed
from agent.decision.view import BLOCKED_COMMIT_S, Branch, RefusalCause, Replica, ServiceState, ServiceView
from agent.engines.postgres.early_commits import EarlyCommits
from agent.engines.postgres.streams import UNKNOWN, Streams
from agent.toolkit.clock import Clock, SystemClock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.system.process_watch import process_start_time
from agent.toolkit.text import size_text
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait, discard_error, wait_for_future
from agent.watchdog.evidence import require_no_hidden_postgres
from agent.watchdog.process import is_killed_but_blocked, is_service_blocked, service_pids
from agent.watchdog.process_access import NoProcessAccess, require_access
from checks.base import RunLog
from checks.network import INCONCLUSIVE, ProbeFailed, Progress, Reason
from checks.postgres.client import Connection, Target, connect, parse_target
from checks.postgres.facts import PostgresFacts, read_facts, read_integer_settings

TRANSIENT_REASONS = frozenset({Reason.STARTING, Reason.STOPPING, Reason.REFUSED, Reason.CLOSED})
"""Connection failures of a server that is starting or stopping. None of them makes it HUNG."""
DISCONNECT_REASONS = frozenset({Reason.CLOSED, Reason.STOPPING})
INCONCLUSIVE_REASONS = INCONCLUSIVE | {Reason.FULL}
"""Failures that affect the agent while the server may still serve its clients: no free connection, or a changed password."""


STARTUP_GRACE_S = 1.0
LEFTOVER_GRACE_S = 1.0
"""How long processes may outlast the postmaster's lock file after a clean shutdown, such as the logger or a hung archive_command."""
LOG_TIMEOUT_S = 0.1
"""Deadline for reading the log of a server that has exited. A failover waits for it."""
FILES_TIMEOUT_S = 2.0
"""How long a failover waits for the files of a primary that has crashed or was fenced."""
WAL_STALL_S = 10.0
"""How long no WAL may be flushed while a session waits for it, before the disk counts as hung. A merely slow disk takes less."""
WAL_HUNG = f"WAL writes have been stalled for {WAL_STALL_S:g} s while sessions are waiting for them"
WAL_STALLED = "commits are waiting for the WAL disk"
KILLED_BUT_BLOCKED = "Postgres was killed, and its processes are waiting for the disk before they can exit"
FILES_BLOCKED = "Postgres is not running, and its disk does not respond"
UNKNOWN_UPSTREAM = "an unknown server"
PAUSED = "WAL replay is paused, but a failover with no other candidate would resume it. To resume it, run SELECT pg_wal_replay_resume()"


@dataclass(frozen=True, slots=True)
class OfflineStatus:
    """The status of a stopped server, read from its files."""

    position: Position | None
    history: tuple[Branch, ...]
    system_identifier: str | None
    initialised: bool = True
    """Whether the server could be started at all. False after an interrupted rewind or base backup."""
    exit_cause: str = ""
    is_position_final: bool = False


class PostgresReader:
    """Reads the status of the local instance. `background_warning` returns a warning from the slower background checks, or ""."""

    def __init__(
        self,
        instance: PostgresInstance,
        upstreams: Mapping[str, Upstream],
        background_warning: Callable[[PostgresFacts], str],
        clock: Clock | None = None,
    ) -> None:
        self._instance = instance
        self._data_dir = instance.data_dir
        self._nodes = {(upstream.host, upstream.port): name for name, upstream in upstreams.items()}
        self._background_warning = background_warning
        self._clock = clock or SystemClock()
        self.streams = Streams((instance.node, *upstreams), {})
        self._connection: Connection | None = None
        """A separate connection for the status, so that no action can block it."""
        self._disk_space = DiskSpace((self._data_dir, self._data_dir / "pg_wal"))
        self.refusals = WriteRefusalDetector()
        self._early_commits = EarlyCommits()
        self._restore = PendingRestore(instance)
        self._responded_process: tuple[int, int] | None = None
        """The last postmaster (pid, start time) that responded."""
        self._last_response = ServiceView(ServiceState.UNKNOWN)
        self._offline: OfflineStatus | None = None
        self._offline_version: tuple[int, int] | None = None
        self._offline_read: tuple[asyncio.Task[OfflineStatus], Instant] | None = None
        """The last read of the stopped server's files, and when it began. On a hung disk it outlasts many polls."""
        self._exiting_since: Instant | None = None
        self._last_commit: tuple[Position, float | None] | None = None
        self._last_primary_position: Position | None = None
        """Its last position as a primary, or None if it has been a standby since."""
        self._wal_stall_start: tuple[int, Instant] | None = None
        """The flushed LSN at which sessions have been waiting for WAL at every poll, and since when."""
        self.effective_sync: tuple[tuple[str, ...], int] | None = None
        """The synchronous standbys that are in effect, and an LSN that was read after they took effect."""
        self._cached_restart_reason: tuple[tuple[int, int], bool, str] | None = None
        """The postmaster, whether its replay was paused, and why it must restart. This is evaluated only when the first two change."""

    def main_pid(self) -> int | None:
        """Return the pid of the running postmaster, from its lock file and verified by its working directory."""
        try:
            return self._find_postmaster()
        except PermissionError:
            return None

    def backend_pid(self) -> int | None:
        """Return the pid of the status connection's backend, which exits when any other Postgres process crashes."""
        if self._connection is None or self._connection.closed or self._responded_process is None:
            return None
        pid = self._connection.info.backend_pid
        return pid if parent_of(pid) == self._responded_process[0] else None

    def _find_postmaster(self) -> int | None:
        """Return the postmaster's pid, or None if it is not running or hidden. Raises PermissionError for an unreadable lock file."""
        try:
            pid = int((self._data_dir / "postmaster.pid").read_text(encoding="ascii").split("\n", 1)[0])
        except PermissionError:
            raise
        except (OSError, ValueError):
            return None
        return pid if has_working_directory(pid, self._data_dir) else None

    async def read(self, timeout_s: float) -> ServiceView:
        """Return the current status of the server."""
        try:
            view = await self._read(timeout_s)
            if view.state is ServiceState.HUNG:
                view = replace(view, is_busy=await in_thread(self._is_busy))
            elif view.state is not ServiceState.PRIMARY and (restore := await self._restore.describe(self.main_pid)):
                view = replace(view, pending_restore=restore)
        except NoProcessAccess as error:
            view = ServiceView(ServiceState.UNKNOWN, sentence=str(error), unhealthy_reason=str(error))
        except PermissionError as error:
            sentence = f"the agent's user has no permission to read {error.filename}. Run the agent as the owner of the data directory"
            view = ServiceView(ServiceState.UNKNOWN, sentence=sentence)
        return replace(view, replication_name=stream_name(self._instance.node))

    async def _read(self, timeout_s: float) -> ServiceView:
        pid = self._find_postmaster()
        require_access(self._instance.owner_uid)
        if pid is None or is_killed_but_blocked(pid) or is_exiting(pid):
            return await self._read_stopped()
        await self._cancel_offline_read()
        self._offline = self._exiting_since = None
        process = (pid, process_start_time(pid) or 0)
        must_restart = ""
        effective_sync = self.effective_sync
        try:
            async with asyncio.timeout(timeout_s):
                connection, facts = await self._query_facts(timeout_s)
                if facts.in_recovery:
                    must_restart = await self._restart_reason(process, facts, connection, timeout_s)
        except ProbeFailed as error:
            if is_exiting(pid):
                return await self._read_stopped()
            return self._unresponsive_view(process, error.failure.reason, error.failure.sentence)
        except TimeoutError:
            return self._unresponsive_view(process, Reason.TIMEOUT, f"Postgres did not respond within {timeout_s:g} s")
        self._responded_process = process
        view = self._view_of(facts, must_restart)
        self._last_response = replace(view, has_unprotected_commits=self._early_commits.observe(view, facts.ended_below_xid))
        if effective_sync is not None and effective_sync is self.effective_sync and is_bypassed(effective_sync[0], view):
            self.effective_sync = None  # even if the same names are restored by hand, a standby has to catch up again
        return self._last_response

    async def _query_facts(self, timeout_s: float) -> tuple[Connection, PostgresFacts]:
        """Query the server's status, and retry once if the connection was closed.

        A persistent connection may have been terminated or have timed out while idle, which does not mean that the server has failed.
        """
        try:
            connection = await self._connect()
            return connection, await read_facts(connection, timeout_s)
        except ProbeFailed as error:
            if error.failure.reason not in DISCONNECT_REASONS:
                raise
        connection = await self._connect()
        return connection, await read_facts(connection, timeout_s)

    async def _restart_reason(self, process: tuple[int, int], facts: PostgresFacts, connection: Connection, timeout_s: float) -> str:
        """Return why this standby must be restarted, or "".

        Postgres pauses replay on a standby whose settings are lower than the primary's.
        """
        if self._cached_restart_reason is None or self._cached_restart_reason[:2] != (process, facts.is_replay_paused):
            reason = ""
            if facts.is_replay_paused:
                minimums = await self.minimum_settings()
                values = await read_integer_settings(connection, tuple(minimums), timeout_s)
                too_low = [
                    f"{name} is {values[name]}, lower than the primary's {minimums[name]}"
                    for name in minimums
                    if values.get(name, 0) < minimums[name]
                ]
                reason = "; ".join(too_low)
            if not reason and was_started_by_agent(process[0], self._instance.node) is False:
                reason = "Postgres was not started by the agent, so it cannot be a synchronous standby"
            self._cached_restart_reason = (process, facts.is_replay_paused, reason)
        return self._cached_restart_reason[2]

    def _wal_stall_s(self, facts: PostgresFacts) -> float:
        """Return for how long sessions have been waiting for WAL while none was flushed.

        A gap between the inserted and the flushed WAL would prove nothing: the WAL of an open transaction may stay in memory for a long
        time.
        """
        now = self._clock.now()
        if facts.in_recovery or not facts.awaits_wal:
            self._wal_stall_start = None
        elif self._wal_stall_start is None or self._wal_stall_start[0] != facts.lsn:
            self._wal_stall_start = facts.lsn, now
        return 0.0 if self._wal_stall_start is None else observer_elapsed_s(self._wal_stall_start[1], now)

    async def _read_stopped(self) -> ServiceView:
        """Return the status when there is no postmaster. Its child processes may still be running."""
        if not (self._data_dir / "PG_VERSION").exists():
            return ServiceView(ServiceState.DOWN, sentence="the data directory is not initialised", initialised=False)
        oldest_s = await in_thread(self._oldest_process_age_s)
        if oldest_s is not None and await in_thread(is_service_blocked, str(self._data_dir), self._instance.owner_uid):
            return self._blocked_view(KILLED_BUT_BLOCKED)
        if oldest_s is not None:
            # A server that has only just started has no lock file yet. Do not mistake it for the remains of a crash.
            if oldest_s < STARTUP_GRACE_S:
                return ServiceView(ServiceState.STARTING, sentence="Postgres has just been started")
            if self._is_exiting_cleanly():
                return ServiceView(ServiceState.STARTING, sentence="Postgres is shutting down", is_stopping=True)
            return ServiceView(ServiceState.CRASHED, sentence="the postmaster has exited, but other Postgres processes remain")
        offline = await self._wait_for_offline_status()
        if offline is None:
            return self._blocked_view(FILES_BLOCKED)
        if not offline.initialised:
            return ServiceView(
                ServiceState.DOWN, sentence="the data directory is incomplete and needs a new base backup", initialised=False
            )
        return ServiceView(
            ServiceState.DOWN,
            sentence="Postgres is not running",
            position=self._raise_to_last_seen(offline.position),
            history=offline.history,
            system_identifier=offline.system_identifier,
            sealed=self._is_sealed(),
            unhealthy_reason=self._disk_space.shortage(),
            error=offline.exit_cause,
            is_position_final=offline.is_position_final,
        )

    async def _wait_for_offline_status(self) -> OfflineStatus | None:
        """Return the stopped server's status, or None if it was a primary that did not shut down, and its disk does not respond."""
        now = self._clock.now()
        if self._offline_read is None or self._offline_read[0].done():
            self._offline_read = asyncio.create_task(self._offline_status()), now
            self._offline_read[0].add_done_callback(discard_error)
        task, started_at = self._offline_read
        is_urgent = self._last_primary_position is not None and not is_shut_down(self._data_dir)
        await wait_for_future(task, FILES_TIMEOUT_S - observer_elapsed_s(started_at, now) if is_urgent else None)
        return task.result() if task.done() else None

    async def _offline_status(self) -> OfflineStatus:
        version = await in_thread(self._control_version)
        if self._offline is None or self._offline.position is None or version != self._offline_version:
            self._offline = await self._read_files()
            self._offline_version = version
        return self._offline

    async def _cancel_offline_read(self) -> None:
        if self._offline_read is not None:
            await cancel_and_wait(self._offline_read[0])
            self._offline_read = None

    def _is_exiting_cleanly(self) -> bool:
        """Return whether the remaining processes are those of a shutdown that has just completed. Fencing would cancel its command."""
        self._exiting_since = self._exiting_since or self._clock.now()
        is_recent = observer_elapsed_s(self._exiting_since, self._clock.now()) < LEFTOVER_GRACE_S
        return is_recent and is_shut_down(self._data_dir)

    def _blocked_view(self, sentence: str) -> ServiceView:
        """Return the status of a dead server whose disk hangs, from its last response."""
        last = self._last_response
        return ServiceView(
            ServiceState.DOWN,
            sentence=sentence,
            error=sentence,
            position=last.position,
            history=last.history,
            system_identifier=last.system_identifier,
            sealed=last.sealed,
            is_waiting_for_disk=True,
        )

    def _control_version(self) -> tuple[int, int] | None:
        """Return a value that changes when a stopped server's data is replaced or deleted, or None if there is no startable data."""
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            status = (self._data_dir / "global" / "pg_control").stat()
            return None if is_rewind_unfinished(self._data_dir) else (status.st_ino, status.st_ctime_ns)
        return None

    def _raise_to_last_seen(self, position: Position | None) -> Position | None:
        """Return the later of `position` and the last position seen on this primary, if they are on the same timeline.

        After a crash pg_control has only the last checkpoint, so a standby that lags far behind would seem to have everything.
        """
        last_seen = self._last_primary_position
        if position is None or last_seen is None or last_seen.timeline != position.timeline:
            return position
        return max(last_seen, position)

    def _unresponsive_view(self, process: tuple[int, int], reason: Reason, sentence: str) -> ServiceView:
        if reason in INCONCLUSIVE_REASONS:
            return ServiceView(ServiceState.UNKNOWN, sentence=sentence)
        if reason is Reason.STARTING and self._has_lost_a_process(process):
            return ServiceView(ServiceState.CRASHED, sentence="a Postgres process has crashed, and the server is in crash recovery")
        if self._responded_process == process and reason not in TRANSIENT_REASONS:
            return ServiceView(ServiceState.HUNG, sentence=sentence)
        return ServiceView(ServiceState.STARTING, sentence=sentence, is_stopping=is_stopping(self._data_dir))

    def _has_lost_a_process(self, postmaster: tuple[int, int]) -> bool:
        """Return whether a postmaster that rejects connections is a primary in crash recovery, as after the death of one backend.

        A failover is quicker than that recovery. A primary without the seal belongs to the operator, and is left to recover.
        """
        was_primary = self._responded_process == postmaster and self._last_response.state is ServiceState.PRIMARY
        return was_primary and self._is_sealed() and not is_stopping(self._data_dir)

    def _view_of(self, facts: PostgresFacts, must_restart: str) -> ServiceView:
        streams = self.streams
        names = tuple(streams.member_of(name) for name in parse_sync_names(facts.synchronous_standby_names))
        effective_lsn = self.effective_sync[1] if self.effective_sync is not None and self.effective_sync[0] == names else None
        # Without a WAL receiver, a standby's SQL functions keep reporting the timeline of its last restartpoint.
        timeline = reachable_timeline(self._data_dir, facts.timeline, facts.min_recovery_lsn) if facts.in_recovery else facts.timeline
        self._last_primary_position = None if facts.in_recovery else Position(timeline, facts.lsn)
        stalled_s = self._wal_stall_s(facts)
        stall = WAL_HUNG if stalled_s >= WAL_STALL_S else ""
        cause, refusal = self._refusal(facts, stalled_s)
        return ServiceView(
            state=ServiceState.STANDBY if facts.in_recovery else ServiceState.PRIMARY,
            sentence="running read-only" if facts.in_recovery else "accepts writes",
            position=Position(timeline, facts.lsn),
            history=self._history(timeline),
            system_identifier=facts.system_identifier,
            upstream=self._upstream_of(facts),
            receiving=facts.receiver is not None and facts.receiver.is_streaming,
            sealed=self._is_sealed(),
            sync_names=names,
            sync_effective_lsn=effective_lsn,
            impersonated=() if facts.in_recovery else streams.impersonated(facts.replicas),
            replicas=tuple(
                Replica(
                    name,
                    replica.is_streaming,
                    replica.flushed_lsn or 0,
                    replica.sync_state in ("sync", "quorum"),
                    replica.pid,
                    replica.reply_time or "",
                )
                for replica in facts.replicas
                if not (name := streams.member_of(replica.application_name)).startswith(UNKNOWN)
            ),
            unhealthy_reason=self._disk_space.shortage() or stall or must_restart or (PAUSED if facts.is_replay_paused else ""),
            is_waiting_for_disk=bool(stall),
            write_refusal=refusal,
            refusal_cause=cause,
            replay_lag_bytes=None if facts.replayed_lsn is None else max(0, facts.lsn - facts.replayed_lsn),
            is_delayed=facts.replays_late,
            restart_reason=must_restart,
            warning=self._background_warning(facts),
            unknown_replicas=streams.unexpected_replicas(facts.replicas),
            last_write_wall_s=self._last_write_wall_s(facts, Position(timeline, facts.lsn)),
        )

    def _last_write_wall_s(self, facts: PostgresFacts, position: Position) -> float | None:
        """Return the time of the last commit that this standby replayed.

        Postgres forgets that time in a restart. The previous value still applies if the standby has not moved.
        """
        if facts.replayed_commit_wall_s is not None or self._last_commit is None or self._last_commit[0] != position:
            self._last_commit = position, facts.replayed_commit_wall_s
        return self._last_commit[1] if facts.in_recovery else None

    def _refusal(self, facts: PostgresFacts, stalled_s: float) -> Refusal:
        refusal = self.refusals.observe(facts, self.streams, self._clock.now())
        if not facts.in_recovery and (full := self._disk_space.exhausted()):
            return RefusalCause.DISK_FULL.value, full
        return (RefusalCause.WAL_STALLED.value, WAL_STALLED) if stalled_s >= BLOCKED_COMMIT_S else refusal

    def _upstream_of(self, facts: PostgresFacts) -> str | None:
        """Return the member that primary_conninfo points to. A user may have set it to several hosts, or to an invalid value."""
        try:
            address = facts.upstream
        except (ValueError, psycopg.Error):
            return UNKNOWN_UPSTREAM
        if address is None:
            return None
        member = self._nodes.get(address, UNKNOWN_UPSTREAM)
        is_named = "application_name=" in (facts.primary_conninfo or "")
        # A wrong application name makes the agent set up replication again.
        return UNKNOWN_UPSTREAM if is_named == self.streams.uses_stream_name(member) else member

    def _is_sealed(self) -> bool:
        return (self._data_dir / "standby.signal").exists()

    # ------------------------------------------------------------------ queries and files

    async def _connect(self) -> Connection:
        """Return the persistent connection, and reconnect if necessary. The caller enforces the deadline.

        A rejection is classified by its error code, so the language of the server's messages does not matter.
        """
        if self._connection is None or self._connection.closed:
            self._connection = await connect(target_of(self._instance), Progress(RunLog()))
        return self._connection

    def _oldest_process_age_s(self) -> float | None:
        """Return the age of the service's oldest process, or None if it has none. Processes are found by the data directory."""
        require_no_hidden_postgres(str(self._data_dir))
        return oldest_age_s(service_pids(str(self._data_dir), self._instance.owner_uid))

    def _is_busy(self) -> bool:
        return is_any_runnable(service_pids(str(self._data_dir), self._instance.owner_uid))

    async def minimum_settings(self) -> Mapping[str, int]:
        try:
            return (await read_offline(self._instance)).minimum_settings
        except ActionError:
            return {}

    def _history(self, timeline: int) -> tuple[Branch, ...]:
        return tuple(Branch(parent, lsn) for parent, lsn in read_history(self._data_dir, timeline))

    async def _read_files(self) -> OfflineStatus:
        try:
            facts = await read_offline(self._instance)
        except ActionError as error:
            return OfflineStatus(None, (), None, exit_cause=str(error))
        if facts.state in (ControlState.ABSENT, ControlState.SHUT_DOWN):  # the position is exact, and the data may have been replaced
            self._last_primary_position = None
        if not facts.initialised:
            return OfflineStatus(None, (), None, initialised=False)
        # pg_control lags behind a promotion.
        timeline = await in_thread(reachable_timeline, self._data_dir, facts.timeline, facts.at_least_lsn)
        history = await in_thread(self._history, timeline)
        position = Position(timeline, facts.at_least_lsn)
        is_final = facts.state is ControlState.SHUT_DOWN
        return OfflineStatus(position, history, facts.system_identifier, exit_cause=await self._exit_cause(), is_position_final=is_final)

    async def _exit_cause(self) -> str:
        with contextlib.suppress(TimeoutError):
            return await asyncio.wait_for(in_thread(exit_cause, self._instance), LOG_TIMEOUT_S)
        return ""

    async def close(self) -> None:
        await self._cancel_offline_read()
        if self._connection is not None:
            await self._connection.close()


def target_of(instance: PostgresInstance) -> Target:
    """Return the connection target for sessions that only read: the admin role on the local socket."""
    password = None if instance.admin.password is None else SecretStr(instance.admin.password)
    return parse_target(instance.local_conninfo, password)


def parse_sync_names(setting: str) -> tuple[str, ...]:
    """Return the names in synchronous_standby_names: `FIRST n ("a", "b")` as quorate writes it, or a user's plain list.

    If commits wait for only some of the names, they depend on none. The whole setting is then returned, which is no member's name.
    """
    method, has_list, rest = setting.partition("(")
    inside = rest.rpartition(")")[0] if has_list else setting
    names = tuple(part.strip().strip('"') for part in inside.split(",") if part.strip())
    count = re.search(r"[0-9]{1,9}", method) if has_list else None
    return names if len(names) <= (1 if count is None else int(count[0])) else (setting,)


# ------------------------------------------------------------------ disk space
#
# Detect low disk space on the file systems that a service writes to. A full disk stops the service, so another member should lead.

MIN_FREE_BYTES = 32 * 2**20
"""Two WAL segments of the default size. Postgres panics when it cannot create a new one."""
BLOCK_BYTES = 8192
"""The size of a page, by which a table grows."""
RECOVERY_FACTOR = 2
"""A shortage ends only when this multiple of the minimum is free, so that the lease does not flap at the threshold."""


class DiskSpace:
    """Monitors the directories of one service. It remembers a shortage, to apply hysteresis."""

    def __init__(self, directories: Iterable[Path]) -> None:
        self._directories = tuple(directories)
        self._was_full = False

    def shortage(self) -> str:
        """Describe the first directory that is low on space, or return "". This takes microseconds, and skips unreadable directories."""
        limit = MIN_FREE_BYTES * (RECOVERY_FACTOR if self._was_full else 1)
        low = next(((path, free) for path, free in self._free_space() if free < limit), None)
        self._was_full = low is not None
        if low is None:
            return ""
        path, free = low
        return f"the file system of {path} is {'full' if free < BLOCK_BYTES else 'nearly full'} ({size_text(free)} free)"

    def exhausted(self) -> str:
        """Describe the first directory that is so full that writes already fail, or return ""."""
        return next((f"the file system of {path} is full" for path, free in self._free_space() if free < BLOCK_BYTES), "")

    def _free_space(self) -> Iterator[tuple[Path, int]]:
        for directory in self._directories:
            try:
                stats = os.statvfs(directory)
            except OSError:
                continue
            yield directory, stats.f_bavail * stats.f_frsize


# ------------------------------------------------------------------ pending restore
#
# Recognises a point-in-time restore that an operator has prepared or started in a member's data directory. Postgres leaves recovery_target
# settings behind after a restore, and sometimes recovery.signal too. Such leftovers must not keep a member down, so a restore counts as
# pending only if quorate has not run this data yet.


class PendingRestore:
    """Watches one instance. Without recovery.signal a call costs one stat()."""

    def __init__(self, instance: PostgresInstance) -> None:
        self._instance = instance
        self._target: tuple[tuple[int, ...], str] | None = None
        """The recovery target, and the modification times of the files that it was read from."""

    async def describe(self, postmaster: Callable[[], int | None]) -> str:
        """Describe the pending restore and what to do about it, or return "" if there is none."""
        if not (self._instance.data_dir / RECOVERY_SIGNAL).exists() or not self._is_manual_restore(postmaster()):
            return ""
        target = await self._read_target()
        return target and (
            f"a point-in-time restore is not finished ({target}). To finish it, start Postgres while the group is paused, stop it once it"
            f" has reached the target, and run `quorate recover` with --restored. To abandon it, delete {RECOVERY_SIGNAL}"
        )

    def _is_manual_restore(self, postmaster: int | None) -> bool:
        if postmaster is not None:
            return was_started_by_agent(postmaster, self._instance.node) is False
        return (self._instance.data_dir / "backup_label").exists() or not is_sealed(self._instance.data_dir)

    async def _read_target(self) -> str:
        data_dir = self._instance.data_dir
        files = (data_dir / RECOVERY_SIGNAL, data_dir / AUTO_CONF, self._instance.config_file or data_dir / "postgresql.conf")
        with contextlib.suppress(ActionError, FileNotFoundError):  # the restore is still copying files, or the server cannot start anyway
            times = tuple(file.stat().st_mtime_ns for file in files if file.exists())
            if self._target is None or self._target[0] != times:
                self._target = times, await configured_target(self._instance)
            return self._target[1]
        return ""


# ------------------------------------------------------------------ refused writes
#
# Detect why a client's write would fail or hang on a responsive primary. This is only reported; it never causes a failover.

READ_ONLY = "default_transaction_read_only is on, so writes fail"
WRAPAROUND = "Postgres has stopped assigning transaction IDs to prevent wraparound, so writes fail"

Refusal = tuple[str, str]
"""A RefusalCause and its message; both are empty if writes succeed."""
NO_REFUSAL: Refusal = ("", "")


@dataclass(frozen=True, slots=True)
class _WaitingCommit:
    """One waiting commit, when it was first seen, and how far the primary had flushed by then."""

    commit: str
    since: Instant
    lsn: int


class WriteRefusalDetector:
    """Tracks one server from poll to poll, to detect why its writes fail or hang."""

    def __init__(self) -> None:
        self._wait: _WaitingCommit | None = None
        self.transaction_age = 0
        """The age of the oldest unfrozen transaction ID. The adapter reads it less often than the other facts."""

    def observe(self, facts: PostgresFacts, streams: Streams, now: Instant) -> Refusal:
        """Record the facts of one poll, and return why writes are refused, or NO_REFUSAL."""
        if facts.waiting_commit is None:
            self._wait = None
        elif self._wait is None or self._wait.commit != facts.waiting_commit:
            self._wait = _WaitingCommit(facts.waiting_commit, now, facts.lsn)
        if facts.in_recovery:
            return NO_REFUSAL
        if facts.is_read_only_for_all:
            return RefusalCause.READ_ONLY.value, READ_ONLY
        if self.transaction_age >= _stop_age(facts.server_version):
            return RefusalCause.WRAPAROUND.value, WRAPAROUND
        if self._wait is None or observer_elapsed_s(self._wait.since, now) < BLOCKED_COMMIT_S:
            return NO_REFUSAL
        awaited = [replica for replica in facts.replicas if replica.sync_state in ("sync", "quorum")]
        names = ", ".join(sorted({streams.member_of(replica.application_name) for replica in awaited})) or "a synchronous standby"
        if awaited and all((replica.flushed_lsn or 0) >= self._wait.lsn for replica in awaited):
            return RefusalCause.STANDBY_REPLAY.value, f"commits are waiting for {names} to replay them (synchronous_commit = remote_apply)"
        return RefusalCause.STANDBY_FLUSH.value, f"commits are waiting for {names} to confirm them"


def _stop_age(server_version: int) -> int:
    """Return the age at which Postgres stops assigning transaction IDs."""
    return 2**31 - 1 - (3_000_000 if server_version >= 140000 else 1_000_000)
