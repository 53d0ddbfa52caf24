"""The interface of an engine in the lab: how its service is created, configured, queried, killed and verified.

See postgres.py for an example. The rest of the lab is independent of the engine. These methods are called only for members, which run the
service, and never for witnesses.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from pydantic import JsonValue

if TYPE_CHECKING:
    from tests.lab.host import LabHost
    from tests.lab.measurement.postgres_client import Plan

ConfigTree = dict[str, JsonValue]


class LeaderSource(StrEnum):
    """Where the lab's observer learns which member is the leader."""

    LEASE = "lease"
    SENTINEL = "sentinel"


@dataclass(frozen=True)
class EngineConfig:
    """The engine's part of quorate.yaml: the `section` of the group, the settings of the `members`, and further `checks`.

    `has_priorities` is true if quorate elects the leader, in which case the members have priorities.
    """

    section: ConfigTree
    members: Mapping[str, ConfigTree] = field(default_factory=dict)
    checks: ConfigTree = field(default_factory=dict)
    has_priorities: bool = True


class LabEngine(Protocol):
    """One type of service."""

    @property
    def client_module(self) -> str:
        """The module of the client process. It reads a Plan, and writes `ledger`, `samples` and `notes` as client.py describes."""
        ...

    @property
    def leader_source(self) -> LeaderSource:
        """Where the observer learns which member is the leader."""
        ...

    def missing_requirement(self) -> tuple[str, str] | None:
        """Return why this engine cannot run on this machine and how to fix that, or None if it can run."""
        ...

    def prepare(self, host: LabHost, settings: Mapping[str, str | int]) -> None:
        """Create the service's files before its first start. `settings` come from the scenario, and override the lab's defaults."""
        ...

    def environment(self, host: LabHost) -> Mapping[str, str]:
        """Return the variables that tell scripts on this host where the service is. The directory in `BIN` is added to PATH."""
        ...

    def start_companions(self, host: LabHost, environment: Mapping[str, str]) -> None:
        """Start the other processes that run on the member. This is called each time the lab starts the member's agent."""
        ...

    def config(self, members: Sequence[LabHost], secrets: Path) -> EngineConfig:
        """Return the engine's part of quorate.yaml."""
        ...

    def client_plan(self, directory: Path, members: Sequence[LabHost], vip: str | None, every_s: float) -> Plan:
        """Return the client's configuration. The writer connects to `vip` or, if that is None, to each member's address in turn."""
        ...

    def processes(self, host: LabHost) -> Sequence[int]:
        """Return the pids of the member's service, the main process first. `kill_service` and `freeze_service` signal these."""
        ...

    def logs(self, host: LabHost) -> Sequence[Path]:
        """Return the service's log files, for error messages."""
        ...

    def leaders(self, members: Sequence[LabHost]) -> list[LabHost]:
        """Return the members whose service reports that it is the primary."""
        ...

    def has_all_standbys(self, leader: LabHost, members: Sequence[LabHost]) -> bool:
        """Return whether the leader sees all other members as working standbys."""
        ...

    def read_row_ids(self, leader: LabHost, timeout_s: float) -> frozenset[int] | None:
        """Return the IDs of the client's rows on the leader, or None if they cannot be read."""
        ...
