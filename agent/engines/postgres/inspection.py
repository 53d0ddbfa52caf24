"""Examines the local Postgres in the background, for its findings and its inventory.

Each examination has its own loop and connection, so that a slow one neither delays another nor makes the server look unresponsive.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path

import psycopg

from actions.base import ActionError, ActionTimeout
from actions.instance_process import runs_old_binary
from actions.postgres.archive import START_RESTORE_TIMEOUT_S, configured_restore_command, latest_timeline
from actions.postgres.files import renew_passfile
from actions.postgres.instance import PostgresInstance, Upstream
from actions.postgres.offline import read_setting
from actions.postgres.session import PostgresSession, error_summary
from actions.postgres.slots import claim_slots, copy_slots, drop_slots_of_former_members
from agent.decision.findings import MAX_PUBLISHED, STARTING, Finding, Source, fault
from agent.decision.view import Inventory, ServiceState, ServiceView
from agent.engines.postgres.commit_settings import CommitSettings
from agent.engines.postgres.inventory import read_inventory
from agent.engines.postgres.managed_settings import ManagedSettings
from agent.engines.postgres.reader import PostgresReader, target_of
from agent.engines.postgres.streams import impostor_warning
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.restarting import repeat
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread
from checks.base import RunLog
from checks.network import ProbeFailed, Progress
from checks.postgres.client import Connection, connect
from checks.postgres.facts import PostgresFacts
from checks.postgres.maintenance import maintenance_findings, read_maintenance_facts

TIMEOUT_S = 10.0
RELOAD_SETTLE_S = 0.5
"""The inventory is read this long after the last reload, so that it does not compete with a promotion, which reloads too."""
RESPONDING = (ServiceState.PRIMARY, ServiceState.STANDBY)
MAINTENANCE = "maintenance"
"""The examination without which the server does not count as healthy."""

Examination = Callable[[PostgresFacts], Awaitable[list[Finding]]]
_fault = partial(fault, Source.SERVER)


class Inspection:
    """The examinations of one instance, and their last results."""

    def __init__(
        self,
        instance: PostgresInstance,
        upstreams: Mapping[str, Upstream],
        reader: PostgresReader,
        settings: ManagedSettings,
        commit_settings: CommitSettings,
    ) -> None:
        self._instance = instance
        self._upstreams = upstreams
        self._reader = reader
        self._settings = settings
        self._commit_settings = commit_settings
        self._examinations: dict[str, Examination] = {
            "password_file": self._renew_password,
            "kept_slots": self._keep_slots,
            "archive": self._check_archive,
            MAINTENANCE: self._check_maintenance,
        }
        self._due = {name: asyncio.Event() for name in self._examinations}
        self._results: dict[str, list[Finding]] = {MAINTENANCE: [STARTING]}
        self._view = ServiceView(ServiceState.DOWN)
        self._facts: PostgresFacts | None = None
        self._reloaded_at: Instant | None = None
        """When the server was seen to start or to reload its configuration, if the inventory has not been read since."""
        self.inventory: Inventory | None = None
        self.archived_timeline = 0
        self._keeping_slots = asyncio.Lock()
        self.uncopied_slots: tuple[str, ...] | None = None
        """The primary's physical slots of which this standby has no usable copy."""

    def start(self) -> list[asyncio.Task[None]]:
        return [repeat(partial(self._examine, name), f"examine Postgres ({name})", due) for name, due in self._due.items()]

    def examine_soon(self) -> None:
        self._due[MAINTENANCE].set()

    def observe(self, view: ServiceView) -> None:
        """Record a poll of the server, and wake the examinations that it has outdated."""
        if view.state is not self._view.state and not (view.state in RESPONDING and self._view.state in RESPONDING):
            for due in self._due.values():
                due.set()
        if view.receiving and (not self._view.receiving or view.upstream != self._view.upstream):
            self._due["kept_slots"].set()
        if view.state in (ServiceState.DOWN, ServiceState.STARTING):
            self.inventory = None  # a restart applies the pending settings
        now = SystemClock().now()
        facts = self._reader.last_facts
        if self._facts is not None and facts is not None and self._facts.configuration_loaded != facts.configuration_loaded:
            self._reloaded_at = now
        elif self._reloaded_at is not None and observer_elapsed_s(self._reloaded_at, now) >= RELOAD_SETTLE_S:
            self._reloaded_at = None
            self.examine_soon()
        self._view = view
        self._facts = facts

    def findings(self, archive_gap: str) -> tuple[Finding, ...]:
        """Return what is wrong with the server, if it responds."""
        if self._view.state not in RESPONDING:
            return ()
        sentences = {
            "impersonated_standby": impostor_warning(self._view.impersonated),
            "weak_durability": self._commit_settings.warning,
            "archive_gap": archive_gap,
        }
        current = (_fault(name, sentence) for name, sentence in sentences.items() if sentence)
        return tuple(chain(self._view.findings, current, *self._results.values()))[:MAX_PUBLISHED]

    async def _examine(self, name: str) -> None:
        if self._view.state in RESPONDING and self._facts is not None:
            try:
                self._results[name] = await self._examinations[name](self._facts)
            except (ActionError, psycopg.Error, ProbeFailed, TimeoutError) as error:
                self._results[name] = [self._unknown(name, error)]
        elif name == MAINTENANCE and self._view.state in (ServiceState.STARTING, ServiceState.UNKNOWN, ServiceState.HUNG):
            await self._settings.reconcile()  # the settings may be why it does not respond

    def _unknown(self, name: str, error: Exception) -> Finding:
        """Return the result of an examination that could not run. It does not end a fault that the last one found."""
        unresolved = [finding for finding in self._results.get(name, ()) if finding.degrades or finding.is_pending]
        finding = _fault(name, f"the {name} test could not run ({clean(str(error)) or 'it timed out'})")
        since_wall_s = next((last.since_wall_s for last in unresolved if last.since_wall_s), SystemClock().wall_s())
        return replace(finding, since_wall_s=since_wall_s).as_unknown(is_pending=bool(unresolved) or name == MAINTENANCE)

    async def _renew_password(self, _: PostgresFacts) -> list[Finding]:
        """Update the password file, which the WAL receiver reads each time it connects."""
        try:
            await in_thread(renew_passfile, self._instance)
        except (ActionError, OSError) as error:
            sentence = f"cannot update the password file for replication user {self._instance.replication.user}: {error}"
            return [_fault("outdated_password_file", sentence)]
        return []

    async def _keep_slots(self, facts: PostgresFacts) -> list[Finding]:
        """Maintain the slots of a primary, or a standby's copies. The precondition `physical_slots` reports a missing copy."""
        upstream = self._upstreams.get(self._view.upstream or "") if self._view.receiving else None
        async with self._keeping_slots, PostgresSession(self._instance) as session:
            if facts.in_recovery:
                try:
                    self.uncopied_slots = None if upstream is None else await copy_slots(self._instance, session, upstream)
                except ActionError, OSError, psycopg.Error:
                    self.uncopied_slots = None
                return []
            self.uncopied_slots = ()
            await drop_slots_of_former_members(session, (self._instance.node, *self._upstreams))
            try:
                await claim_slots(self._instance, session)
            except (ActionError, OSError, psycopg.Error) as error:
                if self._instance.kept_slots:
                    return [_fault("slots_not_kept", f"cannot create the replication slots in keep_slots: {error_summary(error)}")]
        return []

    async def refresh_slots(self) -> None:
        await self._examine("kept_slots")

    async def _check_maintenance(self, facts: PostgresFacts) -> list[Finding]:
        settings_warning = await self._settings.warning()
        async with asyncio.timeout(TIMEOUT_S), await connect(target_of(self._instance), Progress(RunLog())) as connection:
            await self._commit_settings.read(connection, TIMEOUT_S)
            maintenance = await read_maintenance_facts(connection, TIMEOUT_S)
            self._reader.refusals.transaction_age = maintenance.oldest_transaction
            with contextlib.suppress(ProbeFailed):  # an unreadable pg_hba.conf must not hide the other findings
                self.inventory = replace(await self._read_inventory(connection, facts), settings_warning=settings_warning)
        return [_fault(str(found.cause), found.sentence) for found in maintenance_findings(maintenance)]

    async def refresh_inventory(self) -> None:
        """Read the inventory now, without the other examinations. After a failure, the last one remains."""
        if (facts := self._facts) is None:
            return
        with contextlib.suppress(ActionError, ProbeFailed):
            async with await connect(target_of(self._instance), Progress(RunLog())) as connection:
                inventory = await self._read_inventory(connection, facts)
            if self.inventory is not None:
                self.inventory = replace(inventory, settings_warning=self.inventory.settings_warning)

    async def _read_inventory(self, connection: Connection, facts: PostgresFacts) -> Inventory:
        read_minimums = self._reader.minimum_settings if facts.in_recovery else None
        inventory = await read_inventory(connection, TIMEOUT_S, read_minimums, self._next_value)
        has_old_binary = await in_thread(runs_old_binary, self._reader.server.main_pid(), (self._instance.bin_dir or Path()) / "postgres")
        return replace(inventory, has_old_binary=has_old_binary, has_fallen_back=bool(await self._settings.start_failure()))

    async def _next_value(self, name: str) -> str:
        """Return the value of a setting at the next start, or "" if the files have an error."""
        with contextlib.suppress(ActionError):
            return await read_setting(self._instance, name)
        return ""

    async def _check_archive(self, facts: PostgresFacts) -> list[Finding]:
        """Check that the WAL archive responds, and record its latest timeline."""
        async with PostgresSession(self._instance) as session:
            command = await configured_restore_command(self._instance, session)
        if not command:
            return []
        try:
            latest = self.archived_timeline = await latest_timeline(self._instance, command, facts.timeline)
        except ActionTimeout:
            if not facts.in_recovery:
                raise
            sentence = f"restore_command did not finish within {START_RESTORE_TIMEOUT_S:g} s, which can delay a failover"
            return [_fault("slow_archive", f"{sentence}. Check this host's access to the WAL archive")]
        if facts.in_recovery or latest == facts.timeline or self._facts is None or self._facts.timeline != facts.timeline:
            return []
        sentence = (
            f"the WAL archive contains timeline {latest}, which this group never used, and a restore to latest would follow it."
            " Turn off archive_mode in test restores, and remove that timeline from the archive or switch over"
        )
        return [_fault("foreign_timeline", sentence)]
