"""Keeps the check history in the state directory. It is only for display, so a full or hung disk causes a warning and nothing else."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from pathlib import Path

import structlog

from agent.monitoring.check_history import CheckHistory, decode
from agent.toolkit.clock import Clock
from agent.toolkit.files import StorageError, open_regular, replace_file
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.threads import JobTimeout, Worker

log = structlog.get_logger()

FILE_NAME = "check-history"
SAVE_EVERY_S = 60.0
DISK_TIMEOUT_S = 1.0
MAX_FILE_BYTES = 32 << 20


class HistoryFile:
    """Loads `history` once, and saves it every minute and when the agent stops."""

    def __init__(self, directory: Path, clock: Clock) -> None:
        self.history = CheckHistory()
        self._path = directory / FILE_NAME
        self._thread = Worker("check history")
        self._warning = RepeatedWarning("checks.history_not_saved", "", clock)
        self._save_task: asyncio.Task[None] | None = None

    async def track(self, names: Iterable[str]) -> None:
        """Keep a history for these checks from now on. The file is loaded on the first call that names any."""
        names = tuple(names)
        if self._save_task is not None:
            self.history.track(names, {})
        elif names:
            self.history.track(names, await self._load())
            self._save_task = start_loop(self._save_regularly, "save check history")

    async def close(self) -> None:
        if self._save_task is not None:
            self._save_task.cancel()
            await self._save()
        self._thread.stop()

    async def _load(self) -> Mapping[bytes, bytes]:
        try:
            stored = await self._thread.run(lambda _: self._read(), 5 * DISK_TIMEOUT_S)
            reason = "the file is damaged, or a newer version wrote it"
        except FileNotFoundError:
            return {}
        except (OSError, JobTimeout) as error:
            stored = None
            reason = _reason(error)
        if stored is None:
            log.warning("checks.history_lost", path=str(self._path), reason=reason)
        return stored or {}

    def _read(self) -> Mapping[bytes, bytes] | None:
        with open_regular(self._path) as file:
            return decode(file.read(MAX_FILE_BYTES))

    async def _save_regularly(self) -> None:
        while True:
            await asyncio.sleep(SAVE_EVERY_S)
            await self._save()

    async def _save(self) -> None:
        content = self.history.encode()
        try:
            await self._thread.run(lambda _: replace_file(self._path, content, durable=False), DISK_TIMEOUT_S)
            self._warning.clear()
        except (StorageError, JobTimeout) as error:
            self._warning.warn(_reason(error))


def _reason(error: Exception) -> str:
    return "the disk did not respond in time" if isinstance(error, JobTimeout) else str(error)
