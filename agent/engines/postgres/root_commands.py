"""Lets root run a CLI command although the agent's configuration assumes the server's own system user."""

from __future__ import annotations

import contextlib
import os
import pwd
from collections.abc import Iterator
from dataclasses import replace

from actions.postgres.instance import PostgresInstance


def with_owner(instance: PostgresInstance) -> PostgresInstance:
    """Under root, set `os_user` to the owner of the data directory or, if that is missing or owned by root, of its parent."""
    if os.geteuid() == 0 and instance.os_user is None:
        for directory in (instance.data_dir, instance.data_dir.parent):
            with contextlib.suppress(OSError, KeyError):
                if uid := directory.stat().st_uid:
                    return replace(instance, os_user=pwd.getpwuid(uid).pw_name)
    return instance


def is_root_rejected(error: str) -> bool:
    return os.geteuid() == 0 and "Peer authentication failed" in error


@contextlib.contextmanager
def as_data_owner(instance: PostgresInstance) -> Iterator[None]:
    """Switch the effective user to the owner of the data directory. Raises OSError if there is no such directory.

    The user changes for the whole process, so nothing else may run meanwhile.
    """
    os.seteuid(instance.data_dir.stat().st_uid)
    try:
        yield
    finally:
        os.seteuid(0)
