"""Start a server with all the data in its own files and no other: no upstream, no WAL archive, and no later timeline.

This keeps the rows of a diverged member readable, and a restored data directory at its recovery target. The isolation is on the server's
command line, so the server can follow or be promoted as usual, and its next ordinary start uses the archive again.
"""

from __future__ import annotations

import math
from collections.abc import Mapping

from actions.base import ActionError, Guard
from actions.instance_process import Process
from actions.postgres import files
from actions.postgres.instance import PostgresInstance
from actions.postgres.lifecycle import ISOLATED, GroupHistory, Start, Stop, is_isolated
from actions.postgres.offline import ControlState, read_offline
from actions.postgres.process import current_postmaster
from actions.postgres.recovery import is_locked, needs_more_wal
from actions.postgres.session import PostgresSession
from actions.postgres.settings import NO_TARGET, configured_target, read_recovery_status, wait_for_replay_end
from agent.toolkit.threads import in_thread

IN_RECOVERY = (ControlState.IN_ARCHIVE_RECOVERY, ControlState.SHUT_DOWN_IN_RECOVERY)


class StartIsolated(Start):
    """Start the server read-only and isolated, and replay all its WAL. A standby that is running in another way is restarted.

    A server that accepts no connections without more WAL finishes its recovery in single-user mode where that is safe (see recovery.py), or
    always with `finish_recovery`. That option also refuses an unfinished restore, and keeps the existing WAL out of the archive, which may
    have other files of the same names. archive_gaps.py sends what the archive lacks after the promotion.
    """

    _options: Mapping[str, str] = frozendict({**NO_TARGET, ISOLATED: "on"})

    def __init__(
        self,
        instance: PostgresInstance,
        session: PostgresSession,
        safe_beyond: Mapping[int, int] = frozendict(),
        *,
        finish_recovery: bool = False,
        stuck_s: float = math.inf,
    ) -> None:
        super().__init__(instance, session, has_archive=False, group=GroupHistory(safe_beyond=safe_beyond), stuck_s=stuck_s)
        self._finish_recovery = finish_recovery
        self._to_archive: frozenset[str] = frozenset()

    async def _apply(self, guard: Guard) -> Process:
        instance = self.instance
        data_dir = self.instance.data_dir
        if self._finish_recovery:
            await self._refuse_unfinished_restore()
        if await self._must_stop():
            await Stop(instance, self.session).apply(guard)
            self.extend_deadline()
        if self._finish_recovery and await in_thread(current_postmaster, data_dir) is None:
            await in_thread(self._require_startable)
            await in_thread(self._withdraw_from_archiver)
        postmaster = await super()._apply(guard)
        if (await self.session.rows("SHOW recovery_min_apply_delay"))[0][0] == "0":  # a delayed standby keeps its earlier state
            await wait_for_replay_end(instance, self.session, self.extend_deadline)
        return postmaster

    async def _must_stop(self) -> bool:
        """Return whether a running server must be stopped, because it is not isolated or will never accept connections.

        The result is False for a running primary, which the `Start` action rejects later.
        """
        data_dir = self.instance.data_dir
        if await in_thread(current_postmaster, data_dir) is None or await in_thread(is_locked, data_dir):
            return False
        try:
            if not (await read_recovery_status(self.session)).in_recovery:
                return False
        except ActionError:
            if self._finish_recovery and await needs_more_wal(self.instance):
                return True
        return not await in_thread(is_isolated, data_dir)

    def _withdraw_from_archiver(self) -> None:
        """Mark the files in pg_wal as archived, so that the archiver does not send them.

        If quorate last started this server, the files that were already waiting for the archiver keep waiting.
        """
        data_dir = self.instance.data_dir
        self._to_archive = files.waiting_for_archive(data_dir) if _was_run_by_quorate(self.instance) else frozenset()
        files.mark_archived(data_dir, self._to_archive)

    async def _needs_single_user_recovery(self) -> bool:
        if not self._finish_recovery or not await needs_more_wal(self.instance):
            return await super()._needs_single_user_recovery()
        # Single-user mode replays only the control file's timeline. A start as a standby advances that, and the next attempt finishes.
        return (await read_offline(self.instance)).timeline >= await in_thread(files.newest_timeline, self.instance.data_dir)

    async def _recover_single_user(self) -> None:
        await super()._recover_single_user()
        if self._finish_recovery:  # it has completed a segment that the last primary may have archived with other content
            await in_thread(files.mark_archived, self.instance.data_dir, self._to_archive)

    async def _refuse_unfinished_restore(self) -> None:
        if evidence := await self._unfinished_restore_evidence():
            raise ActionError(
                f"cannot start Postgres: the restore in {self.instance.data_dir} is not finished ({evidence}). Let it recover to its target"
                f" elsewhere, promote it, shut it down cleanly, and put it here without {files.RECOVERY_SIGNAL}"
            )

    async def _unfinished_restore_evidence(self) -> str:
        """Return the evidence that the data has not reached the end of a restore, or an empty string if there is none."""
        data_dir = self.instance.data_dir
        for name in ("backup_label", files.RECOVERY_SIGNAL):
            if await in_thread((data_dir / name).exists):
                return f"{name} exists"
        facts = await read_offline(self.instance)
        if facts.is_in_backup:
            return "the base backup is not consistent yet"
        if facts.state not in IN_RECOVERY or await in_thread(_was_run_by_quorate, self.instance):
            return ""
        target = await configured_target(self.instance)
        return target and f"it is still in recovery, with {target}"


def _was_run_by_quorate(instance: PostgresInstance) -> bool:
    """Return whether the server was last started by quorate.

    If so, a recovery target in its configuration is only a leftover.
    """
    return files.start_options(instance.data_dir).issuperset(NO_TARGET)
