"""The steps that shorten a change of the primary: its stop without a wait for the exit, and the transfer of its last WAL."""

from __future__ import annotations

import re
import signal
from pathlib import Path

from actions.base import Guard
from actions.instance_process import POLL_S, Process, identify_process, is_exiting, signal_process
from actions.postgres.action import PostgresAction
from actions.postgres.files import is_sealed, write_passfile
from actions.postgres.instance import PostgresInstance, Upstream
from actions.postgres.lifecycle import EXIT_GRACE_S, KILL_BUDGET_S, Stop, standby_settings
from actions.postgres.offline import OfflineFacts, is_shut_down
from actions.postgres.process import process_title, processes_of
from actions.postgres.session import PostgresSession, as_action_error
from actions.postgres.settings import change_settings, read_recovery_status
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread
from agent.watchdog.evidence import is_in_production
from agent.watchdog.process import is_alive

STREAM_END_WAIT_S = 1.0
FETCH_TIMEOUT_S = 1.0
LOGGER_TITLE = re.compile(r"^postgres: (\S+: )?logger\s*$")


class StopForHandover(Stop):
    """Stop the server like Stop, but leave a sealed primary to exit by itself once only its postmaster and logger remain.

    By then pg_control has gone from "in production" to "shut down", which happens only
    in a shutdown, and a postmaster never returns from one. It therefore starts no process that could write, and any new server is sealed.
    """

    exiting: frozenset[Process] = frozenset()
    """The processes that were left. Call `finish_exit` before the next start."""
    _was_sealed_primary = False

    async def _apply(self, guard: Guard) -> OfflineFacts:
        data_dir = self.instance.data_dir
        self._was_sealed_primary = await in_thread(lambda: is_in_production(str(data_dir)) and is_sealed(data_dir))
        return await super()._apply(guard)

    async def _wait_for_exit(self, postmaster: Process, unrelated_pids: frozenset[int]) -> None:
        if not self._was_sealed_primary:
            await super()._wait_for_exit(postmaster, unrelated_pids)
            return
        async for _ in Polling(None, POLL_S):
            if (exiting := await in_thread(_only_exiting, postmaster, self.instance.data_dir, unrelated_pids)) is not None:
                self.exiting = exiting
                return

    async def _is_stopped(self) -> bool:
        return bool(self.exiting) or await super()._is_stopped()


def _only_exiting(postmaster: Process, data_dir: Path, unrelated_pids: frozenset[int]) -> frozenset[Process] | None:
    """Return the remaining processes if they are the postmaster and logger of a completed shutdown.

    Otherwise return None while any process of the server is left, and then an empty set.
    """
    is_complete = is_shut_down(data_dir)
    remaining = frozenset(filter(None, map(identify_process, processes_of(data_dir))))
    is_harmless = is_complete and all(process == postmaster or LOGGER_TITLE.search(process_title(process.pid)) for process in remaining)
    if is_harmless:
        return remaining
    return frozenset() if all(process.pid in unrelated_pids for process in remaining) else None


async def finish_exit(processes: frozenset[Process]) -> None:
    """Wait for the processes that StopForHandover has left, and kill them after EXIT_GRACE_S."""
    if not await Polling(EXIT_GRACE_S, POLL_S).until(lambda: not any(map(is_alive, processes))):
        for process in processes:
            signal_process(process, signal.SIGKILL)
        await Polling(KILL_BUDGET_S, POLL_S).until(lambda: not any(map(is_alive, processes)))


async def wait_for_stream_end(session: PostgresSession) -> bool:
    """Return whether this standby's WAL receiver has exited within STREAM_END_WAIT_S. Raises ActionError."""
    with as_action_error("cannot read the state of the WAL receiver"):
        rows = await session.rows("SELECT pid FROM pg_stat_wal_receiver WHERE status = 'streaming'")
    receiver = identify_process(int(rows[0][0])) if rows else None
    return receiver is None or await Polling(STREAM_END_WAIT_S, POLL_S).until(lambda: is_exiting(receiver.pid))


class FetchWal(PostgresAction[bool]):
    """Replicate from a standby on the same timeline until `lsn` has been received, and return whether that took at most FETCH_TIMEOUT_S.

    Clients are waiting, so it uses no slot and no second connection. The caller must know that both have the same history.
    """

    def __init__(self, instance: PostgresInstance, session: PostgresSession, source: Upstream, lsn: int) -> None:
        super().__init__(instance, session)
        self.timeout_s = instance.query_timeout_s + FETCH_TIMEOUT_S
        self._source = source
        self._lsn = lsn

    async def _apply(self, guard: Guard) -> bool:
        if await self._has_received():  # the source has reported part of a record, which this standby has too
            return True
        await guard.step("fetch")
        await in_thread(write_passfile, self.instance)
        await change_settings(self.instance, self.session, standby_settings(self.instance, self._source))
        return await Polling(FETCH_TIMEOUT_S, POLL_S).until(self._has_received)

    async def _has_received(self) -> bool:
        return (await read_recovery_status(self.session)).position_lsn >= self._lsn
