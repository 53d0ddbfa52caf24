"""The process's limit of open files."""

from __future__ import annotations

import resource
from contextlib import suppress

WANTED_LIMIT = 65536
"""The limit in the systemd units. Child processes inherit it, so it is not the hard limit: that can be a billion, and some programs close
or allocate something for each possible descriptor."""


def raise_open_files_limit() -> None:
    """Raise the soft limit to WANTED_LIMIT, or as far as the hard limit allows. A higher one is kept."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, WANTED_LIMIT)), hard))


def open_files_limit() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
