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
OURS = "quorate-"


def fresh_place(place: Path, node: str) -> Path:
    """Return the directory for a new copy of the files in `directory`.

    It differs from the one that this member uses now, and from any that another member on this host may use.
    """
    one = f"{OURS}{node}-1"
    other = f"{OURS}{node}-2"
    if place.name in (one, other):
        return place.with_name(other if place.name == one else one)
    return place / one


def place_of(data_dir: Path, link: str) -> Path | None:
    """Return the target of a symbolic link in the data directory, or None if there is no such link."""
    path = data_dir / link
    return path.resolve() if path.is_symlink() else None


def has_tablespaces(data_dir: Path) -> bool:
    return any((data_dir / TABLESPACES).glob("*"))


def has_tablespace_in(data_dir: Path, location: str) -> bool:
    return any(link.resolve() == Path(location).resolve() for link in (data_dir / TABLESPACES).glob("*"))


def places_of_copy(data_dir: Path, node: str, locations: Mapping[int, str]) -> dict[str, Path]:
    """Map each tablespace location of the upstream to its directory in the new copy. `locations` has the upstream's, by OID."""
    own = {oid: place_of(data_dir, f"{TABLESPACES}/{oid}") or Path(location) for oid, location in locations.items()}
    return {location: fresh_place(own[oid], node) for oid, location in locations.items()}


def remove_linked(data_dir: Path) -> None:
    """Remove this cluster's files outside the data directory. Call this before the links to them are removed.

    The files of other Postgres versions, which may share a tablespace's directory, are kept.
    """
    version = data_dir / "PG_VERSION"
    if version.is_file():
        for link in (data_dir / TABLESPACES).glob("*"):
            _empty(link, f"PG_{version.read_text(encoding='ascii').strip()}_*")
        _empty(data_dir / WAL, "*")


def _empty(link: Path, pattern: str) -> None:
    if not link.is_symlink():
        return
    place = link.resolve()
    for entry in place.glob(pattern):
        if entry.name.startswith(OURS) or entry.name == "lost+found":
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    if place.name.startswith(OURS):
        with contextlib.suppress(OSError):
            place.rmdir()
