"""What `quorate backup` and the backup check need from an engine's backup tool."""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass
from importlib import import_module
from typing import ClassVar

from agent.configuration.model import Configuration
from agent.reporting.backup_status import RepositoryStatus

TOOLS = {
    "postgres": "agent.engines.postgres.backups:PostgresBackups",
    "redis": "agent.jobs.backups.redis_sharing:SharedRedisBackups",
}
"""The class for each engine."""


@dataclass(frozen=True, slots=True)
class Requirement:
    """Something that backups need and this host lacks. `lines` are what to add, and `problem` says where."""

    problem: str
    lines: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Repair:
    """The state of an archive's repair."""

    is_pending: bool = False
    """This member is still sending files."""
    wanted: tuple[str, ...] = ()
    """Files that the repository and this member both lack."""


class BackupTool(ABC):
    """A group's backup tool on one member. It needs no agent. Every method has a deadline, and raises ActionError."""

    name: ClassVar[str]

    def __init__(self, configuration: Configuration, group: str, node: str) -> None:
        self.configuration = configuration
        self.group = group
        self.node = node

    @abstractmethod
    async def unmet_requirements(self) -> tuple[Requirement, ...]:
        """Check this host, without contacting a repository."""

    @abstractmethod
    async def prepare(self) -> bool:
        """Initialise the repositories where necessary, and test them. False if that has to be done on the leader instead."""

    @abstractmethod
    async def repository_numbers(self) -> tuple[int, ...]:
        """The configured repositories, without contacting them."""

    @abstractmethod
    async def read(self, number: int) -> RepositoryStatus:
        """One repository, with all of its backups."""

    async def begin_command(self) -> None:  # noqa: B027 - optional
        """A command calls this first, while nothing else runs in its process."""

    # The rest is for engines with a continuous archive.

    async def require_ownership(self) -> tuple[str, ...]:
        """Before a setup: refuse a repository that another living group owns. Returns a notice for each that `prepare` takes over."""
        return ()

    async def keep_ownership(self, number: int) -> None:  # noqa: B027 - optional
        """On the leader, until it is cancelled: show other groups that this repository is in use. It raises nothing."""

    async def access_problem(self, number: int) -> str:  # noqa: ARG002 - for subclasses
        """On another member: why it could not use this repository after a failover. Empty if it could."""
        return ""

    async def archive_lag_s(self, now_wall_s: float) -> float | None:  # noqa: ARG002 - for subclasses
        """On the leader: how long the oldest unarchived file has waited."""
        return None

    async def archive_now(self) -> None:  # noqa: B027 - optional
        """On a new leader: archive the writes that the previous one had not, without waiting for the usual interval."""

    async def keep_archiving(self) -> None:  # noqa: B027 - optional
        """On the leader, until it is cancelled: keep the other repositories up to date while one of them fails. It raises nothing."""

    async def repair(self, number: int) -> Repair:  # noqa: ARG002 - for subclasses
        """On the leader: start to send the files that the last `read` of this repository found missing."""
        return Repair()

    async def supply(self, wanted: tuple[str, ...]) -> int:  # noqa: ARG002 - for subclasses
        """On another member: archive those of the leader's wanted files that are here, and return how many."""
        return 0


def backup_tool_of(configuration: Configuration, group: str, node: str) -> BackupTool:
    """For a member of a group that has `backups`. This imports the engine's client library."""
    module, _, name = TOOLS[configuration.groups[group].engine].partition(":")
    tool: BackupTool = getattr(import_module(module), name)(configuration, group, node)
    return tool
