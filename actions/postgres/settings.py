"""Change the role settings of a running server, and prove that the relevant processes have applied them.

pg_reload_conf() is only a request; each process reads the configuration when it gets to it. A checkpointer in the middle of an fsync may
take seconds, and until then commits do not wait for a standby. A startup process that has not reloaded yet may start one more receiver for
the old upstream, which pg_stat_wal_receiver does not show while it connects. The agent therefore sends the process its own SIGHUP (pending
when the call returns), and then observes it asleep in the wait of its main loop, before and after querying its wait event. It cannot sleep
there with an unhandled signal.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import signal
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from actions.base import ActionError
from actions.instance_process import POLL_S, signal_process
from actions.postgres import local_wal
from actions.postgres.archive import FAILOVER_RESTORE_TIMEOUT_S, ArchiveHangs, restore_command_age_s
from actions.postgres.files import OWN_SETTINGS, read_explicit_settings, remove_settings, write_role_settings
from actions.postgres.instance import PostgresInstance, parse_lsn
from actions.postgres.offline import read_setting
from actions.postgres.process import current_postmaster, signal_server_process, sleep_count
from actions.postgres.session import PostgresSession, as_action_error
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread

STARTUP_IDLE = "RecoveryRetrieveRetryInterval"
"""The wait event of a startup process that found no more WAL in any source, has no receiver, and is waiting to retry."""
RESTORING = "RestoreCommand"
"""The wait event of a startup process that is running restore_command. Before Postgres 15, it reports no event for that."""
CHECKPOINTER_IDLE = ("CheckpointerMain", "CheckpointWriteDelay")
"""The checkpointer is idle, or pausing between two pages of a spread checkpoint. It reloads the settings before either sleep."""
APPLY_DELAY = "RecoveryApplyDelay"
GRACE_POLLS = 20
"""About 0.1 s. A startup process that is not busy stops its receiver within 5 ms."""
STUCK_POLLS = 50
"""About 0.3 s without replay progress, after which a client's query is suspected of blocking it."""
TERMINATE_REPLAY_BLOCKERS = """
SELECT pg_terminate_backend(client.pid)
FROM pg_stat_activity AS startup, pg_stat_activity AS client
WHERE startup.backend_type = 'startup' AND client.backend_type = 'client backend' AND client.pid <> pg_backend_pid()
  AND CASE WHEN startup.wait_event_type = 'Lock'
    THEN EXISTS (SELECT FROM pg_locks AS wanted JOIN pg_locks AS held USING (locktype, database, relation)
      WHERE wanted.pid = startup.pid AND NOT wanted.granted AND held.pid = client.pid AND held.granted)
    ELSE client.xact_start IS NOT NULL AND (startup.wait_event_type = 'BufferPin' OR startup.wait_event LIKE 'RecoveryConflict%') END
"""
"""Terminates the sessions that block replay. pg_blocking_pids does not work for the startup process."""
OVERRIDING_SOURCES = frozenset({"command line", "environment variable", "database", "user", "database user"})
"""Sources of a setting that no file overrides."""
RELOAD_TIMEOUT_S = 3.0
SOURCE_CHECK_POLLS = 20
SLOW_ARCHIVE_S = 0.2
TARGET_SETTINGS = tuple(f"recovery_target{kind}" for kind in ("", "_lsn", "_name", "_time", "_xid"))
NO_TARGET = {**dict.fromkeys(TARGET_SETTINGS, ""), "recovery_target_timeline": "latest"}
"""Overrides the settings that a point-in-time restore leaves in a configuration.

A standby obeys them: replay pauses at the target indefinitely, or the server promotes itself. A promotion there loses all later data.
"""


async def change_settings(instance: PostgresInstance, session: PostgresSession, settings: Mapping[str, str]) -> None:
    """Write these role settings durably and request a reload. Settings that already have their value are not rewritten.

    Each must be in postgresql.auto.conf, even if empty, because only there does it override the other configuration files.
    """
    assert set(settings) <= set(OWN_SETTINGS), f"not quorate's to set: {settings.keys()}"
    current = await in_thread(read_explicit_settings, instance.data_dir)
    changed = {name: value for name, value in settings.items() if current.get(name) != value}
    if changed and await _forbids_alter_system(session):
        await in_thread(write_role_settings, instance.data_dir, changed)  # without ALTER SYSTEM, the server does not write it
        changed = {}
    for name, value in changed.items():
        await session.rows(t"ALTER SYSTEM SET {name:i} = {value:l}")
    await session.rows("SELECT pg_reload_conf()")
    for name, value in settings.items():
        await _wait_for_setting(session, name, value)


async def reset_settings(instance: PostgresInstance, session: PostgresSession, names: tuple[str, ...]) -> None:
    """Remove these settings from postgresql.auto.conf in their order, and request a reload."""
    if await _forbids_alter_system(session):
        await in_thread(remove_settings, instance.data_dir, names)
    else:
        for name in names:
            await session.rows(t"ALTER SYSTEM RESET {name:i}")
    await session.rows("SELECT pg_reload_conf()")


async def _forbids_alter_system(session: PostgresSession) -> bool:
    return bool((await session.rows("SELECT current_setting('allow_alter_system', true)"))[0][0] == "off")


async def configured_target(instance: PostgresInstance) -> str:
    """Return the recovery target in the configuration files as `name = 'value'`, or an empty string. Raises ActionError."""
    values = await asyncio.gather(*(read_setting(instance, name) for name in TARGET_SETTINGS))
    return next((f"{name} = '{value}'" for name, value in zip(TARGET_SETTINGS, values, strict=True) if value), "")


async def reject_recovery_target(instance: PostgresInstance, session: PostgresSession) -> None:
    """Stop a standby that was started with a recovery target outside quorate, and raise ActionError. quorate restarts it without one."""
    query = "SELECT name FROM unnest(%s::text[], %s::text[]) AS own (name, value) WHERE current_setting(name) <> value"
    mismatches = await session.rows(query, (list(NO_TARGET), list(NO_TARGET.values())))
    postmaster = await in_thread(current_postmaster, instance.data_dir)
    if mismatches and postmaster is not None:
        signal_process(postmaster, signal.SIGINT)
        raise ActionError(
            f"Postgres was started with {mismatches[0][0]}, which would end its replay. "
            "It is being stopped so that it can be started without it"
        )


async def _wait_for_setting(session: PostgresSession, name: str, value: str) -> None:
    """Wait until this session has the new value, which proves that the postmaster has it. Raises ActionError if it is overridden."""
    polls = itertools.count()
    async for _ in Polling(RELOAD_TIMEOUT_S, POLL_S / 5):
        rows = await session.rows("SELECT current_setting(%s, true)", (name,))
        if rows[0][0] == value:
            return
        if (
            next(polls) == SOURCE_CHECK_POLLS
            and (await session.rows("SELECT source FROM pg_settings WHERE name = %s", (name,)))[0][0] in OVERRIDING_SOURCES
        ):
            break
    raise ActionError(f"cannot change {name}: it is overridden on the command line, or by ALTER ROLE or ALTER DATABASE")


async def wait_for_checkpointer_reload(instance: PostgresInstance, session: PostgresSession) -> None:
    """Wait until the checkpointer has reloaded the configuration after this call. From then on, commits know whether to wait."""
    pid = (await _pid_and_wait_event(session, "checkpointer"))[0]
    await in_thread(signal_server_process, pid, instance.data_dir, signal.SIGHUP)
    await Polling(None, POLL_S).until(lambda: _is_asleep_in(session, "checkpointer", *CHECKPOINTER_IDLE))


async def wait_for_startup_reload(instance: PostgresInstance, session: PostgresSession) -> None:
    """Wait until the startup process has reloaded the configuration after this call, and no WAL receiver is left.

    The startup process checks for a reload before each WAL record and each sleep. So any of these proves the reload: it is asleep in a wait
    that SIGHUP interrupts; it has advanced twice while replaying a backlog; or it has woken twice while paused.

    A WAL receiver that is still running after GRACE_POLLS polls, because the startup process is busy, is terminated. So are the sessions
    that block replay: Postgres would wait for max_standby_streaming_delay, and a failover cannot wait that long. Raises ArchiveHangs if the
    startup process is waiting for a hung restore_command, during which it does not reload.
    """
    startup, _ = await _pid_and_wait_event(session, "startup")
    await in_thread(signal_server_process, startup, instance.data_dir, signal.SIGHUP)
    replayed = await _read_replayed_lsn(session)
    advances = 0
    initial_sleeps = sleep_count(startup) or 0
    for polls in itertools.count():
        is_asleep = await _is_asleep_in(session, "startup", STARTUP_IDLE, APPLY_DELAY)
        current = await _read_replayed_lsn(session)
        advances = advances + (current > replayed)
        replayed = current
        woke_twice = await _is_asleep_in(session, "startup", "RecoveryPause") and (sleep_count(startup) or 0) >= initial_sleeps + 2
        receiver, _ = await _pid_and_wait_event(session, "walreceiver")
        if receiver == 0 and (is_asleep or advances >= 2 or woke_twice):
            return
        if receiver and polls >= GRACE_POLLS:
            await in_thread(signal_server_process, receiver, instance.data_dir, signal.SIGTERM)
        if polls % STUCK_POLLS == STUCK_POLLS - 1 and advances == 0:
            await session.rows(TERMINATE_REPLAY_BLOCKERS)
            if await in_thread(restore_command_age_s, instance.data_dir) > FAILOVER_RESTORE_TIMEOUT_S:
                raise ArchiveHangs("restore_command is hanging")
        await asyncio.sleep(POLL_S)


async def wait_for_replay_end(instance: PostgresInstance, session: PostgresSession, on_progress: Callable[[], None]) -> None:
    """Wait until all local WAL has been replayed, and call `on_progress` as replay advances.

    A running receiver also proves that, because it is started only afterwards. With a busy upstream, the startup process is never idle
    again.
    """
    progress = ReplayProgress(session, on_progress)
    end = ReplayEnd(instance, session)
    async for _ in Polling(None, POLL_S):
        if await end.is_reached() or (await _pid_and_wait_event(session, "walreceiver"))[0]:
            return
        await progress.observe(await _read_replayed_lsn(session))


async def has_replayed_all(instance: PostgresInstance, session: PostgresSession, polls: int) -> bool:
    """Return whether all local WAL has been replayed and none is being received. This does not wait for replay itself.

    Between two sleeps, the startup process also tries the archive. `polls` limits the wait for that.
    """
    end = ReplayEnd(instance, session)
    replayed = await _read_replayed_lsn(session)
    for poll in range(max(polls, GRACE_POLLS)):
        if await end.is_reached():
            return True
        if await session.rows("SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'"):
            return False
        if poll >= GRACE_POLLS and not end.was_idle:
            is_blocked = (await _pid_and_wait_event(session, "startup"))[1] not in ("", RESTORING, STARTUP_IDLE)
            if is_blocked or await _read_replayed_lsn(session) > replayed:
                return False
        await asyncio.sleep(POLL_S)
    return False


async def is_startup_idle(session: PostgresSession) -> bool:
    """Return whether the startup process found no more WAL in pg_wal, in the archive or on an upstream."""
    return await _is_asleep_in(session, "startup", STARTUP_IDLE)


async def is_replay_delayed(session: PostgresSession) -> bool:
    """Return whether replay is waiting for recovery_min_apply_delay. That is deliberate, and does not count as a stall."""
    return await _is_asleep_in(session, "startup", APPLY_DELAY)


class ReplayEnd:
    """Proves that all local WAL has been replayed.

    Seeing the startup process idle once is not enough: when its receiver exits, it sleeps before it reads what the receiver last wrote. It
    is therefore woken, and must become idle again without having found anything. With a slow archive it is never idle, because its retry
    interval has passed by the time restore_command fails. Then pg_wal is read instead.
    """

    def __init__(self, instance: PostgresInstance, session: PostgresSession) -> None:
        self._instance = instance
        self._session = session
        self._woken_at: RecoveryStatus | None = None
        self._polls = 0

    @property
    def was_idle(self) -> bool:
        """Whether the startup process has been seen idle at least once."""
        return self._woken_at is not None

    async def is_reached(self) -> bool:
        """Return whether the end of the local WAL has been reached. Call this once per poll."""
        if not await is_startup_idle(self._session):
            self._polls += 1
            return self._polls % STUCK_POLLS == 0 and await self._is_only_polling_archive()
        status = await read_recovery_status(self._session)
        if status == self._woken_at:
            return True
        self._woken_at = status
        await in_thread(
            signal_server_process, (await _pid_and_wait_event(self._session, "startup"))[0], self._instance.data_dir, signal.SIGHUP
        )
        return False

    async def _is_only_polling_archive(self) -> bool:
        if await in_thread(restore_command_age_s, self._instance.data_dir) < SLOW_ARCHIVE_S:
            return False
        with contextlib.suppress(ActionError):
            return await local_wal.ends_at(self._instance, await _read_replayed_lsn(self._session))
        return False


class ReplayProgress:
    """Monitors a replay that an action waits for: it reports progress and terminates the sessions that block replay."""

    def __init__(self, session: PostgresSession, on_progress: Callable[[], None]) -> None:
        self._session = session
        self._on_progress = on_progress
        self._replayed_lsn = -1
        self._stuck_polls = 0

    async def observe(self, replayed_lsn: int) -> None:
        """Report progress, or terminate the sessions that block a stalled replay. Call this once per poll."""
        before = self._replayed_lsn
        if replayed_lsn > before:
            self._replayed_lsn = replayed_lsn
            self._stuck_polls = 0
            if before >= 0:  # the first poll only sets the baseline
                self._on_progress()
            return
        self._stuck_polls += 1
        if self._stuck_polls % STUCK_POLLS == 0:
            await self._session.rows(TERMINATE_REPLAY_BLOCKERS)
            if await is_replay_delayed(self._session):
                self._on_progress()


async def _pid_and_wait_event(session: PostgresSession, backend_type: str) -> tuple[int, str]:
    """Return the pid and wait event of a background process, or (0, "") if it is not running."""
    rows = await session.rows("SELECT pid, wait_event FROM pg_stat_activity WHERE backend_type = %s", (backend_type,))
    return (int(rows[0][0]), str(rows[0][1] or "")) if rows else (0, "")


async def _is_asleep_in(session: PostgresSession, backend_type: str, *events: str) -> bool:
    pid, _ = await _pid_and_wait_event(session, backend_type)
    before = sleep_count(pid)
    current_pid, event = await _pid_and_wait_event(session, backend_type)
    return before is not None and current_pid == pid and event in events and sleep_count(pid) == before


async def _read_replayed_lsn(session: PostgresSession) -> int:
    rows = await session.rows("SELECT pg_last_wal_replay_lsn()")
    return 0 if not rows or rows[0][0] is None else parse_lsn(str(rows[0][0]))


@dataclass(frozen=True, slots=True)
class RecoveryStatus:
    """The recovery status of a running server."""

    in_recovery: bool
    received_lsn: int
    replayed_lsn: int
    """Both LSNs are 0 on a primary."""

    @property
    def position_lsn(self) -> int:
        return max(self.received_lsn, self.replayed_lsn)


async def read_recovery_status(session: PostgresSession) -> RecoveryStatus:
    """Return whether the server is in recovery, with its received and replayed positions. Raises ActionError."""
    with as_action_error("cannot read the recovery status of Postgres"):
        rows = await session.rows(
            "SELECT r.recovering, CASE WHEN r.recovering THEN pg_last_wal_receive_lsn() END,"
            " CASE WHEN r.recovering THEN pg_last_wal_replay_lsn() END"
            " FROM (SELECT pg_is_in_recovery() AS recovering OFFSET 0) AS r"
        )
    recovering, received, replayed = rows[0]
    return RecoveryStatus(bool(recovering), *(0 if lsn is None else parse_lsn(str(lsn)) for lsn in (received, replayed)))
