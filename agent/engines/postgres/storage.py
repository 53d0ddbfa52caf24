"""Measures the space that a base backup of this member needs and the space that is free, as actions/postgres/rejoin.py does."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from pathlib import Path

import psycopg

from actions.base import ActionError
from actions.postgres import rejoin
from actions.postgres.instance import PostgresInstance
from actions.postgres.session import PostgresSession
from agent.decision.view import Storage
from agent.toolkit.background_poller import BackgroundPoller
from agent.toolkit.clock import Clock

MEBIBYTE = 1 << 20


class StorageMeter:
    """The size of the data is measured in the background. The free space costs one statvfs() and is always current."""

    def __init__(self, instance: PostgresInstance, clock: Clock) -> None:
        self._instance = instance
        self._poller = BackgroundPoller((self._measure,), clock)
        self._measured: tuple[int, Path] | None = None

    def storage(self) -> Storage | None:
        """Return the data size and the free space, or None until the first measurement.

        Both values are rounded to the safe side, so that they seldom change.
        """
        self._poller.latest_problem()
        if self._measured is not None:
            data_bytes, directory = self._measured
            with contextlib.suppress(OSError):
                free_bytes = shutil.disk_usage(directory).free
                return Storage(data_bytes + -data_bytes % MEBIBYTE, free_bytes - free_bytes % MEBIBYTE, rejoin.SPARE_BYTES)
        return None

    async def _measure(self) -> str:
        with contextlib.suppress(OSError):
            directory = await asyncio.to_thread(rejoin.backup_volume, self._instance.data_dir)
            self._measured = await self._data_bytes(), directory
        return ""

    async def _data_bytes(self) -> int:
        session = PostgresSession(self._instance)
        try:
            return int((await session.rows(rejoin.SIZE_QUERY))[0][0])
        except (ActionError, psycopg.Error):
            return await asyncio.to_thread(rejoin.tables_bytes, self._instance.data_dir)
        finally:
            await session.disconnect()

    async def close(self) -> None:
        await self._poller.close()
