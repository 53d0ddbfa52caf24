"""The components that an agent builds before it renews its leases. The others are in daemon/subsystems.py."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from agent.configuration.model import Configuration
from agent.configuration.tokens import TokenFile
from agent.coordination.coordinator import Coordinator
from agent.coordination.peers.keys import AcceptedKeys
from agent.group.disk.state_directory import StateDirectory
from agent.group.failsafe_voter import FailsafeVoter
from agent.group.fences.watchdog_client import WatchdogClient
from agent.group.loop import GroupLoop
from agent.node.ownership import Ownership
from agent.reporting.events import EventLog
from agent.reporting.group_watch import GroupWatch
from agent.reporting.metrics import Metrics
from agent.toolkit.clock import Clock
lazy from agent.coordination.peers.client import PeerClient
lazy from agent.engines.sentinel.loop import SentinelLoop


@dataclass(slots=True)
class Parts:
    """What the agent's components share. daemon/groups.py adds the groups."""

    configuration: Configuration
    node: str
    incarnation: str
    clock: Clock
    directory: Path
    """This node's state directory."""
    state_dir: StateDirectory
    """The groups' files in it."""
    lock_fd: int
    """Holds the lock on `directory`."""
    coordinator: Coordinator
    """The coordinator of this node's own site."""
    coordinators: Mapping[str, Coordinator]
    """The coordinators by site, if each site has its own."""
    audit: EventLog
    metrics: Metrics
    configuration_digest: bytes = b""
    """Identifies the text from which `configuration` was loaded."""
    in_container: bool = False
    tokens: TokenFile | None = None
    peer_keys: AcceptedKeys | None = None
    peers: "PeerClient | None" = None  # noqa: UP037 - a dataclass would import it
    watchdog: WatchdogClient | None = None
    failsafe_voters: dict[str, FailsafeVoter] = field(default_factory=dict)
    groups: dict[str, GroupLoop] = field(default_factory=dict)
    sentinel_groups: dict[str, SentinelLoop] = field(default_factory=dict)
    """Groups that Sentinel fails over."""
    ownerships: dict[str, Ownership] = field(default_factory=dict)
    watches: dict[str, GroupWatch] = field(default_factory=dict)
    drill_note: Callable[[str], str] = lambda _: ""
    """Describes a group's open drill. It is replaced once jobs are loaded, which is after the groups have started."""

    @property
    def group_names(self) -> set[str]:
        return {*self.groups, *self.sentinel_groups}
