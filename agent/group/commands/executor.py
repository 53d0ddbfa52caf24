"""Runs commands, one at a time per resource and each with a deadline, and records their outcomes in GroupRuntimeState.

EXECUTORS maps each command to its executor (tests/tidy checks that it is complete). Fencing cancels whatever runs on its resource. A
FollowLeader yields to any other command, but is never interrupted during a change: it only stops waiting for streaming to begin. A
RejoinService stops waiting when its leader is replaced. A command that was decided in an epoch older than the highest seen is rejected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

import structlog

from actions.base import ActionAbandoned, ActionError, CancellableWait
from agent.decision import command as kinds
from agent.decision.command import Command, CommandResult, FenceService, FollowLeader, RejoinService, RemoveVips, Resource
from agent.decision.lease import LeaseRecord
from agent.decision.view import InFlight
from agent.group.commands import failsafe, lease, orders, receipts, remote_fence, routing, service, suspension, votes
from agent.group.context import ExecutorContext
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.instant import holder_elapsed_s
from agent.toolkit.waiting import cancel_and_wait

log = structlog.get_logger()

CommandHandler = Callable[[ExecutorContext, Any], Awaitable[str]]
"""An executor. It receives the command type under which it is listed in EXECUTORS."""

EXECUTORS: Mapping[type[Command], CommandHandler] = {
    kinds.BootstrapGroup: lease.bootstrap_group,
    kinds.RenewLease: lease.renew_lease,
    kinds.VacateLease: lease.release_lease,
    kinds.TakeLease: lease.acquire_lease,
    kinds.RecoverGroup: lease.recover_group,
    kinds.ConsentToRecovery: orders.consent_to_recovery,
    kinds.MoveToSite: orders.move_to_site,
    kinds.FinishOrder: orders.finish_order,
    kinds.RequestPromises: failsafe.request_promises,
    kinds.CastVote: votes.cast_vote,
    kinds.ConfirmBootstrap: votes.confirm_bootstrap,
    kinds.FinishIntent: votes.finish_intent,
    kinds.WriteReceipt: receipts.write_receipt,
    kinds.FenceRemotely: remote_fence.fence_remotely,
    kinds.FenceService: service.fence,
    kinds.SuspendService: suspension.suspend,
    kinds.ContinueService: suspension.continue_service,
    kinds.StopService: service.stop,
    kinds.StartService: service.start,
    kinds.StopReceiving: service.stop_receiving,
    kinds.FollowLeader: service.follow,
    kinds.FetchWal: service.fetch_wal,
    kinds.PreparePromotion: service.prepare_promotion,
    kinds.RejoinService: service.rejoin,
    kinds.PromoteService: service.promote,
    kinds.SealService: service.seal,
    kinds.UnsealService: service.unseal,
    kinds.SetSyncNames: service.set_sync_names,
    kinds.DisconnectClients: service.disconnect_clients,
    kinds.AssignVips: routing.assign_vips,
    kinds.RemoveVips: routing.remove_vips,
    kinds.ProbeVips: routing.probe_vips,
    kinds.PointEndpoints: routing.update_endpoints,
    kinds.StopPointingEndpoints: routing.release_endpoints,
    kinds.RunHooks: routing.run_hooks,
}


PREEMPTIVE_COMMANDS = (FenceService, RemoveVips)
"""Commands that establish a safe state. They cancel whatever runs on their resource, and are never rejected as stale."""


@dataclass(frozen=True, slots=True)
class _RunningCommand:
    command: Command
    task: asyncio.Task[None]
    cancellable_wait: CancellableWait


class Executor:
    """Runs the commands of one group. `on_finished` is called when a command ends, and must not block."""

    def __init__(self, context: ExecutorContext, clock: Clock, on_finished: Callable[[CommandResult], None]) -> None:
        self._context = context
        self._clock = clock
        self._on_finished = on_finished
        self._running: dict[Resource, tuple[_RunningCommand, ...]] = {}
        self._last_number = 0

    def start(self, command: Command) -> bool:
        """Start a command in a new task, and return False instead if another command is using the same resource.

        If the command cancels running commands, its task first waits for them to end.
        """
        running = tuple(entry for entry in self._running.get(command.resource, ()) if not entry.task.done())
        if isinstance(command, PREEMPTIVE_COMMANDS):
            for entry in running:
                entry.task.cancel()
        elif running:
            last = running[-1]
            if not isinstance(last.command, FollowLeader):
                return False
            last.cancellable_wait.cancel(f"stopped following {last.command.leader} because a newer command took over")
        self._last_number += 1
        self._context.runtime_state.in_flight[self._last_number] = InFlight(command, self._clock.now())
        predecessors = {entry.task for entry in running}
        cancellable_wait = CancellableWait()
        task = asyncio.create_task(
            self._run(self._last_number, command, predecessors, cancellable_wait), name=f"command {command.stored_as}"
        )
        self._running[command.resource] = (*running, _RunningCommand(command, task, cancellable_wait))
        return True

    async def _run(self, number: int, command: Command, predecessors: set[asyncio.Task[None]], cancellable_wait: CancellableWait) -> None:
        """Run one command and record its outcome. Raises only if it is cancelled, and records that as its outcome too."""
        started = self._clock.now()
        error: Exception | None = None
        succeeded = False
        sentence = "cancelled by fencing, VIP removal or agent shutdown"
        try:
            if predecessors:
                async with cancellable_wait.scope():
                    await asyncio.wait(predecessors)
            self._reject_stale(command)
            if isinstance(command, FollowLeader | RejoinService):
                self._context.leader_wait = cancellable_wait
            log.debug("command.started", command=command.stored_as)
            sentence = await EXECUTORS[type(command)](self._context, command)
            succeeded = True
        except (QuorateError, ActionError) as failure:
            error = failure
            sentence = str(failure)
        except Exception as failure:
            error = failure
            sentence = f"internal error in the agent ({type(failure).__name__}); see the agent's log"
            log.exception("command.broke", command=command.stored_as)
        finally:
            ended = self._clock.now()
            runtime_state = self._context.runtime_state
            runtime_state.in_flight.pop(number, None)
            if not isinstance(error, ActionAbandoned):  # must not count as a failure under the next leader
                runtime_state.note_outcome(command, succeeded, ended, sentence)
            self._on_finished(CommandResult(command, succeeded, sentence, holder_elapsed_s(started, ended), error))

    def _reject_stale(self, command: Command) -> None:
        """Raise ActionError for a service or VIP command from an older epoch. Fencing and VIP removal are never stale."""
        highest_epoch = self._context.runtime_state.highest_seen.epoch
        guarded_resources = (Resource.SERVICE, Resource.ROUTES)
        if command.epoch < highest_epoch and command.resource in guarded_resources and not isinstance(command, PREEMPTIVE_COMMANDS):
            raise ActionError(f"the command from epoch {command.epoch} is obsolete because epoch {highest_epoch} has begun")

    def cancel(self, *command_types: type[Command]) -> None:
        """Cancel the running commands of these kinds, as fencing would."""
        for running in self._running.values():
            for entry in running:
                if isinstance(entry.command, command_types):
                    entry.task.cancel()

    def abandon_outdated_rejoin(self, record: LeaseRecord) -> None:
        """Stop a rejoin from waiting for a leader that has been replaced. The server may need WAL that only the new one can send."""
        for entry in self._running.get(Resource.SERVICE, ()):
            command = entry.command
            if isinstance(command, RejoinService) and record.epoch > command.epoch and record.holder != command.leader:
                entry.cancellable_wait.cancel(f"stopped waiting for {command.leader} because {record.holder} has become the leader")

    @property
    def tasks(self) -> list[asyncio.Task[None]]:
        """The tasks of the commands that have not ended yet."""
        return [entry.task for running in self._running.values() for entry in running if not entry.task.done()]

    async def finish(self, timeout_s: float) -> None:
        """Wait up to `timeout_s` for the running commands, then cancel the rest. Used when the agent stops cleanly."""
        tasks = self.tasks
        if not tasks:
            return
        _, unfinished = await asyncio.wait(tasks, timeout=timeout_s)
        await cancel_and_wait(*unfinished, timeout_s=timeout_s)
