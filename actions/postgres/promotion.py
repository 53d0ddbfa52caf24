"""Promote a standby, and set the synchronous standbys of a primary.

Promote is the only code in quorate that makes PostgreSQL accept writes. It uses one open connection to the exact server process that was
armed (pid and start time), checks the permission immediately before and after, and seals while the promotion is still in progress: Postgres
removes standby.signal as it ends recovery, just before its first write, and the file is restored within about a millisecond.
"""

from __future__ import annotations

import asyncio
import threading
from dataclasses import dataclass, replace

from actions.base import ActionError, ActionTimeout, Guard
from actions.instance_process import POLL_S, Process, parent_of, poll_until
from actions.postgres import files
from actions.postgres.action import PostgresAction
from actions.postgres.instance import PostgresInstance, parse_lsn, sync_setting
from actions.postgres.process import current_postmaster
from actions.postgres.recovery import write_primary_marker
from actions.postgres.session import Connection, PostgresSession, fetch, with_deadline
from actions.postgres.settings import (
    ReplayProgress,
    change_settings,
    read_recovery_status,
    reject_recovery_target,
    wait_for_checkpointer_reload,
)

UNUSED_NAME = "quorate nobody"
"""A name that no member can have, because it contains a space. A list that includes it is never satisfied."""
UNDO_BUDGET_S = 1.0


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
    the missing steps are completed. `highest_timeline` is the highest number that the group knows of.
    """

    def __init__(
        self,
        instance: PostgresInstance,
        session: PostgresSession,
        sync_names: tuple[str, ...] = (),
        highest_timeline: int = 0,
    ) -> None:
        super().__init__(instance, session)
        self.timeout_s = instance.promote_timeout_s
        self.sync_names = sync_names
        self._highest_timeline = highest_timeline
        self._armed_postmaster: Process | None = None
        self._is_requested = False

    async def apply(self, guard: Guard) -> PromotionResult:
        """Promote the server, and kill it if the promotion was requested but timed out or could not be sealed.

        Nothing else would correct a server that is left writable in that way.
        """
        try:
            return await super().apply(guard)
        except ActionError as error:
            if self._is_requested and (isinstance(error, ActionTimeout) or not files.is_sealed(self.instance.data_dir)):
                await self._fence()
            raise

    async def _apply(self, guard: Guard) -> PromotionResult:
        await self._connect_to_armed_server()
        await guard.step("set_sync_names")
        await change_settings(self.instance, self.session, {"synchronous_standby_names": sync_setting(self.sync_names)})
        if self.sync_names:
            await wait_for_checkpointer_reload(self.instance, self.session)
        was_standby = (await read_recovery_status(self.session)).in_recovery
        if was_standby:
            await reject_recovery_target(self.instance, self.session)
            await guard.step("place_history")
            await asyncio.to_thread(files.create_placeholders, self.instance.data_dir, self._highest_timeline)
            await guard.step("promote")
            await self._promote(guard)
        await guard.step("seal")
        await asyncio.to_thread(files.seal, self.instance.data_dir)
        await self._check_permission_or_kill(guard)
        await asyncio.to_thread(write_primary_marker, self.instance)
        return replace(await read_promoted(self.instance, self.session), waited_from_start=was_standby)

    async def _promote(self, guard: Guard) -> None:
        """Request the promotion and wait for it. If the permission expires after the request, the server is killed immediately."""
        connection = await self._connect_to_armed_server()
        guard.permit()
        self._is_requested = True
        stop = threading.Event()
        sealing = asyncio.ensure_future(asyncio.to_thread(files.reseal_when_removed, self.instance.data_dir, stop))
        try:
            await with_deadline(
                connection, fetch(connection, "SELECT pg_wal_replay_resume(), pg_promote(false)"), self.instance.query_timeout_s
            )
            # Replaying a backlog takes time, so progress extends the deadline. If killed, it would restart from its last checkpoint.
            replay = ReplayProgress(self.session, self.extend_deadline)
            while (await read_recovery_status(self.session)).in_recovery:
                await self._check_permission_or_kill(guard)
                await replay.poll()
                await asyncio.sleep(POLL_S)
            await self._check_permission_or_kill(guard)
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
        running = current_postmaster(self.instance.data_dir)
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
        return "replay of the received WAL did not finish"


async def read_promoted(instance: PostgresInstance, session: PostgresSession) -> PromotionResult:
    """Return a primary's timeline and its switch point, from the history file that Postgres wrote."""
    rows = await session.rows("SELECT ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int")
    timeline = int(rows[0][0])
    history = await asyncio.to_thread(files.read_history, instance.data_dir, timeline)
    parent, switch_lsn = history[-1] if history else (0, 0)
    return PromotionResult(timeline, parent, switch_lsn)


# ------------------------------------------------------------------ synchronous standbys


class SetSyncNames(PostgresAction[int]):
    """Make commits wait for all of `names`, or for no standby if it is empty. Returns once that is in effect, not merely configured.

    The result is an LSN. Everything acknowledged without the new names is below it, so a standby that has flushed it lacks none of that.

    The proof has two parts. The checkpointer, which tells commits whether to wait at all, has loaded the names. So has every WAL sender,
    which could otherwise release commits by the old list. A sender shows its standby's position in the list, so for a few milliseconds an
    unused name is put first, which shifts every position by one. No commit is released in that state, and the LSN is read then. Nothing
    slow is waited for while commits are held, and whatever happens, the plain list is restored.
    """

    def __init__(self, instance: PostgresInstance, session: PostgresSession, names: tuple[str, ...]) -> None:
        super().__init__(instance, session)
        self.timeout_s = max(5.0, instance.query_timeout_s)
        self.sync_names = names

    async def _apply(self, guard: Guard) -> int:
        if (await read_recovery_status(self.session)).in_recovery:
            raise ActionError("cannot set synchronous standbys on a standby")
        await guard.step("set_sync_names")
        await self._set_names(self.sync_names)
        if self.sync_names:
            await wait_for_checkpointer_reload(self.instance, self.session)
            effective_lsn = await self._shift_priorities()
        else:
            effective_lsn = await self._current_lsn()
        await poll_until(lambda: self._have_senders_loaded(self.sync_names))
        await self._trigger_standby_replies()
        return effective_lsn

    async def _shift_priorities(self) -> int:
        """Block all commits until every WAL sender has reloaded synchronous_standby_names, and return the LSN at that moment.

        Commits are blocked by temporarily putting an unused name first in the setting, which also changes each standby's priority.
        """
        blocking_names = (UNUSED_NAME, *self.sync_names)
        try:
            await self._set_names(blocking_names)
            await poll_until(lambda: self._have_senders_loaded(blocking_names))
            return await self._current_lsn()
        finally:
            await self._set_names(self.sync_names)

    async def _trigger_standby_replies(self) -> None:
        """Write some WAL to make the standbys reply. Waiting commits are released only on a reply, which can take 10 s when idle."""
        await self.session.rows("SELECT pg_logical_emit_message(true, 'quorate', '')")

    async def _set_names(self, names: tuple[str, ...]) -> None:
        await change_settings(self.instance, self.session, {"synchronous_standby_names": sync_setting(names)})

    async def _have_senders_loaded(self, names: tuple[str, ...]) -> bool:
        """Return whether every WAL sender has loaded `names` as the value of synchronous_standby_names.

        A sender that has loaded it sets its standby's sync_priority to the standby's position in `names`, or to 0 if it is not listed.
        """
        rows = await self.session.rows("SELECT lower(application_name), sync_priority FROM pg_stat_replication")
        priorities = {name.lower(): position for position, name in enumerate(names, start=1)}
        return all(priorities.get(str(name), 0) == int(priority) for name, priority in rows)

    async def _current_lsn(self) -> int:
        rows = await self.session.rows("SELECT pg_current_wal_lsn()")
        return parse_lsn(str(rows[0][0]))
