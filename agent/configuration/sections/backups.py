"""The `backups` section of a group."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from agent.configuration.section import Section
from agent.configuration.sections.schedules import Scheduled
from agent.toolkit.cron import Cron
from agent.toolkit.option_types import AbsolutePath, Duration

BackupType = Literal["full", "diff", "incr"]


class PgBackRest(Section):
    """Back up Postgres with pgBackRest. Repositories, encryption and retention are set in its own configuration file."""

    stanza: Annotated[str, Field(pattern=r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,62}$")] | None = None
    """Name of the stanza. Default: the name of the group."""
    config: AbsolutePath | None = None
    """pgBackRest's configuration file; {node} stands for the member's name. Default: the one that pgBackRest finds by itself."""


class Restic(Section):
    """Store snapshots of Redis with restic."""

    repositories: Annotated[tuple[Annotated[str, Field(min_length=1, max_length=1000)], ...], Field(min_length=1, max_length=4)]
    """Repositories, as restic names them. Each snapshot is stored in all of them."""
    env_file: AbsolutePath
    """File of NAME=VALUE lines with RESTIC_PASSWORD and the credentials of the storage."""
    keep: Duration = 30 * 24 * 3600.0
    """How long snapshots are kept."""


class BackupSchedule(Scheduled):
    """One schedule of backups."""

    schedule: Cron
    """When to run, as five cron fields."""
    type: BackupType = "full"
    """Type of backup. A Redis snapshot is always full."""


class Backups(Section):
    """Backups of a group. Set `pgbackrest` for Postgres, or `restic` for Redis."""

    pgbackrest: PgBackRest | None = None
    """Use pgBackRest."""
    restic: Restic | None = None
    """Use restic."""
    schedules: Annotated[tuple[BackupSchedule, ...], Field(max_length=8)] | None = None
    """When to back up. Default for Postgres: full on Sundays and differential on other days, at 01:00 UTC. For Redis: every hour."""
    read_from: Literal["leader", "standby"] = "leader"
    """Postgres: the member whose files are read. standby requires pgBackRest's TLS server or SSH on every member."""
    clone: Literal["leader", "backup"] = "leader"
    """Postgres: where a member without data gets it."""

    @property
    def effective_schedules(self) -> tuple[BackupSchedule, ...]:
        if self.schedules is not None:
            return self.schedules
        if self.restic is not None:
            return (BackupSchedule(schedule="0 * * * *"),)
        return BackupSchedule(schedule="0 1 * * 0"), BackupSchedule(schedule="0 1 * * 1-6", type="diff")
