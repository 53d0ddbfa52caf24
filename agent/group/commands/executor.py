"""Runs commands, one at a time per resource and each with a deadline, and records their outcomes in GroupRuntimeState.

EXECUTORS maps each command to its executor (tests/tidy checks that it is complete). Fencing cancels whatever runs on its resource. A
FollowLeader yields to any other command, but is never interrupted during a change: it only stops waiting for streaming to begin. A command
that was decided in an epoch older than the highest seen is rejected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any

import structlog

from actions.base import ActionAbandoned, ActionError, CancellableWait
from agent.decision import command as kinds
from agent.decision.command import Command, DropVips, FenceService, Finished, FollowLeader, Resource
from agent.decision.view import InFlight
from agent.group.commands import failsafe, followers, lease, orders, receipts, remote_fence, service, votes
from agent.group.tools import ExecutorContext
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.instant import holder_elapsed_s

log = structlog.get_logger()

Run = Callable[[ExecutorContext, Any], Awaitable[str]]
"""An executor. It receives the command type under which it is listed in EXECUTORS."""

EXECUTORS: Mapping[type[Command], Run] = {
    kinds.FormGroup: lease.form_group,
    kinds.RenewLease: lease.renew_lease,
    kinds.VacateLease: lease.vacate_lease,
    kinds.TakeLease: lease.take_lease,
    kinds.RecoverGroup: lease.recover_group,
    kinds.ConsentToRecovery: orders.consent_to_recovery,
    kinds.MoveToSite: orders.move_to_site,
    kinds.FinishOrder: orders.finish_order,
    kinds.AskPromises: failsafe.ask_promises,
    kinds.CastVote: votes.cast_vote,
    kinds.AgreeToForm: votes.give_word,
    kinds.FinishIntent: votes.finish_intent,
    kinds.WriteReceipt: receipts.write_receipt,
    kinds.FenceRemotely: remote_fence.fence_remotely,
    kinds.FenceService: service.fence,
    kinds.StopService: service.stop,
    kinds.StartService: service.start,
    kinds.StopReceiving: service.stop_receiving,
    kinds.FollowLeader: service.follow,
    kinds.RejoinService: service.rejoin,
    kinds.PromoteService: service.promote,
    kinds.SealService: service.seal,
    kinds.UnsealService: service.unseal,
    kinds.SetSyncNames: service.set_sync_names,
    kinds.DisconnectClients: service.disconnect_clients,
    kinds.RaiseVips: followers.raise_vips,
    kinds.DropVips: followers.drop_vips,
    kinds.ProbeVips: followers.probe_vips,
    kinds.PointSignposts: followers.point_signposts,
    kinds.RestSignposts: followers.rest_signposts,
    kinds.RunHooks: followers.run_hooks,
}


GOES_FIRST = (FenceService, DropVips)
"""Commands that establish a safe state. They cancel whatever runs on their resource, and are never rejected as stale."""


@dataclass(frozen=True, slots=True)
class _Running:
    command: Command
    task: asyncio.Task[None]
    patience: CancellableWait


class Executor:
    """Runs the commands of one group. `on_finished` is called when a command ends, and must not block."""

    def __init__(self, tools: ExecutorContext, clock: Clock, on_finished: Callable[[Finished], None]) -> None:
        self._tools = tools
        self._clock = clock
        self._on_finished = on_finished
        self._running: dict[Resource, tuple[_Running, ...]] = {}
        self._next = 0

    def start(self, command: Command) -> bool:
        """Start a command, or return False if its resource is busy. The command first waits for those that it displaced to end."""
        running = tuple(one for one in self._running.get(command.resource, ()) if not one.task.done())
        if isinstance(command, GOES_FIRST):
            for one in running:
                one.task.cancel()
        elif running:
            last = running[-1]
            if not isinstance(last.command, FollowLeader):
                return False
            last.patience.end(f"stopped following {last.command.leader} because a newer command took over")
        self._next += 1
        self._tools.knowledge.in_flight[self._next] = InFlight(command, self._clock.now())
        before = {one.task for one in running}
        patience = CancellableWait()
        task = asyncio.create_task(self._run(self._next, command, before, patience), name=f"command {command.stored_as}")
        self._running[command.resource] = (*running, _Running(command, task, patience))
        return True

    async def _run(self, number: int, command: Command, before: set[asyncio.Task[None]], patience: CancellableWait) -> None:
        """Run one command and record its outcome. Raises only if it is cancelled, and records that as its outcome too."""
        began = self._clock.now()
        error: Exception | None = None
        ok = False
        sentence = "cancelled by fencing, VIP removal or agent shutdown"
        try:
            if before:
                async with patience.lasts():
                    await asyncio.wait(before)
            self._refuse_stale(command)
            if isinstance(command, FollowLeader):
                self._tools.patience = patience
            log.debug("command.started", command=command.stored_as)
            sentence = await EXECUTORS[type(command)](self._tools, command)
            ok = True
        except (QuorateError, ActionError) as failure:
            error = failure
            sentence = str(failure)
        except Exception as failure:
            error = failure
            sentence = f"internal error in the agent ({type(failure).__name__}); see the agent's log"
            log.exception("command.broke", command=command.stored_as)
        finally:
            ended = self._clock.now()
            knowledge = self._tools.knowledge
            knowledge.in_flight.pop(number, None)
            if not isinstance(error, ActionAbandoned):  # must not count as a failure under the next leader
                knowledge.note_outcome(command, ok, ended, sentence)
            self._on_finished(Finished(command, ok, sentence, holder_elapsed_s(began, ended), error))

    def _refuse_stale(self, command: Command) -> None:
        """Raise ActionError for a service or VIP command from an older epoch. Fencing and VIP removal are never stale."""
        newest = self._tools.knowledge.high.epoch
        guarded = (Resource.SERVICE, Resource.ROUTES)
        if command.epoch < newest and command.resource in guarded and not isinstance(command, GOES_FIRST):
            raise ActionError(f"the command from epoch {command.epoch} is obsolete because epoch {newest} has begun")

    def cancel(self, *kinds_of_command: type[Command]) -> None:
        """Cancel the running commands of these kinds, as fencing would."""
        for running in self._running.values():
            for one in running:
                if isinstance(one.command, kinds_of_command):
                    one.task.cancel()

    @property
    def tasks(self) -> list[asyncio.Task[None]]:
        """The tasks of the commands that have not ended yet."""
        return [one.task for running in self._running.values() for one in running if not one.task.done()]

    async def finish(self, within_s: float) -> None:
        """Wait up to `timeout_s` for the running commands, then cancel the rest. Used when the agent stops cleanly."""
        tasks = self.tasks
        if not tasks:
            return
        _, late = await asyncio.wait(tasks, timeout=within_s)
        for task in late:
            task.cancel()
        if late:
            await asyncio.wait(late, timeout=within_s)
