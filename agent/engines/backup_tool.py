"""What `quorate backup` and the backup check need from an engine's backup tool."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import ClassVar

from agent.configuration.model import Configuration
from agent.reporting.backup_status import RepositoryStatus

TOOLS = {
    "postgres": "agent.engines.postgres.backups:PostgresBackups",
    "redis": "agent.jobs.backups.redis_sharing:SharedRedisBackups",
}
"""The backup tool's class for each engine, as `module:class`."""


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
        """Return what this host lacks for backups, without contacting a repository."""

    @abstractmethod
    async def prepare(self) -> bool:
        """Initialise the repositories where necessary, and test them. Return False if that has to be done on the leader instead."""

    @abstractmethod
    async def repository_numbers(self) -> tuple[int, ...]:
        """Return the numbers of the configured repositories, without contacting them."""

    @abstractmethod
    async def read(self, number: int) -> RepositoryStatus:
        """Return the status of one repository, with all of its backups."""

    async def begin_command(self) -> None:  # noqa: B027 - optional
        """Prepare for a CLI command. The command calls this first, while nothing else runs in its process."""

    # The remaining methods are for engines with a continuous archive.

    async def require_ownership(self) -> tuple[str, ...]:
        """Raise ActionError if another running group owns a repository, or if that cannot be seen. Called before a setup.

        Returns a notice for each repository that `prepare` will take over from an inactive group.
        """
        return ()

    async def keep_ownership(self, number: int, on_result: Callable[[str], None]) -> None:  # noqa: B027 - optional
        """Keep renewing the claim that shows other groups that this repository is in use.

        Runs on the leader until it is cancelled, and never raises. After each attempt, `on_result` gets the problem or an empty string.
        """

    async def access_problem(self, number: int) -> str:  # noqa: ARG002 - for subclasses
        """Return why this member could not use the repository after a failover, or "" if it could. Not called on the leader."""
        return ""

    async def write_problem(self, number: int) -> str:  # noqa: ARG002 - for subclasses
        """Write something harmless to a repository that this member can read. Return why that failed, or "". Not called on the leader."""
        return ""

    async def archive_lag_s(self, now_wall_s: float) -> float | None:  # noqa: ARG002 - for subclasses
        """Return how long the oldest unarchived file has waited. Called on the leader."""
        return None

    async def archive_now(self) -> None:  # noqa: B027 - optional
        """Archive at once the writes that the previous leader left unarchived, without waiting for the usual interval.

        Called on a new leader.
        """

    async def keep_archiving(self) -> None:  # noqa: B027 - optional
        """Keep the other repositories up to date while one of them fails. Runs on the leader until it is cancelled, and never raises."""

    async def repair(self, number: int) -> Repair:  # noqa: ARG002 - for subclasses
        """Start to send the files that the last `read` of this repository found missing. Called on the leader."""
        return Repair()

    async def supply(self, wanted: tuple[str, ...]) -> int:  # noqa: ARG002 - for subclasses
        """Archive the files in `wanted` that exist on this member, and return their number.

        `wanted` are files that are missing from the archive, and that the leader does not have.
        """
        return 0


def incomplete_warning(labels: Sequence[str], remove_command: str) -> str:
    """Return the warning for a repository in which the backups with these labels lack files."""
    subject = f"backup {labels[0]} lacks" if len(labels) == 1 else f"backup {labels[0]} and {len(labels) - 1} more lack"
    return f"{subject} files. Turn off whatever deletes them, such as a lifecycle rule, and remove each with `{remove_command}`"


def backup_tool_of(configuration: Configuration, group: str, node: str) -> BackupTool:
    """Return the backup tool for a member of a group that has `backups`. This imports the engine's client library."""
    module, _, name = TOOLS[configuration.groups[group].engine].partition(":")
    tool: BackupTool = getattr(import_module(module), name)(configuration, group, node)
    return tool
