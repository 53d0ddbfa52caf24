"""The reports about a group's backups that its nodes exchange through the coordinator.

The leader writes the status, and may ask one member at a time for WAL files. Each member writes whether it is set up for backups.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass

from agent.coordination.coordinator import Coordinator, Snapshot
from agent.coordination.values import decode, encode
from agent.coordination.watch import Then, watch
from agent.decision.transaction import Operation, Verb
from agent.reporting.backup_status import BackupStatus
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.repeated_warning import RepeatedWarning

WATCH_TIMEOUT_S = 30.0
WRITE_TIMEOUT_S = 5.0
READ_GAP_S = 0.05
STALE_S = 120.0


@dataclass(frozen=True, slots=True)
class FileRequest:
    """A request that `node` archive those of `files` that it has.

    Only one member is asked at a time, because two members that sent the same file at once could damage it.
    """

    identity: str
    node: str
    files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class LeaderReport:
    """The backup status that the leader publishes. It is rewritten well within `STALE_S`."""

    status: BackupStatus
    wall_s: float
    request: FileRequest | None = None
    since: Mapping[str, float] | None = None
    """The result of `in_effect_since`, which the next leader continues."""


@dataclass(frozen=True, slots=True)
class MemberReport:
    """A member's report: its setup problem, the ID of the last request that it completed, and how many files it archived for that."""

    problem: str = ""
    answered: str = ""
    supplied: int = 0


class ReportStore:
    """One group's backup reports, as last read from the coordinator."""

    def __init__(self, group: str, coordinator: Coordinator, clock: Clock) -> None:
        self._coordinator = coordinator
        self._clock = clock
        self._key_prefix = f"_backups/{group}/"
        self._warning = RepeatedWarning("backups.not_read", group, clock)
        self._changed_at: Instant | None = None
        self.leader: LeaderReport | None = None
        self.members: dict[str, MemberReport] = {}

    @property
    def is_stale(self) -> bool:
        return self._changed_at is None or observer_elapsed_s(self._changed_at, self._clock.now()) > STALE_S

    async def watch(self) -> None:
        await watch(self._coordinator, self._key_prefix, self._on_snapshot, self._warning, timeout_s=WATCH_TIMEOUT_S)

    async def _on_snapshot(self, snapshot: Snapshot) -> Then:
        values = {key.removeprefix(self._key_prefix): entry.value for key, entry in snapshot.entries.items()}
        reports = {key.removeprefix("members/"): decode(MemberReport, value) for key, value in values.items() if key.startswith("members/")}
        self.members = {node: report for node, report in reports.items() if report is not None}
        leader = decode(LeaderReport, values["leader"]) if "leader" in values else None
        if leader is not None and leader != self.leader:
            # Only a report that was there before this agent started has to be dated by the wall clock.
            is_old = self.leader is None and self._clock.wall_s() - leader.wall_s > STALE_S
            self.leader = leader
            self._changed_at = None if is_old else self._clock.now()
        await asyncio.sleep(READ_GAP_S)
        return Then.WAIT

    async def write_leader(self, report: LeaderReport) -> bool:
        self.leader = report
        self._changed_at = self._clock.now()
        return await self._write("leader", report)

    async def write_member(self, node: str, report: MemberReport) -> bool:
        return await self._write(f"members/{node}", report)

    async def _write(self, key: str, report: object) -> bool:
        try:
            await self._coordinator.transact((Operation(Verb.SET, f"{self._key_prefix}{key}", value=encode(report)),), WRITE_TIMEOUT_S)
        except CoordinationError:
            return False
        return True
