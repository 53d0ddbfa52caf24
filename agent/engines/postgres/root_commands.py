"""Lets root run a command although the agent, and so the configuration, expects the server's own user."""

from __future__ import annotations

import contextlib
import os
import pwd
from collections.abc import Iterator
from dataclasses import replace

from actions.postgres.instance import PostgresInstance


def with_owner(instance: PostgresInstance) -> PostgresInstance:
    """Programs run as the owner of the data directory or, if that is missing or root's, of its parent."""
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
    """The user changes for the whole process, so nothing else may run meanwhile. Raises OSError without a data directory."""
    os.seteuid(instance.data_dir.stat().st_uid)
    try:
        yield
    finally:
        os.seteuid(0)
