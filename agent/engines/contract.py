"""The contract between the agent and a service that it controls. Every engine's adapter implements it.

All methods are idempotent, finish within their own deadline, and raise ActionError with a one-line message. None of them knows about
leases; the Guard passed to them does.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Protocol, runtime_checkable

from actions.base import Guard
from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Problem
from agent.decision.command import RejoinMode
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord, Position, Promotion
from agent.decision.preconditions import LoginFailure
from agent.decision.view import Inventory, ServiceView
from agent.toolkit.errors import QuorateError
from agent.watchdog.deadline import Target, TargetKind
from checks.base import Status


@runtime_checkable
class SupportsHealthChecks(Protocol):
    """Optional: a service whose health is determined by configured checks."""

    def on_check_result(self, check: str, status: Status, sentence: str) -> bool:
        """Record the status of one check. Returns True if the check concerns this service, which should then be polled again."""
        ...


@runtime_checkable
class ReadsGroup(Protocol):
    """Optional: a service that needs the group's timelines and leader for a start, or its settings to prepare for a standby."""

    def set_group(self, group: GroupSpec, record: LeaseRecord | None) -> None:
        """Record the group's current settings, and its lease record if that has been read."""
        ...


@runtime_checkable
class HasUpkeep(Protocol):
    """Optional: a service that is examined and maintained in the background."""

    def start_upkeep(self) -> None:
        """Start the loops, which work from the last `read` and run until `close`."""
        ...


@runtime_checkable
class ServesReads(Protocol):
    """A service whose standbys accept clients."""

    async def disconnect_clients(self, older_than_s: float) -> int:
        """Close a standby's network connections from clients that are older than `older_than_s`, and return how many."""
        ...


@runtime_checkable
class HasCrashIndicator(Protocol):
    """Optional: a service whose main process survives the crash of its other processes."""

    def crash_indicator_pid(self) -> int | None:
        """Return the pid of a process that exits in such a crash, or None. The service is polled at once when it exits."""
        ...


@runtime_checkable
class SupportsSuspension(Protocol):
    """Optional: a service whose primary is suspended instead of killed when its lease expires."""

    async def suspend(self) -> None:
        """Stop all of its processes with SIGSTOP, within fence_budget. Only the watchdog continues them."""
        ...


@runtime_checkable
class SupportsCheckpoint(Protocol):
    """Optional: a service that can run a checkpoint before it stops."""

    async def flush(self) -> None:
        """Write dirty data to disk while the service is still serving. Best effort, and bounded in time."""
        ...


class PreparesPromotion(Protocol):
    """A service whose data survives a crash. These steps are optional work before a promotion, and are bounded in time."""

    async def prepare_promotion(self, sync_names: tuple[str, ...] | None) -> None:
        """Do the part of a promotion that leaves a standby read-only, or undo it if `sync_names` is None."""
        ...

    async def wait_for_stream_end(self) -> bool:
        """Wait briefly for the upstream to end its stream, and return whether it has."""
        ...

    async def fetch_wal(self, source: str, lsn: int, guard: Guard) -> bool:
        """Replicate from the standby `source`, and return whether `lsn` was reached. Replication has to be stopped afterwards."""
        ...


@runtime_checkable
class SupportsIsolatedStart(Protocol):
    """Optional: a service whose ordinary start may apply changes from elsewhere, such as a WAL archive or the leader."""

    async def start_isolated(self, guard: Guard, *, finish_recovery: bool) -> None:
        """Start the service read-only and sealed, using only its own files and no data from an upstream or an archive.

        With `finish_recovery`, the service must come up even if it has to write to do so. No other member can continue from its data after
        that.
        """
        ...


@runtime_checkable
class SupportsSavingStop(Protocol):
    """Optional: a service whose ordinary stop leaves the data to its replicas, and may come back without it."""

    async def save_and_stop(self, guard: Guard) -> Position | None:
        """Stop the service so that its next start has all the data. If the data cannot be saved, the service keeps running."""
        ...


@runtime_checkable
class SupportsHandover(Protocol):
    """Optional: a primary that can block writes, and become a standby without a restart."""

    async def hand_over(self, successor: str, withdraw: Callable[[], Awaitable[None]], guard: Guard) -> Position | None:
        """Once `successor` has every write, call `withdraw` and demote the primary. It is killed if its new role cannot be verified.

        If the successor does not catch up, the primary accepts writes again, and this fails.
        """
        ...


@runtime_checkable
class SupportsKeepingFiles(Protocol):
    """Optional: a service that can set its files aside before a rejoin replaces them."""

    async def keep_files(self) -> Path | None:
        """Set the files aside and return the directory that holds them, or None if the service has no files."""
        ...


@runtime_checkable
class HasOwnTarget(Protocol):
    """Optional: a service whose processes may be known although fencing does not kill them."""

    @property
    def target(self) -> Target | None:
        """The description by which the watchdog finds the service's processes, or None if it is unknown."""
        ...


class Service(Protocol):
    """One instance of a service on this node."""

    @property
    def data_dir(self) -> Path | None:
        """The working directory or cgroup (see `guarded_as`) that identifies the service's processes.

        Its symbolic links are resolved at each poll. It is None if fencing does not kill the processes.
        """
        ...

    @property
    def guarded_as(self) -> TargetKind:
        """How the watchdog fences this service."""
        ...

    @property
    def owner_uid(self) -> int:
        """The system user that the service runs as."""
        ...

    async def read(self, timeout_s: float) -> ServiceView:
        """Read the current status. Never raises because of the service. The caller fills in `since` and `stopped_for_epoch`."""
        ...

    def main_pid(self) -> int | None:
        """The pid of the main process at the last poll, or None. The agent watches it, to detect a crash at once."""
        ...

    async def start(self, guard: Guard) -> None:
        """Start the service read-only, without an upstream, and sealed."""
        ...

    async def stop(self, guard: Guard) -> Position | None:
        """Stop the service cleanly, or kill it after a timeout, and verify that it cannot write.

        Returns the exact final position after a clean stop.
        """
        ...

    async def fence(self, guard: Guard) -> None:
        """Kill every process of the service and verify that none is left."""
        ...

    async def stop_receiving(self, guard: Guard) -> Position:
        """Stop replication from the upstream permanently, and return the final position."""
        ...

    async def follow(self, leader: str, guard: Guard) -> None:
        """Replicate from `leader`."""
        ...

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        """Rejoin a diverged instance as a standby of `leader`, by a rewind or a new base backup."""
        ...

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        """Promote the instance and seal it. The guard is checked immediately before and after.

        Its first commit waits for `sync_names`. With `may_start_alone`, that is given up if it would delay the promotion.
        """
        ...

    async def seal(self, guard: Guard) -> None:
        """Make the service start read-only, regardless of who restarts it."""
        ...

    async def unseal(self, guard: Guard) -> None:
        """Make the service restart in its current role. Called only for engines whose data survives a crash."""
        ...

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        """Set the synchronous standbys that commits wait for. Returns once the setting is in effect."""
        ...

    async def close(self) -> None:
        """Close the agent's connections. The service keeps running."""
        ...


class LeaderProbe(Protocol):
    """Tests over the network whether another member's service accepts writes."""

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Return True, False, or None for unknown, together with a message."""
        ...


@runtime_checkable
class ProbesRole(Protocol):
    """Optional: a `LeaderProbe` whose test is a write, which blocks while the primary waits for a standby."""

    async def probe_role(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Like `probe_writable`, but only ask whether the service is the primary."""
        ...


@runtime_checkable
class KeepsConnections(Protocol):
    """Optional: a `LeaderProbe` that keeps connections open between its probes."""

    async def close(self) -> None:
        """Close those connections."""
        ...


class SettingsRefused(QuorateError):
    """The server rejects settings of the configuration file, and keeps its previous ones."""

    def __init__(self, problems: Sequence[Problem]) -> None:
        super().__init__("; ".join(problem.sentence for problem in problems))
        self.problems = problems


LoginResults = Mapping[str, tuple[LoginFailure, ...] | None]
"""For each other node that can be asked, which of its logins to this node's server fail, or None if it has not answered."""


@runtime_checkable
class SupportsSettings(Protocol):
    """A service whose settings can be in the configuration file."""

    ask_other_nodes: Callable[[], Awaitable[LoginResults]] | None
    """Has the other nodes log in to the service now. The agent sets it shortly after its start."""

    async def apply_settings(self, configuration: Configuration) -> tuple[str, ...]:
        """Apply the settings without a restart, and describe what the service now uses. Raises SettingsRefused."""

    async def start_failure(self) -> str:
        """Return why the service has fallen back to its previous settings, or "" if it has not."""

    async def restart_obstacle(self) -> str:
        """Return why the running service would not start again, or "" if no reason is known."""

    async def restart_primary(self, holding_clients: AbstractAsyncContextManager[None]) -> None:
        """Restart the primary of a paused group in the same role, inside the context. Raises ActionError."""


@runtime_checkable
class HasInventory(Protocol):
    """Optional: a service that reports what replication does not copy."""

    async def read_inventory(self) -> Inventory | None:
        """Refresh the inventory that it reports, and return it, or None if it is unknown."""


@runtime_checkable
class CopiesSlots(Protocol):
    """Optional: a service whose standbys keep copies of the primary's replication slots."""

    async def uncopied_slots(self, *, refresh: bool) -> tuple[str, ...] | None:
        """Return the slots of which it has no usable copy, or None if that is unknown. With `refresh`, maintain them first."""


RuntimeChanges = Mapping[str, str | None]
"""The value of each setting, user or module that has been changed at run time, or None if it was removed. Values may be secret."""


@runtime_checkable
class HasRuntimeChanges(Protocol):
    """Optional: a service whose settings and users can be changed in memory only, so that a restart discards the changes."""

    async def runtime_changes(self) -> RuntimeChanges:
        """Return what may have been changed since the service started, and refresh its inventory. Raises ActionError."""

    async def reapply(self, changes: RuntimeChanges) -> tuple[str, ...]:
        """Set those of the changes again that a restart has discarded, and describe each without secrets. Raises ActionError."""


@runtime_checkable
class SupportsBackups(Protocol):
    """A service with a continuous archive."""

    def use_backups(self, newest_timeline: int | None) -> None:
        """Tell the service that the backup check maintains its archive, and pass it the newest timeline in the backups.

        The next promotion must use a timeline above `newest_timeline`. None means that there is no backup check.
        """
