"""Reports which fencing layers are active on this host, and whether the watchdog must stay armed. Read-only."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.command import FollowLeader, RejoinService, RunHooks, StartService
from agent.decision.group import FenceLayer
from agent.decision.view import FenceView, ServiceState
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext

LASTING = (StartService, FollowLeader, RejoinService, RunHooks)
"""Commands that may outlast a lease, and never make this node the leader."""


def standing_now(tools: ExecutorContext) -> FenceView:
    """Return the current state of the fences. It is the same object as before if nothing has changed."""
    knowledge = tools.knowledge
    watchdog = tools.watchdog
    kernel = tools.kernel
    alive = watchdog is not None and watchdog.alive
    standing: set[FenceLayer] = set()
    if alive or tools.service is None:
        standing.add(FenceLayer.WATCHDOG)
    if knowledge.service.state is not ServiceState.PRIMARY or knowledge.service.sealed:
        standing.add(FenceLayer.SEAL)
    if kernel is not None and kernel.stands:
        standing.add(FenceLayer.KERNEL)
    epoch = None if kernel is None else kernel.epoch
    problem = tools.kernel_absence if kernel is None else kernel.problem
    fences = knowledge.fences
    stand = frozenset(standing)
    if (fences.standing, fences.watchdog_alive, fences.kernel_epoch, fences.kernel_problem) == (stand, alive, epoch, problem):
        return fences
    return replace(fences, standing=stand, watchdog_alive=alive, kernel_epoch=epoch, kernel_problem=problem)


def needs_no_deadline(knowledge: GroupRuntimeState) -> bool:
    """Return whether the watchdog is still armed although this node has no lease. It would then kill the new standby.

    The last renewal may arm it after the service was stopped for another leader. The watchdog itself verifies that the service does not
    accept writes before it disarms.
    """
    if knowledge.tenure is not None or knowledge.reading is None or knowledge.fences.armed_epoch is None:
        return False
    is_none_writable = knowledge.service.state in (ServiceState.DOWN, ServiceState.STARTING, ServiceState.STANDBY)
    return is_none_writable and all(isinstance(flight.command, LASTING) for flight in knowledge.in_flight.values())
