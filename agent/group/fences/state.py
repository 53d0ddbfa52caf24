"""Reports which fencing layers are active on this host, and whether the watchdog must stay armed. Read-only."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.command import FollowLeader, RejoinService, RunHooks, StartService
from agent.decision.group import FenceLayer
from agent.decision.view import FenceView, ServiceState
from agent.group.context import ExecutorContext
from agent.group.runtime_state import GroupRuntimeState

LONG_RUNNING_COMMANDS = (StartService, FollowLeader, RejoinService, RunHooks)
"""Commands that may outlast a lease, and never make this node the leader."""


def armed_fences(context: ExecutorContext) -> FenceView:
    """Return the current state of the fences. It is the same object as before if nothing has changed."""
    runtime_state = context.runtime_state
    watchdog = context.watchdog
    kernel = context.kernel
    is_watchdog_alive = watchdog is not None and watchdog.alive
    layers: set[FenceLayer] = set()
    if is_watchdog_alive or context.service is None:
        layers.add(FenceLayer.WATCHDOG)
    if runtime_state.service.state is not ServiceState.PRIMARY or runtime_state.service.sealed:
        layers.add(FenceLayer.SEAL)
    if kernel is not None and kernel.is_working:
        layers.add(FenceLayer.KERNEL)
    epoch = None if kernel is None else kernel.epoch
    problem = context.kernel_unavailable_reason if kernel is None else kernel.problem
    fences = runtime_state.fences
    armed = frozenset(layers)
    if (fences.available, fences.watchdog_alive, fences.kernel_epoch, fences.kernel_problem) == (armed, is_watchdog_alive, epoch, problem):
        return fences
    return replace(fences, available=armed, watchdog_alive=is_watchdog_alive, kernel_epoch=epoch, kernel_problem=problem)


def should_release_watchdog(runtime_state: GroupRuntimeState) -> bool:
    """Return whether to disarm the watchdog, because it still has a deadline although this node has no lease.

    At that deadline it would kill the service, which is now a standby. This can happen if the last renewal arms it after the service was
    stopped for another leader. The watchdog itself verifies that the service does not accept writes before it disarms.
    """
    if runtime_state.held_lease is not None or runtime_state.reading is None or runtime_state.fences.armed_epoch is None:
        return False
    is_not_writable = runtime_state.service.state in (ServiceState.DOWN, ServiceState.STARTING, ServiceState.STANDBY)
    return is_not_writable and all(isinstance(in_flight.command, LONG_RUNNING_COMMANDS) for in_flight in runtime_state.in_flight.values())
