"""Temporary directories for programs. A hardened machine mounts /tmp, and often /var/tmp, with `noexec`. Standard library only."""

from __future__ import annotations

import atexit
import os
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path

SHARED_DIRECTORIES = (Path("/tmp"), Path("/var/tmp"), Path("/var/cache"))  # noqa: S108 - unlike TMPDIR, every user can reach them
"""Only root can write to the last one. Only root needs a directory for another user's programs."""


def allows_programs(directory: Path) -> bool:
    """Return whether this user can create a program in `directory` and run it."""
    return os.access(directory, os.W_OK) and not os.statvfs(directory).f_flag & os.ST_NOEXEC


def make_program_directory(prefix: str, parents: Iterable[Path]) -> Path | None:
    """Create a directory in the first of `parents` that allows programs, or return None. All users can read it. It is removed at exit."""
    parent = next(filter(allows_programs, parents), None)
    if parent is None:
        return None
    directory = Path(tempfile.mkdtemp(prefix=prefix, dir=parent))
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    directory.chmod(0o755)
    return directory
