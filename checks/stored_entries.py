"""Keeps what a check remembers between its runs in its state file, without letting the disk fail a run."""

from __future__ import annotations

from pydantic import TypeAdapter

from agent.toolkit.files import StorageError
from agent.toolkit.threads import JobTimeout, Worker
from checks.network import Progress
from checks.state_file import StateFile

DISK_TIMEOUT_S = 0.5
_DISK = Worker("files of checks")


class StoredEntries[T]:
    """Entries by name. The file has them under `target`, so that a check with another target starts empty. Errors go to the run's log."""

    def __init__(self, file: StateFile | None, target: str, file_format: TypeAdapter[dict[str, dict[str, T]]], description: str) -> None:
        self._file = file
        self._target = target
        self._format = file_format
        self._description = description
        self._stored: dict[str, T] | None = None
        """The content of the file, or None until it has been read."""

    async def load_once(self, progress: Progress) -> dict[str, T]:
        """Return the stored entries the first time that they can be read, and otherwise none."""
        file = self._file
        if file is None or self._stored is not None:
            return {}
        try:
            content = await _DISK.run(lambda _: file.read(), _disk_timeout_s(progress))
            self._stored = self._format.validate_json(content).get(self._target, {})
        except FileNotFoundError, ValueError:
            self._stored = {}
        except (OSError, JobTimeout) as error:
            progress.log.add(f"cannot read the {self._description} from {file.path}: {error}")
        return self._stored or {}

    async def save(self, entries: dict[str, T], progress: Progress) -> None:
        """Store the entries if they have changed. A file that could not be read is not replaced."""
        file = self._file
        if file is None or self._stored in (None, entries):
            return
        content = self._format.dump_json({self._target: entries})
        try:
            await _DISK.run(lambda _: file.write(content), _disk_timeout_s(progress))
        except (StorageError, JobTimeout) as error:
            progress.log.add(f"cannot save the {self._description}: {error}")
        else:
            self._stored = entries


def _disk_timeout_s(progress: Progress) -> float:
    """Return the deadline for a file operation. It is short, because a slow disk must not make the probe time out."""
    return min(DISK_TIMEOUT_S, progress.remaining_s / 3)
