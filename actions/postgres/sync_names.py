"""Set the synchronous standbys, and prove that the setting is in effect.

In Postgres, only the checkpointer tells commits whether to wait at all, and it reloads no settings during an unpaced checkpoint. A change
from or to an empty list therefore takes effect only afterwards. A change from one standby to another does not depend on it.
"""

from __future__ import annotations

import asyncio

from actions.base import ActionError, Guard
from actions.instance_process import POLL_S
from actions.postgres import logical_slots
from actions.postgres.action import PostgresAction
from actions.postgres.files import read_explicit_settings
from actions.postgres.instance import PostgresInstance, parse_lsn, sync_setting
from actions.postgres.session import PostgresSession
from actions.postgres.settings import change_settings, read_recovery_status, wait_for_checkpointer_reload
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread

UNUSED_NAME = "quorate nobody"
"""A name that no member can have, because it contains a space. A list that includes it is never satisfied."""
BUSY_CHECKPOINTER = "Postgres applies the first synchronous standby only after its running checkpoint"
_STATE_QUERY = """
SELECT (SELECT (pid, backend_start)::text FROM pg_stat_activity WHERE backend_type = 'checkpointer'),
  current_setting('synchronous_standby_names')
"""


class CommitWaits:
    """Changes synchronous_standby_names, and remembers whether the checkpointer is known to have made commits wait."""

    def __init__(self, instance: PostgresInstance) -> None:
        self._instance = instance
        self._proven: tuple[object, ...] | None = None
        """The checkpointer that has loaded a list of standbys, and the current list. The list has not been empty in between."""
        self._change_count = 0
        self._lock = asyncio.Lock()

    async def set_names(self, session: PostgresSession, names: tuple[str, ...]) -> None:
        """Configure the standbys that commits wait for."""
        checkpointer, previous = (await session.rows(_STATE_QUERY))[0]
        was_proven = self._proven == (checkpointer, previous)
        if was_proven and previous == sync_setting(names) and not self._instance.keeps_logical_slots:
            return  # a prepared promotion needs no reload
        self._proven = None
        self._change_count += 1
        async with self._lock:
            for_consumers = await logical_slots.wanted_settings(self._instance, session, sync_setting(names))
            await change_settings(self._instance, session, {**for_consumers, "synchronous_standby_names": sync_setting(names)})
        self._proven = (checkpointer, sync_setting(names)) if was_proven and names else None

    async def repair_logical_slot_settings(self, session: PostgresSession) -> None:
        """Make the settings for logical slots match the current standbys, as is needed when the option has just been turned on."""
        if await self._missing_logical_slot_settings(session):  # without the lock, which a promotion may need
            async with self._lock:
                await change_settings(self._instance, session, await self._missing_logical_slot_settings(session))

    async def _missing_logical_slot_settings(self, session: PostgresSession) -> dict[str, str]:
        current = await in_thread(read_explicit_settings, self._instance.data_dir)
        wanted = await logical_slots.wanted_settings(self._instance, session, current.get("synchronous_standby_names", ""))
        return {name: value for name, value in wanted.items() if current.get(name) != value}

    async def wait_until_enabled(self, session: PostgresSession) -> None:
        """If standbys are configured, wait until the checkpointer makes commits wait for them. The caller enforces the deadline."""
        change_count = self._change_count
        checkpointer, setting = (await session.rows(_STATE_QUERY))[0]
        if not setting or self._proven == (checkpointer, setting):
            return
        await wait_for_checkpointer_reload(self._instance, session)
        if change_count == self._change_count:
            self._proven = (checkpointer, setting)


class SetSyncNames(PostgresAction[int]):
    """Make commits wait for all of `names`, or for no standby if it is empty. Returns once that is in effect, not merely configured.

    The result is an LSN. Everything acknowledged without the new names is below it, so a standby that has flushed it lacks none of that.

    The proof has two parts. The checkpointer, which tells commits whether to wait at all, has loaded the names. So has every WAL sender,
    which could otherwise release commits by the old list. A sender shows its standby's position in the list, so for a few milliseconds an
    unused name is put first, which shifts every position by one. No commit is released in that state, and the LSN is read then. Nothing
    slow is waited for while commits are held, and whatever happens, the plain list is restored.
    """

    def __init__(
        self, instance: PostgresInstance, session: PostgresSession, names: tuple[str, ...], commit_waits: CommitWaits | None = None
    ) -> None:
        super().__init__(instance, session)
        self.timeout_s = max(5.0, instance.query_timeout_s)
        self.sync_names = names
        self._commit_waits = commit_waits or CommitWaits(instance)
        self._timeout_reason = ""

    async def _apply(self, guard: Guard) -> int:
        if (await read_recovery_status(self.session)).in_recovery:
            raise ActionError("cannot set synchronous standbys on a standby")
        await guard.step("set_sync_names")
        await self._set_names(self.sync_names)
        if self.sync_names:
            self._timeout_reason = BUSY_CHECKPOINTER
            await self._commit_waits.wait_until_enabled(self.session)
            self._timeout_reason = ""
            effective_lsn = await self._shift_priorities()
        else:
            effective_lsn = await self._current_lsn()
        await Polling(None, POLL_S).until(lambda: self._have_senders_loaded(self.sync_names))
        await self._trigger_standby_replies()
        return effective_lsn

    async def _shift_priorities(self) -> int:
        """Block all commits until every WAL sender has reloaded synchronous_standby_names, and return the LSN at that moment.

        Commits are blocked by temporarily putting an unused name first in the setting, which also changes each standby's priority.
        """
        blocking_names = (UNUSED_NAME, *self.sync_names)
        try:
            await self._set_names(blocking_names)
            await Polling(None, POLL_S).until(lambda: self._have_senders_loaded(blocking_names))
            return await self._current_lsn()
        finally:
            await self._set_names(self.sync_names)

    async def _trigger_standby_replies(self) -> None:
        """Write some WAL to make the standbys reply. Waiting commits are released only on a reply, which can take 10 s when idle."""
        await self.session.rows("SELECT pg_logical_emit_message(true, 'quorate', '')")

    async def _set_names(self, names: tuple[str, ...]) -> None:
        await self._commit_waits.set_names(self.session, names)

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

    def timeout_reason(self) -> str:
        return self._timeout_reason
