"""A group's backups as the API, the command line and the web UI show them, whichever tool takes them."""

from __future__ import annotations

from dataclasses import dataclass

from agent.toolkit.time_text import format_time


@dataclass(frozen=True, slots=True)
class BackupEntry:
    """One backup or snapshot."""

    label: str
    type: str
    started_wall_s: float
    ended_wall_s: float
    size_bytes: int | None = None
    """The size of the data that a restore of it produces."""
    problem: str = ""
    is_usable: bool = True
    """False if it cannot restore the group's data. `problem` then gives the reason."""


@dataclass(frozen=True, slots=True)
class TimeRange:
    """A period of Unix time. A Redis snapshot is a period of no length."""

    from_wall_s: float
    to_wall_s: float


@dataclass(frozen=True, slots=True)
class RepositoryStatus:
    """One repository. If it could not be read, `problem` gives the reason, and the other fields have their last known values."""

    number: int
    backups: tuple[BackupEntry, ...] = ()
    """The backups, oldest first. The status document has only the newest few."""
    restorable: tuple[TimeRange, ...] = ()
    holes: tuple[TimeRange, ...] = ()
    problem: str = ""
    warning: str = ""
    is_broken: bool = False
    """The current data cannot be restored: the archive has a hole after the newest backup, or the repository is another cluster's."""
    is_overdue: bool = False
    """The newest backup is older than two scheduled periods."""
    newest_timeline: int = 0
    """Postgres: the highest timeline in the archive."""
    earlier_backups: tuple[BackupEntry, ...] = ()
    """Postgres: the backups of the clusters before a stanza-upgrade, oldest first. None of them is usable."""
    owner: str = ""
    """Postgres: the group that owns the stanza, if that is another one. This group then only reads it."""

    @property
    def newest(self) -> BackupEntry | None:
        """Return the newest usable backup, if any."""
        return next((backup for backup in reversed(self.backups) if backup.is_usable), None)


@dataclass(frozen=True, slots=True)
class BackupStatus:
    """The state of a group's repositories, as `node` last read them."""

    group: str
    tool: str
    node: str
    read_wall_s: float
    status: str
    """healthy, degraded, unhealthy or unknown, as for a check."""
    sentence: str
    repositories: tuple[RepositoryStatus, ...] = ()
    archive_lag_s: float | None = None
    """How long the oldest unarchived WAL file has waited. None if it is unknown, or the engine has no archive."""
    rpo_objective_s: float | None = None

    @property
    def check_name(self) -> str:
        return backup_check_name(self.group)


def backup_check_name(group: str) -> str:
    return f"{group}-backup"


def utc_text(wall_s: float) -> str:
    """Format a time in a form that `quorate restore --to` accepts."""
    return format_time(int(wall_s))
