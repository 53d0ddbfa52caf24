"""The agent's entry point for alerts. It always receives them, and loads the remediator only if remediations are configured."""

from __future__ import annotations

from dataclasses import replace

from agent.configuration.model import Configuration
from agent.coordination.coordinator import Refused
from agent.coordination.remediation_runs import KEY_PREFIX, PAUSE_KEY, STEP_GUARD_KEY, StoredPause, parse_runs, write_operation
from agent.coordination.values import encode
from agent.decision.event_kind import EventKind
from agent.decision.transaction import Operation, Verb
from agent.monitoring.context import SubsystemContext
from agent.monitoring.silences import Silences
from agent.operations.groups import GroupOperations
from agent.policies.alert_matching import MatchedAlerts
from agent.policies.alert_message import AlertMessage
from agent.remediation.intake import AlertIntake
from agent.reporting.remediation_status import REMOVED, remediation_statuses
from agent.reporting.status import RemediationsStatus, RemediationStatus
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.errors import CoordinationRefused
lazy from agent.remediation.remediator import Remediator

TIMEOUT_S = 5.0


class Remediations:
    """Remediations on one node."""

    def __init__(self, context: SubsystemContext, groups: GroupOperations, silences: Silences) -> None:
        self._context = context
        self._remediator_args = (context, groups, silences)
        self.intake = AlertIntake(context.clock, context.coordinator, context.audit)
        self._remediator: Remediator | None = None
        self._names: frozenset[str] = frozenset()

    async def reconfigure(self, configuration: Configuration) -> None:
        """Apply a new configuration, and start the remediator if this is the first one with remediations."""
        self.intake.reconfigure(configuration)
        self._names = frozenset(configuration.remediations)
        if self._remediator is None and configuration.remediations:
            await import_in_thread("agent.remediation.remediator")
            self._remediator = Remediator(*self._remediator_args)
        if self._remediator is not None:
            self._remediator.reconfigure(configuration)

    async def receive(self, message: AlertMessage) -> MatchedAlerts:
        """Record the remediations that the alerts trigger, without running them yet."""
        return await self.intake.receive(message)

    async def runs(self) -> tuple[RemediationStatus, ...]:
        """Return the newest run of each remediation on each node. Raises CoordinationError."""
        return remediation_statuses(parse_runs(await self._context.coordinator.read(KEY_PREFIX, TIMEOUT_S)), self._names)

    @property
    def status(self) -> RemediationsStatus | None:
        """The open runs and the pause state, from memory, or None if no remediation is configured."""
        return None if self._remediator is None else self._remediator.status

    async def pause(self, operator: str, reason: str, *, is_paused: bool) -> None:
        """Pause or resume remediations. While they are paused, no node starts a step. Raises CoordinationError."""
        if is_paused:
            change = Operation(Verb.SET, PAUSE_KEY, value=encode(StoredPause(operator, reason, self._context.clock.wall_s())))
        else:
            entry = (await self._context.coordinator.read(PAUSE_KEY, TIMEOUT_S)).entries.get(PAUSE_KEY)
            if entry is None:
                raise CoordinationRefused("remediations are not paused")
            change = Operation(Verb.DELETE_CAS, PAUSE_KEY, index=entry.index)
        bump_step_key = Operation(Verb.SET, STEP_GUARD_KEY, value=b'"%s"' % self._context.clock.nonce().encode())
        if isinstance(await self._context.coordinator.transact((change, bump_step_key), TIMEOUT_S), Refused):
            raise CoordinationRefused("the pause was changed concurrently; check its state and try again")
        kind = EventKind.REMEDIATION_PAUSED if is_paused else EventKind.REMEDIATION_RESUMED
        self._context.audit.note(kind, None, None, f"{operator}: {reason or 'no reason given'}")

    async def approve(self, identity: str, operator: str) -> None:
        """Approve a run that is waiting for approval. Its conditions are evaluated again before a step starts.

        Raises CoordinationRefused if the run does not exist or is not waiting.
        """
        runs = parse_runs(await self._context.coordinator.read(KEY_PREFIX, TIMEOUT_S))
        match = next(((run_key, stored) for run_key, stored in runs.items() if stored.run.identity == identity), None)
        if match is None:
            raise CoordinationRefused(f"run {identity} does not exist or has been replaced")
        run_key, stored = match
        if run_key[0] not in self._names:
            raise CoordinationRefused(f"the run is not waiting for approval ({REMOVED})")
        if stored.run.end is not None or not stored.run.is_asking:
            raise CoordinationRefused(f"the run is not waiting for approval ({stored.run.sentence or 'it continues automatically'})")
        approved = replace(stored.run, is_asking=False, approved_by=operator, sentence=f"approved by {operator}")
        if isinstance(await self._context.coordinator.transact((write_operation(*run_key, approved, stored.index),), TIMEOUT_S), Refused):
            raise CoordinationRefused("the run was changed concurrently; check its state and try again")
        self._context.audit.note(
            EventKind.REMEDIATION_APPROVED, None, None, f"{operator} approved remediation {run_key[0]} for {run_key[1]}", run=identity
        )

    async def stop(self) -> None:
        """Stop the remediator, so that no further step starts."""
        if self._remediator is not None:
            await self._remediator.stop()
