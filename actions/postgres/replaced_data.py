"""Keep the data that a restore replaces, in a directory beside the data directory. All functions block.

A marker names that directory. While the marker exists, the swap of a new copy (rejoin.py) moves the old files there instead of deleting
them, whatever has caused the copy. The data directory itself stays, because it may be a mount point. WAL from a separate disk is moved
too, so the result is a complete cluster that no later copy touches.
"""

from __future__ import annotations

import os
from pathlib import Path

from actions.postgres import external_directories, files
from actions.relocation import make_directory, move

CONTROL_DIRECTORY = "global"


def kept_directory(data_dir: Path, restore_id: str) -> Path:
    return data_dir.with_name(f"{data_dir.name}.before-{restore_id}")


def protect(data_dir: Path, restore_id: str) -> None:
    files.write_durably(_marker(data_dir), restore_id.encode(), owner_of=data_dir)


def release(data_dir: Path) -> None:
    _marker(data_dir).unlink(missing_ok=True)


def is_protected(data_dir: Path) -> bool:
    return _marker(data_dir).exists()


def set_aside(data_dir: Path, excluded: Path) -> None:
    """Empty the data directory, whose server must be down. The control file goes first, so that the remainder cannot be started."""
    target = kept_directory(data_dir, files.read_bytes(_marker(data_dir)).decode())
    if files.is_initialised(data_dir):
        files.seal(data_dir)
    make_directory(target, data_dir.stat())
    for entry in sorted(data_dir.iterdir(), key=lambda path: path.name != CONTROL_DIRECTORY):
        if entry.name == external_directories.WAL and entry.is_symlink():
            make_directory(target / external_directories.WAL, data_dir.stat())
            for file in list(entry.iterdir()):
                if not file.name.startswith(external_directories.DIRECTORY_PREFIX) and file.name != "lost+found":
                    move(file, target / external_directories.WAL / file.name)
            entry.unlink()
        elif entry != excluded and entry.name != "lost+found":
            move(entry, target / entry.name)


def can_keep(data_dir: Path) -> bool:
    return os.access(data_dir.parent, os.W_OK)


def _marker(data_dir: Path) -> Path:
    return data_dir.with_name(f"{data_dir.name}.quorate-keep")
