"""The parts of the agent that jobs may use."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from agent.configuration.model import Configuration
from agent.coordination.coordinator import Coordinator
from agent.group.loop import GroupLoop
from agent.operations.groups import GroupOperations
from agent.reporting.backup_status import RepositoryStatus
from agent.reporting.events import EventLog
from agent.reporting.status import GroupStatus, StatusDocument
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, has_passed
lazy from agent.traffic.split import TrafficSplit


@dataclass(slots=True, kw_only=True)
class Host:
    """This node's agent. Jobs change a group only as operators do, through `groups`, and never write a lease."""

    node: str
    incarnation: str
    clock: Clock
    coordinator: Coordinator
    audit: EventLog
    directory: Path
    """This node's state directory."""
    configuration: Configuration
    """Replaced by a reload."""
    groups: GroupOperations
    loops: Mapping[str, GroupLoop]
    """The control loops of the groups that quorate fails over."""
    status: Callable[[], StatusDocument]
    group: Callable[[str], GroupStatus | None]
    """Returns one group's status more cheaply than `status`, or None if the group is unknown or has not been evaluated yet."""
    splits: Mapping[str, TrafficSplit] = field(default_factory=dict)

    def has_subject(self, subject: str) -> bool:
        """Return whether this node takes part in the jobs of this group or traffic split."""
        return self.groups.has_group(subject) or subject in self.splits

    def was_suspended_since(self, group: str, since: Instant) -> bool:
        """Return whether the group's primary has been suspended on this node since then, which ends all its sessions."""
        if group not in self.loops:
            return False
        state = self.loops[group].context.runtime_state
        return state.fences.suspends_at(self.clock.now()) or (state.continued_at is not None and has_passed(since, state.continued_at))

    def repositories(self, group: str) -> list[RepositoryStatus]:
        """Return the group's repositories, as its backup check last reported them."""
        return [repository for status in self.status().backups if status.group == group for repository in status.repositories]

    def is_configured(self, subject: str) -> bool:
        return subject in self.configuration.groups or subject in self.configuration.traffic
