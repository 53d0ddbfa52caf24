"""Keep the files of a Redis server before a full synchronisation replaces them. All functions block.

The files are linked, not copied, which takes no time. Redis never changes them afterwards: it writes new files, and renames or unlinks the
old ones.
"""

from __future__ import annotations

import os
import re
import shutil
from pathlib import Path

from actions.base import ActionError
from actions.redis import programs
from actions.redis.instance import RedisInstance
from actions.redis.persistence import read_persistence
from actions.relocation import delete
from agent.toolkit.files import sync_directory
from agent.toolkit.text import reason_of

PREFIX = "quorate.diverged-"
MAX_KEPT_SETS = 3


def keep_files(instance: RedisInstance) -> Path | None:
    """Link the current data files into a new directory and return it, or None if there are none. Idempotent. Raises ActionError."""
    try:
        return _keep_files(instance)
    except OSError as error:
        cause = reason_of(error)
        raise ActionError(f"Redis was not resynchronised, because its files in {instance.data_dir} cannot be kept: {cause}") from error


def _keep_files(instance: RedisInstance) -> Path | None:
    data_dir = instance.data_dir
    names = read_persistence(instance).names
    current_files = _data_files(data_dir, names)
    if not current_files:
        return None
    earlier_sets = _kept_sets(data_dir)
    newest = max(earlier_sets, default=0)
    if earlier_sets and _data_files(earlier_sets[newest], names) == current_files:
        return earlier_sets[newest]

    partial = data_dir / f".{PREFIX}partial"
    delete(partial)
    directories = sorted({partial, *(partial / path.parent for path in current_files)})
    for directory in directories:
        programs.make_private_directory(instance, directory)
    for path in current_files:
        _link(data_dir / path, partial / path)
    for directory in directories:
        sync_directory(directory)
    kept_dir = partial.rename(data_dir / f"{PREFIX}{newest + 1}")
    sync_directory(data_dir)

    for number in sorted(earlier_sets, reverse=True)[MAX_KEPT_SETS - 1 :]:
        delete(earlier_sets[number])
    return kept_dir


def _kept_sets(data_dir: Path) -> dict[int, Path]:
    matches = (re.fullmatch(rf"{re.escape(PREFIX)}(\d+)", entry.name) for entry in data_dir.iterdir())
    return {int(match[1]): data_dir / match[0] for match in matches if match is not None}


def _data_files(directory: Path, names: tuple[str, ...]) -> dict[Path, tuple[int, int]]:
    """Return the size and modification time of each file that Redis could load, by its relative path."""
    data_files = {}
    for name in names:
        entry = directory / name
        for path in entry.iterdir() if entry.is_dir() else (entry,):
            if path.is_file():
                status = path.stat()
                data_files[path.relative_to(directory)] = (status.st_size, status.st_mtime_ns)
    return data_files


def _link(source: Path, target: Path) -> None:
    try:
        os.link(source, target, follow_symlinks=False)
    except OSError:  # another file system, or one without hard links
        shutil.copy2(source, target, follow_symlinks=False)
        with target.open("rb") as file:
            os.fsync(file.fileno())
