"""The configuration and credentials common to all database instances, as frozen values. Passwords appear in no repr."""

from __future__ import annotations

import functools
import os
import pwd
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Login:
    """The credentials of one user. Without a password, PostgreSQL may use peer, trust or certificate authentication; Redis gets no AUTH."""

    user: str
    secret: str | Callable[[], str | None] | None = field(default=None, repr=False)
    """The password, or a function that returns the current password."""

    @property
    def password(self) -> str | None:
        """The current password."""
        return self.secret() if callable(self.secret) else self.secret


@dataclass(frozen=True, slots=True, kw_only=True)
class Instance:
    """The configuration of one instance. Timeouts are totals, in seconds."""

    node: str
    data_dir: Path
    """This is also the working directory of the server's processes, by which the watchdog finds them."""
    log_file: Path
    """The file that receives the server's output until its own logging starts."""
    os_user: str | None = None
    query_timeout_s: float = 2.0
    start_timeout_s: float = 60.0
    stop_timeout_s: float = 5.0
    follow_timeout_s: float = 10.0
    rejoin_timeout_s: float = 3600.0

    @property
    def owner_uid(self) -> int:
        """The user id that the server runs as."""
        return os.geteuid() if self.os_user is None else _uid_of(self.os_user)


@functools.cache
def _uid_of(user: str) -> int:
    """Look a user up once, so that no poll or fence waits for a directory service."""
    return pwd.getpwnam(user).pw_uid
