"""Where a directory is mounted from, and whether /etc/fstab lists a file system for it that is not mounted, as with `nofail`."""

from __future__ import annotations

import re
from pathlib import Path

FSTAB = Path("/etc/fstab")
MOUNTS = Path("/proc/self/mounts")


def missing_mount(directory: Path, fstab: Path = FSTAB, mounts: Path = MOUNTS) -> Path | None:
    """Return the unmounted mount point at or above `directory`, or None if there is none or that cannot be determined. Blocks."""
    try:
        missing = _mount_points(fstab) - _mount_points(mounts)
    except OSError:
        return None
    resolved = directory.resolve()
    return next((path for path in (resolved, *resolved.parents[:-1]) if path in missing), None)


def file_server(directory: Path, mounts: Path = MOUNTS) -> str | None:
    """Return the host from which `directory` is mounted with NFS or SMB, or None if it is not, or that cannot be determined. Blocks."""
    try:
        rows = [line.split() for line in mounts.read_text(errors="surrogateescape").splitlines()]
    except OSError:
        return None
    sources = {_unescaped(row[1]): row[0] for row in rows if len(row) > 1}
    resolved = directory.resolve()
    source = next((sources[path] for path in (resolved, *resolved.parents) if path in sources), "")
    found = re.match(r"//([^/]+)/|\[?([^/\]]+)\]?:/", source)
    return None if found is None else found[1] or found[2]


def _mount_points(table: Path) -> set[Path]:
    rows = (line.split() for line in table.read_text(errors="surrogateescape").splitlines())
    return {_unescaped(row[1]) for row in rows if len(row) > 1 and not row[0].startswith("#") and row[1].startswith("/")}


def _unescaped(field: str) -> Path:
    return Path(re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), field))
