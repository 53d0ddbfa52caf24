"""Keep a member's log files in its data directory, which pg_rewind and a base backup would replace with the source's. All functions block.

The files are moved, because they may be large, and pg_rewind would overwrite a hard link in place.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from actions.relocation import delete, make_directory, move


def move_logs(source: Path, target: Path, directories: Iterable[str]) -> None:
    """Move the log files to the same place below `target`, where they replace files of the same name. It can be retried."""
    for file in _log_files(source, directories):
        relative = file.relative_to(source)
        for parent in reversed(relative.parents[:-1]):
            make_directory(target / parent, (source / parent).stat())
        delete(target / relative)
        move(file, target / relative)


def delete_logs(data_dir: Path, directories: Iterable[str]) -> None:
    for file in _log_files(data_dir, directories):
        file.unlink()


def _log_files(root: Path, directories: Iterable[str]) -> list[Path]:
    """A directory that is a link leads out of the data directory, and is left alone."""
    inside = (root / name for name in directories if (root / name).resolve() == root.resolve() / name)
    return sorted({path for directory in inside for path in directory.rglob("*") if path.is_file() and not path.is_symlink()})
