"""Promote a standby.

Promote is the only code in quorate that makes PostgreSQL accept writes. It uses one open connection to the exact server process that was
armed (pid and start time), checks the permission immediately before and after, and seals while the promotion is still in progress: Postgres
removes standby.signal as it ends recovery, just before its first write, and the file is restored within about a millisecond.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from dataclasses import dataclass, replace

from actions.base import ActionError, ActionTimeout, Guard
from actions.instance_process import POLL_S, Process, parent_of
from actions.postgres import files
from actions.postgres.action import PostgresAction
from actions.postgres.instance import PostgresInstance
from actions.postgres.process import current_postmaster
from actions.postgres.recovery import write_primary_marker
from actions.postgres.session import Connection, PostgresSession, fetch, with_deadline
from actions.postgres.settings import (
    ReplayProgress,
    read_recovery_status,
    reject_recovery_target,
)
from actions.postgres.sync_names import BUSY_CHECKPOINTER, CommitWaits
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread

UNDO_BUDGET_S = 1.0
OPTIONAL_WAIT_S = 0.2
"""A checkpointer that is idle or in a spread checkpoint reloads the settings sooner than this."""


@dataclass(frozen=True, slots=True)
class PromotionResult:
    """The timeline that this instance writes, with its parent and switch point. A first timeline has neither (0, 0)."""

    timeline: int
    parent_timeline: int
    switch_lsn: int
    waited_from_start: bool = False
    """Whether even its first commit waited for the requested standbys. That is unknown for a server that was already primary."""


class Promote(PostgresAction[PromotionResult]):
    """Promote the server and seal it, with the right synchronous standbys from its first commit, on an unused timeline number.

    The steps are idempotent and run in this order: set_sync_names, place_history, promote, seal. On a server that is already primary, only
    the missing steps are completed. `highest_timeline` is the highest number that the group knows of. With `may_start_alone`, the
    promotion does not wait for a checkpoint that keeps the synchronous standbys from taking effect.
    """

    def __init__(
        self,
        instance: PostgresInstance,
        session: PostgresSession,
        sync_names: tuple[str, ...] = (),
        highest_timeline: int = 0,
        *,
        commit_waits: CommitWaits | None = None,
        may_start_alone: bool = False,
    ) -> None:
        super().__init__(instance, session)
        self.timeout_s = instance.promote_timeout_s
        self.sync_names = sync_names
        self._highest_timeline = highest_timeline
        self._armed_postmaster: Process | None = None
        self._commit_waits = commit_waits or CommitWaits(instance)
        self._may_start_alone = may_start_alone
        self._is_requested = False
        self._timeout_reason = ""

    async def apply(self, guard: Guard) -> PromotionResult:
        """Promote the server, and kill it if the promotion was requested but timed out or could not be sealed.

        Nothing else would correct a server that is left writable in that way.
        """
        try:
            return await super().apply(guard)
        except ActionError as error:
            if self._is_requested and (isinstance(error, ActionTimeout) or not await self._is_sealed()):
                await self._fence()
            raise

    async def _is_sealed(self) -> bool:
        with contextlib.suppress(OSError):  # which includes the timeout
            return await asyncio.wait_for(in_thread(files.is_sealed, self.instance.data_dir), UNDO_BUDGET_S)
        return False

    async def _apply(self, guard: Guard) -> PromotionResult:
        await self._connect_to_armed_server()
        await guard.step("set_sync_names")
        do_commits_wait = await self._set_sync_names()
        self._timeout_reason = ""
        was_standby = (await read_recovery_status(self.session)).in_recovery
        if was_standby:
            await reject_recovery_target(self.instance, self.session)
            await guard.step("place_history")
            await in_thread(files.create_placeholders, self.instance.data_dir, self._highest_timeline)
            await guard.step("promote")
            await self._promote(guard)
        await guard.step("seal")
        await in_thread(files.seal, self.instance.data_dir)
        await self._check_permission_or_kill(guard)
        await in_thread(write_primary_marker, self.instance)
        return replace(await read_promoted(self.instance, self.session), waited_from_start=was_standby and do_commits_wait)

    async def _set_sync_names(self) -> bool:
        """Set the synchronous standbys, and return whether the first commit will wait for them."""
        await self._commit_waits.set_names(self.session, self.sync_names)
        self._timeout_reason = BUSY_CHECKPOINTER
        try:
            async with asyncio.timeout(OPTIONAL_WAIT_S if self._may_start_alone else None):
                await self._commit_waits.wait_until_enabled(self.session)
        except TimeoutError:
            return False
        return True

    async def _promote(self, guard: Guard) -> None:
        """Request the promotion and wait for it. If the permission expires after the request, the server is killed immediately."""
        connection = await self._connect_to_armed_server()
        guard.permit()
        self._is_requested = True
        self._timeout_reason = "replay of the received WAL did not finish"
        stop = threading.Event()
        sealing = in_thread(files.reseal_when_removed, self.instance.data_dir, stop)
        try:
            await with_deadline(
                connection, fetch(connection, "SELECT pg_wal_replay_resume(), pg_promote(false)"), self.instance.query_timeout_s
            )
            # Replaying a backlog takes time, so progress extends the deadline. If killed, it would restart from its last checkpoint.
            replay = ReplayProgress(self.session, self.extend_deadline)
            async for _ in Polling(None, POLL_S):
                status = await read_recovery_status(self.session)
                await self._check_permission_or_kill(guard)
                if not status.in_recovery:
                    break
                await replay.observe(status.replayed_lsn)
        finally:
            stop.set()
            await sealing

    async def _check_permission_or_kill(self, guard: Guard) -> None:
        try:
            guard.permit()
        except BaseException:
            await self._fence()
            raise

    async def _connect_to_armed_server(self) -> Connection:
        """Return the open connection, after verifying that it leads to the running postmaster for which the watchdog was armed."""
        running = await in_thread(current_postmaster, self.instance.data_dir)
        if running is None:
            raise ActionError("cannot promote Postgres: it is not running")
        expected = self._armed_postmaster = self._armed_postmaster or running
        connection = await self.session.live_connection(self.instance.query_timeout_s)
        if running != expected or parent_of(connection.info.backend_pid) != expected.pid:
            raise ActionError("cannot promote Postgres: it has restarted since the watchdog was armed for it")
        return connection

    async def _fence(self) -> None:
        """Kill the server, which undoes the promotion."""
        await self._kill(UNDO_BUDGET_S)
        await self.session.disconnect()

    def timeout_reason(self) -> str:
        return self._timeout_reason


async def read_promoted(instance: PostgresInstance, session: PostgresSession) -> PromotionResult:
    """Return a primary's timeline and its switch point, from the history file that Postgres wrote."""
    rows = await session.rows("SELECT ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int")
    timeline = int(rows[0][0])
    history = await in_thread(files.read_history, instance.data_dir, timeline)
    parent, switch_lsn = history[-1] if history else (0, 0)
    return PromotionResult(timeline, parent, switch_lsn)
