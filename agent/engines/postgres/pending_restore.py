"""Recognises a point-in-time restore that an operator has prepared or started in a member's data directory.

Postgres leaves recovery_target settings behind after a restore, and sometimes recovery.signal too. Such leftovers must not keep a member
down, so a restore counts as pending only if quorate has not run this data yet.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from actions.base import ActionError
from actions.postgres.files import AUTO_CONF, RECOVERY_SIGNAL, is_sealed
from actions.postgres.instance import PostgresInstance, stream_name
from actions.postgres.process import was_started_with
from actions.postgres.settings import configured_target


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
            return was_started_with(postmaster, "PGAPPNAME", stream_name(self._instance.node)) is False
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
