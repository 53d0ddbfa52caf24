"""Start, stop and fence one PostgreSQL instance. A start is always read-only (sealed); nothing here can start a writable server.

A stop escalates on pidfds of the server that was running when it began: fast shutdown, immediate shutdown, then SIGKILL. Fencing is SIGKILL
alone, with no SQL, no programs and nothing that waits for the service.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import signal
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

import psycopg

from actions.base import ActionError, ActionTimeout, CancellableWait, Guard
from actions.instance_process import POLL_S, Process, identify_process, is_exiting, signal_process
from actions.ownership import create_file
from actions.postgres import local_wal
from actions.postgres.action import PostgresAction
from actions.postgres.archive import NO_ARCHIVE, START_RESTORE_TIMEOUT_S, latest_timeline, restore_command_age_s, startup_title
from actions.postgres.commands import ProgramResult, run
from actions.postgres.file_modes import correct_modes
from actions.postgres.files import (
    complete_first_segment,
    is_initialised,
    major_version,
    newest_timeline,
    read_role_settings,
    remove_foreign_history_files,
    remove_placeholders,
    remove_unreachable_segments,
    seal,
    start_options,
    unseal,
    write_passfile,
    write_role_settings,
)
from actions.postgres.installation import other_cluster_problem
from actions.postgres.instance import STARTED_AS, PostgresInstance, Upstream, stream_name
from actions.postgres.managed_files import ParameterFiles
from actions.postgres.offline import OfflineFacts, is_shut_down, read_offline, read_setting, settings_to_raise
from actions.postgres.process import (
    current_postmaster,
    process_title,
    processes_of,
    remove_stale_locks,
    signal_server_process,
    unrelated_processes,
    wait_until_gone,
)
from actions.postgres.recovery import lock, needs_more_wal, needs_single_user_recovery, recover_single_user, unlock
from actions.postgres.saved_files import is_rewind_unfinished, make_private_directory, saved_files_dir
from actions.postgres.server_log import start_error
from actions.postgres.session import PostgresSession
from actions.postgres.settings import NO_TARGET, read_recovery_status
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.watchdog.process import is_alive, is_killed_but_blocked

KILL_BUDGET_S = 5.0
ISOLATED = "quorate.isolated"
"""A setting on the command line of an isolated server, by which a restarted agent recognises it."""
ARCHIVE_POLL_S = 1.0
EXIT_POLL_S = 0.05
MAX_REPLAY_S = 86400.0
EXIT_GRACE_S = 0.5
"""How long the remaining processes may take to exit after a shutdown. The archiver may be waiting for an unresponsive archive."""


@dataclass(frozen=True, slots=True)
class GroupHistory:
    """What a start needs to know about the group. The default is empty, for an agent that has not read the lease yet."""

    timelines: frozenset[int] = frozenset()
    """The timelines that the group is known to have used."""
    safe_beyond: Mapping[int, int] = field(default_factory=dict)
    """See recovery.needs_single_user_recovery."""
    leader: Upstream | None = None


UNKNOWN_GROUP = GroupHistory()


class Start(PostgresAction[Process]):
    """Start the server read-only (sealed), following `upstream` through `slot`, which must exist there, or without an upstream.

    A server that is already running read-only is left as it is. Without `has_archive`, only local and streamed WAL is used. Whatever the
    configuration, no setting is lower than it was on the primary that wrote the data, because Postgres would not start.

    A server that would accept no connections without more WAL finishes its recovery in single-user mode first (see recovery.py), or streams
    from the group's leader from the start. If neither is possible it is waited for only `stuck_s`, and keeps recovering. Postgres recovers
    towards the newest timeline that it finds. If that is not one of the group's, or this member has diverged from it, the archive is left
    out.

    With `on_progress`, each further WAL segment that is replayed restarts the timeout, and is reported. With `upstream`, the guard's wait
    can be cancelled, and a server that has been launched keeps recovering.
    """

    _options: Mapping[str, str] = NO_TARGET
    """Settings for the server's command line."""

    def __init__(
        self,
        instance: PostgresInstance,
        session: PostgresSession,
        *,
        upstream: Upstream | None = None,
        slot: str = "",
        has_archive: bool = True,
        group: GroupHistory = UNKNOWN_GROUP,
        stuck_s: float = math.inf,
        on_progress: Callable[[], None] | None = None,
    ) -> None:
        super().__init__(instance, session)
        self.timeout_s = instance.start_timeout_s
        self._has_archive = has_archive
        self._group = group
        self._stuck_s = stuck_s
        self._on_progress = on_progress
        self._seen_titles: set[str] = set()
        self._is_stuck = False
        self._has_upstream = upstream is not None
        self._settings = standby_settings(instance, upstream, slot)

    async def _apply(self, guard: Guard) -> Process:
        data_dir = self.instance.data_dir
        upstream_wait = guard.wait if self._has_upstream else CancellableWait()
        await Polling(None, EXIT_POLL_S).until(lambda: in_thread(lambda: not _has_dying_processes(data_dir)))
        if await in_thread(current_postmaster, data_dir) is None:
            await in_thread(self._require_startable)
            if problem := await other_cluster_problem(self.instance):  # that one is not sealed, and no watchdog guards it
                raise ActionError(f"cannot start Postgres: {problem}. Correct config_file")
            await guard.step("start")
            await self.session.disconnect()
            await correct_modes(self.instance)
            if not self._has_upstream:
                await self._stay_on_own_timeline()
            single_user = not self._has_upstream and await self._needs_single_user_recovery()
            if not self._has_upstream and not single_user and await needs_more_wal(self.instance):
                leader = self._group.leader
                self._settings["primary_conninfo"] = "" if leader is None else self.instance.starting_conninfo(leader)
                self._is_stuck = leader is None
            await in_thread(self._prepare, single_user=single_user)
            self._has_archive = self._has_archive and await self._may_use_archive()
            await _make_statistics_directory(self.instance)
            if single_user:
                await guard.step("recover_alone")
                await self._recover_single_user()
                await in_thread(unlock, data_dir)
            async with upstream_wait.scope():
                await self._launch()
        async with upstream_wait.scope():
            await Polling(None, POLL_S).until(self._accepts_connections)
        if not (await read_recovery_status(self.session)).in_recovery:
            raise ActionError("cannot start Postgres read-only: it is already running and accepts writes")
        postmaster = await in_thread(current_postmaster, data_dir)
        if postmaster is None:
            raise ActionError("Postgres exited immediately after starting")
        return postmaster

    def timeout_reason(self) -> str:
        if _has_dying_processes(self.instance.data_dir):
            return "killed processes of an earlier run are still waiting for the disk"
        if current_postmaster(self.instance.data_dir) is None:
            return "Postgres is not running"
        return f"Postgres is still recovering ({start_error(self.instance) or 'nothing in its log'})"

    async def _stay_on_own_timeline(self) -> None:
        """Keep this server on its own timeline if it has WAL past the point at which the group switched to a later timeline.

        Such a server cannot replay the group's later timelines.
        """
        data_dir = self.instance.data_dir
        if await in_thread((data_dir / "backup_label").exists):  # the control file does not describe the data yet
            return
        with contextlib.suppress(ActionError):  # the start itself reports what is wrong
            facts = await read_offline(self.instance)
            await in_thread(remove_unreachable_segments, data_dir, facts.timeline, facts.at_least_lsn)
            local_timeline = await in_thread(newest_timeline, data_dir)
            fork_lsn = self._group.safe_beyond.get(local_timeline)
            if fork_lsn is None or local_timeline >= max(self._group.timelines, default=0):
                return
            if facts.at_least_lsn > fork_lsn or not await local_wal.ends_at(self.instance, fork_lsn):
                self._group = replace(self._group, timelines=frozenset())

    async def _needs_single_user_recovery(self) -> bool:
        return await needs_single_user_recovery(self.instance, self._group.safe_beyond)

    async def _recover_single_user(self) -> None:
        await recover_single_user(self.instance)

    def _require_startable(self) -> None:
        data_dir = self.instance.data_dir
        if is_rewind_unfinished(data_dir):
            raise ActionError(
                f"cannot start Postgres: a rewind was interrupted ({saved_files_dir(data_dir)} exists), so it needs a new base backup"
            )
        if not is_initialised(data_dir):
            raise ActionError(f"{data_dir} does not contain a complete database cluster")
        if remaining := processes_of(data_dir):
            raise ActionError(
                f"cannot start Postgres: processes of an earlier run remain ({', '.join(map(str, remaining))}) and must be fenced first"
            )

    def _prepare(self, *, single_user: bool) -> None:
        """Durably write standby.signal, the settings and the password before the server starts, and clean up after a killed run."""
        seal(self.instance.data_dir)
        (lock if single_user else unlock)(self.instance.data_dir)
        write_passfile(self.instance)
        write_role_settings(self.instance.data_dir, self._settings)
        remove_placeholders(self.instance.data_dir)
        remove_foreign_history_files(self.instance.data_dir, self._group.timelines)
        complete_first_segment(self.instance.data_dir)
        remove_stale_locks(self.instance.data_dir, self.instance.socket_dir, self.instance.port)
        with contextlib.suppress(FileExistsError), create_file(self.instance.log_file, self.instance.data_dir.stat()):
            pass

    async def _may_use_archive(self) -> bool:
        """Return whether the start may use the WAL archive.

        It may not if the archive hangs, or ends in a timeline that the group may never have had, such as that of a test restore.
        """
        local_timeline = await in_thread(newest_timeline, self.instance.data_dir)
        try:
            command = await read_setting(self.instance, "restore_command")
            latest = await latest_timeline(self.instance, command, local_timeline) if command else local_timeline
        except ActionError as error:  # the start itself reports a broken configuration
            return not isinstance(error, ActionTimeout)
        finally:
            self.extend_deadline()
        return latest == local_timeline or latest in self._group.timelines

    async def _launch(self) -> None:
        log_offset = await in_thread(_file_size, self.instance.log_file)
        result = await self._start_server({})
        if result.code != 0 and await in_thread(current_postmaster, self.instance.data_dir) is None:
            with contextlib.suppress(ActionError):  # the first failure is more informative
                if required := await self._settings_to_raise():
                    result = await self._start_server({name: str(value) for name, value in required.items()})
        if result.code != 0:
            raise await in_thread(self._start_failure, result, log_offset)

    async def _settings_to_raise(self) -> dict[str, int]:
        return await settings_to_raise(self.instance)

    async def _start_server(self, extra_settings: Mapping[str, str]) -> ProgramResult:
        """Start the server with pg_ctl, which waits until it accepts connections. If the archive hangs, start again without it."""
        instance = self.instance
        settings = {**self._options, **({} if self._has_archive else NO_ARCHIVE), **extra_settings}
        environment = {STARTED_AS: stream_name(instance.node)}
        if await in_thread(ParameterFiles(instance).sets, "cluster_name"):
            environment["PGAPPNAME"] = stream_name(instance.node)
        else:
            settings["cluster_name"] = stream_name(instance.node)
        options = [f"-c {name}={value}" for name, value in settings.items()]
        options += [] if instance.config_file is None else [f"-c config_file='{_shell_safe(instance.config_file)}'"]
        limit_s = self.timeout_s if self._on_progress is None else MAX_REPLAY_S
        wait_s = max(1, round(min(limit_s, self._stuck_s) if self._is_stuck else limit_s))
        path_options = ["-D", str(instance.data_dir), "-l", str(instance.log_file)]
        arguments = ["start", "-s", "-w", "-t", str(wait_s), *path_options, "-o", " ".join(options)]
        starting = asyncio.ensure_future(run(instance, "pg_ctl", *arguments, timeout_s=limit_s, extra_environment=environment))
        try:
            while not (await asyncio.wait({starting}, timeout=ARCHIVE_POLL_S))[0]:
                await self._report_progress()
                if self._has_archive and await in_thread(restore_command_age_s, instance.data_dir) > START_RESTORE_TIMEOUT_S:
                    self._has_archive = False
                    await stop_starting_server(instance)
                    return await self._start_server(extra_settings)
            return starting.result()
        finally:
            starting.cancel()

    async def _report_progress(self) -> None:
        if self._on_progress is None:
            return
        title = await in_thread(startup_title, self.instance.data_dir)
        if title not in self._seen_titles:  # a server that lacks WAL alternates between a few titles
            self._seen_titles.add(title)
            self.extend_deadline()
            self._on_progress()

    def _start_failure(self, result: ProgramResult, log_offset: int) -> ActionError:
        reason = start_error(self.instance, log_offset) or result.error_line
        if current_postmaster(self.instance.data_dir) is not None:
            return ActionTimeout(f"Postgres is still recovering and does not accept connections yet: {reason}")
        return ActionError(f"Postgres failed to start: {reason}")

    async def _accepts_connections(self) -> bool:
        if await in_thread(current_postmaster, self.instance.data_dir) is None:
            reason = await in_thread(start_error, self.instance)
            raise ActionError(f"Postgres exited during startup: {reason}")
        with contextlib.suppress(ActionError, psycopg.Error):
            await self.session.rows("SELECT 1")
            return True
        return False


def _has_dying_processes(data_dir: Path) -> bool:
    """Return whether a process of the server has been killed and has yet to exit. A fence does not wait for one that the disk holds up."""
    return any(is_exiting(pid) or is_killed_but_blocked(pid) for pid in processes_of(data_dir))


async def restart_reason(instance: PostgresInstance, group: GroupHistory) -> str:
    """Return why a restart would make the server accept connections, or an empty string if it would not help."""
    if not await needs_more_wal(instance):
        return ""
    if await needs_single_user_recovery(instance, group.safe_beyond):
        return "Postgres must finish crash recovery in single-user mode before it accepts connections"
    source = (await in_thread(read_role_settings, instance.data_dir))["primary_conninfo"]
    if group.leader is None or source in (instance.starting_conninfo(group.leader), instance.primary_conninfo(group.leader)):
        return ""
    if await in_thread(is_isolated, instance.data_dir):
        return ""
    return f"Postgres needs WAL from {group.leader.node} before it accepts connections"


def is_isolated(data_dir: Path) -> bool:
    """Return whether the server was last started by StartIsolated, and has no upstream."""
    return ISOLATED in start_options(data_dir) and not read_role_settings(data_dir)["primary_conninfo"]


def standby_settings(instance: PostgresInstance, upstream: Upstream | None, slot: str = "") -> dict[str, str]:
    """Return the role settings of a standby of `upstream`, or of one without an upstream. synchronous_standby_names is not included."""
    return {"primary_conninfo": "" if upstream is None else instance.primary_conninfo(upstream), "primary_slot_name": slot}


async def _make_statistics_directory(instance: PostgresInstance) -> None:
    """Create stats_temp_directory before Postgres 15. Debian puts it in /run, and recreates it only when its own scripts start Postgres."""
    with contextlib.suppress(ActionError, OSError, ValueError):  # it already exists, or the start reports the problem
        if await in_thread(major_version, instance.data_dir) < 15:
            directory = instance.data_dir / await read_setting(instance, "stats_temp_directory")
            await in_thread(make_private_directory, directory, await in_thread(instance.data_dir.stat))


def _shell_safe(path: Path) -> str:
    """Return the path as text, or raise ActionError if it has special characters. pg_ctl passes its -o option to a shell."""
    text = str(path)
    if any(character in text for character in "'\"\\$`\n"):
        raise ActionError(f"config_file {text!r} contains a character that pg_ctl cannot pass on")
    return text


def _file_size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0


# ------------------------------------------------------------------ stopping


class Stop(PostgresAction[OfflineFacts]):
    """Shut the server down: fast within stop_timeout, then immediate, then with SIGKILL. No process is left afterwards.

    The result describes the shutdown. If it is `clean`, all WAL was flushed to the standbys, and it has the exact final position.
    """

    def __init__(self, instance: PostgresInstance, session: PostgresSession) -> None:
        super().__init__(instance, session)
        self.timeout_s = 2 * instance.stop_timeout_s + KILL_BUDGET_S + 15.0

    async def _apply(self, guard: Guard) -> OfflineFacts:
        await guard.step("stop")
        await self.session.disconnect()
        postmaster = await in_thread(current_postmaster, self.instance.data_dir)
        for signum in (signal.SIGINT, signal.SIGQUIT):
            if postmaster is None or await self._shut_down_with(postmaster, signum):
                break
        if not await self._is_stopped():
            await self._kill(KILL_BUDGET_S)
        return await read_offline(self.instance)

    async def _shut_down_with(self, postmaster: Process, signum: signal.Signals) -> bool:
        """Signal the postmaster, and return whether the server exited in time or at least has nothing left to write or send."""
        data_dir = self.instance.data_dir
        unrelated_pids = await in_thread(unrelated_processes, postmaster, data_dir)
        if not signal_process(postmaster, signum):
            return True
        try:
            async with asyncio.timeout(self.instance.stop_timeout_s):
                await Polling(None, POLL_S).until(lambda: in_thread(lambda: is_shut_down(data_dir) or not is_alive(postmaster)))
                await self._wait_until_sent(unrelated_pids)
        except TimeoutError:
            return False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(EXIT_GRACE_S):
                await self._wait_for_exit(postmaster, unrelated_pids)
        return True

    async def _wait_until_sent(self, unrelated_pids: frozenset[int]) -> None:
        """Wait for the WAL senders after a completed shutdown, and otherwise for every process.

        The processes are listed once, because that competes with the shutdown. So does pg_controldata, whose result is kept for later.
        """
        data_dir = self.instance.data_dir
        if not await in_thread(is_shut_down, data_dir):
            await wait_until_gone(data_dir, unrelated_pids)
            return
        senders = await in_thread(_wal_senders, data_dir)
        with contextlib.suppress(ActionError):
            await read_offline(self.instance)
        await Polling(None, POLL_S).until(lambda: not any(map(is_alive, senders)))

    async def _wait_for_exit(self, postmaster: Process, unrelated_pids: frozenset[int]) -> None:
        del postmaster
        await wait_until_gone(self.instance.data_dir, unrelated_pids)


def _wal_senders(data_dir: Path) -> list[Process]:
    return list(filter(None, (identify_process(pid) for pid in processes_of(data_dir) if ": walsender" in process_title(pid))))


async def flush(session: PostgresSession, timeout_s: float) -> None:
    """Run a checkpoint while the primary still serves clients, to shorten its shutdown. Best effort: the shutdown writes the rest."""
    with contextlib.suppress(ActionError, psycopg.Error):
        if not (await read_recovery_status(session)).in_recovery:
            await session.rows("SELECT set_config('statement_timeout', %s, false)", (f"{round(timeout_s * 1000)}ms",))
            await session.rows("CHECKPOINT", timeout_s=timeout_s, once=True)
    await session.disconnect()


async def stop_starting_server(instance: PostgresInstance) -> None:
    """Shut down a server that is still starting, and kill the program that it waits for. The caller enforces the deadline."""
    data_dir = instance.data_dir
    if (postmaster := await in_thread(current_postmaster, data_dir)) is not None:
        signal_process(postmaster, signal.SIGINT)
        await Polling(None, POLL_S).until(lambda: in_thread(lambda: current_postmaster(data_dir) is None))
    for pid in await in_thread(processes_of, data_dir):
        await in_thread(signal_server_process, pid, data_dir, signal.SIGKILL)
    await wait_until_gone(data_dir, frozenset())


class Fence(PostgresAction[None]):
    """Kill every process of the instance and verify that none can run again. One that waits for a hung disk exits only later."""

    ignores_blocked = True

    def __init__(self, instance: PostgresInstance, session: PostgresSession, budget_s: float) -> None:
        super().__init__(instance, session)
        self._budget_s = budget_s
        self.timeout_s = budget_s + 1.0

    async def _apply(self, guard: Guard) -> None:
        del guard  # fencing needs no permission, and is not journalled first
        await self._kill(self._budget_s)
        await self.session.disconnect()


class Seal(PostgresAction[None]):
    """Make the server start read-only, whatever restarts it. It does not have to be running."""

    async def _apply(self, guard: Guard) -> None:
        await guard.step("seal")
        await in_thread(seal, self.instance.data_dir)


class Unseal(PostgresAction[None]):
    """Make a primary restart writable, whatever restarts it."""

    async def _apply(self, guard: Guard) -> None:
        if (await read_recovery_status(self.session)).in_recovery:
            raise ActionError("cannot remove standby.signal from a standby: it would accept writes after a restart")
        await guard.step("unseal")
        await in_thread(unseal, self.instance.data_dir)
