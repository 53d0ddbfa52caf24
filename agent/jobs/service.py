"""The agent's entry point for jobs. It loads the runner only when a job is configured, open or requested."""

from __future__ import annotations

import asyncio
import os

from agent.configuration.model import Configuration
from agent.jobs.host import Host
from agent.reporting.backup_status import BackupStatus
from agent.reporting.job_status import JobsStatus
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.threads import in_thread
lazy from agent.jobs.backups.check import BackupCheck
lazy from agent.jobs.control import JobControl
lazy from agent.jobs.runner import JobRunner


class Jobs:
    """Jobs on one node."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self._loading: asyncio.Task[None] | None = None
        self._runner: JobRunner | None = None
        self._announced: set[str] = set()
        self._backup_checks: dict[str, BackupCheck] = {}

    async def reconfigure(self, configuration: Configuration) -> None:
        """Use this configuration from now on."""
        self.host.configuration = configuration
        groups = [group for name, group in configuration.groups.items() if self.host.groups.has_group(name)]
        if self._runner is not None:
            self._runner.reconfigure()
        elif (
            self.host.splits
            or any(group.backups or group.drills or (group.has_external_failover and group.client) for group in groups)
            or await in_thread(self._has_leftovers)
        ):
            self._load()
        await self._sync_backup_checks([name for name in self.host.loops if configuration.groups[name].backups is not None])

    async def _sync_backup_checks(self, groups: list[str]) -> None:
        for name in self._backup_checks.keys() - groups:
            await self._backup_checks.pop(name).stop()
        for name in groups:
            if name not in self._backup_checks:
                module = await import_in_thread("agent.jobs.backups.check")
                self._backup_checks[name] = module.BackupCheck(self.host, name, self.control, lambda: self.status)
            await self._backup_checks[name].start()

    def _has_leftovers(self) -> bool:
        directory = self.host.directory / "jobs"
        return os.access(directory, os.R_OK) and any(directory.glob("*.json"))

    def poll_markers(self) -> None:
        """Wake the job runner if the set of open jobs has changed.

        The set is taken from the job markers that the groups and traffic splits have already read from the coordinator.
        """
        markers = (self.host.groups.open_job(name) for name in self.host.loops)
        announced = {marker.identity for marker in markers if marker is not None}
        announced |= {split.keys.shared.open_job for split in self.host.splits.values() if split.keys is not None} - {""}
        if announced != self._announced:
            self._announced = announced
            self._load()
            if self._runner is not None:
                self._runner.wake()

    def _load(self) -> asyncio.Task[None]:
        async def load() -> None:
            self._runner = (await import_in_thread("agent.jobs.runner")).JobRunner(self.host)

        self._loading = self._loading or asyncio.create_task(load(), name="load the job runner")
        return self._loading

    async def control(self) -> JobControl:
        await asyncio.shield(self._load())
        assert self._runner is not None
        return self._runner.control

    @property
    def status(self) -> JobsStatus:
        """Return the last known status of the jobs, without any I/O."""
        return JobsStatus() if self._runner is None else self._runner.status()

    @property
    def backups(self) -> tuple[BackupStatus, ...]:
        """Return the last known status of the backups, without any I/O."""
        return tuple(check.status for _, check in sorted(self._backup_checks.items()))

    def drill_note(self, group: str) -> str:
        return self.status.drill_note(group)

    def backup_problem(self, group: str) -> str | None:
        """Return the `member_problem` of the group's backup check, or None if it has not started."""
        check = self._backup_checks.get(group)
        return None if check is None else check.member_problem

    async def stop(self) -> None:
        await self._sync_backup_checks([])
        if self._loading is not None:
            self._loading.cancel()
        if self._runner is not None:
            await self._runner.stop()
