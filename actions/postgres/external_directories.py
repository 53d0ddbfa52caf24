"""Handle the files that a cluster links to outside its data directory: tablespaces and a separate WAL disk. A base backup replaces both.

The new files go into a fresh directory inside the old location: on the same disk, and writable by the server's user even in a mount point.
The old files stay intact until the swap and are removed then. The next backup's directory is created beside this one.
"""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Mapping
from pathlib import Path

WAL = "pg_wal"
TABLESPACES = "pg_tblspc"
DIRECTORY_PREFIX = "quorate-"


def alternate_directory(directory: Path, node: str) -> Path:
    """Return the directory in which a new base backup puts the files that are now in `directory`.

    The result differs from the directory that this member uses now, and from any that another member on this host may use.
    """
    first_name = f"{DIRECTORY_PREFIX}{node}-1"
    second_name = f"{DIRECTORY_PREFIX}{node}-2"
    if directory.name in (first_name, second_name):
        return directory.with_name(second_name if directory.name == first_name else first_name)
    return directory / first_name


def link_target(data_dir: Path, link: str) -> Path | None:
    """Return the target of a symbolic link in the data directory, or None if there is no such link."""
    path = data_dir / link
    return path.resolve() if path.is_symlink() else None


def has_tablespaces(data_dir: Path) -> bool:
    return any((data_dir / TABLESPACES).glob("*"))


def has_tablespace_in(data_dir: Path, location: str) -> bool:
    return any(link.resolve() == Path(location).resolve() for link in (data_dir / TABLESPACES).glob("*"))


def tablespace_mapping(data_dir: Path, node: str, locations: Mapping[int, str]) -> dict[str, Path]:
    """Map each tablespace location on the upstream to the local directory that a new base backup uses for it.

    `locations` maps tablespace OIDs to their locations on the upstream.
    """
    local_directories = {oid: link_target(data_dir, f"{TABLESPACES}/{oid}") or Path(location) for oid, location in locations.items()}
    return {location: alternate_directory(local_directories[oid], node) for oid, location in locations.items()}


def remove_linked_files(data_dir: Path) -> None:
    """Remove this cluster's files outside the data directory. Call this before the links to them are removed.

    The files of other Postgres versions, which may share a tablespace's directory, are kept.
    """
    version = data_dir / "PG_VERSION"
    if version.is_file():
        for link in (data_dir / TABLESPACES).glob("*"):
            _empty_link_target(link, f"PG_{version.read_text(encoding='ascii').strip()}_*")
        _empty_link_target(data_dir / WAL, "*")


def _empty_link_target(link: Path, pattern: str) -> None:
    if not link.is_symlink():
        return
    directory = link.resolve()
    for entry in directory.glob(pattern):
        if entry.name.startswith(DIRECTORY_PREFIX) or entry.name == "lost+found":
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    if directory.name.startswith(DIRECTORY_PREFIX):
        with contextlib.suppress(OSError):
            directory.rmdir()
