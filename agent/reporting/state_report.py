"""Describes a node's state in a group, and the action that the agent is taking, for the log and the status document.

The text reports facts and names the nodes. It never quotes a rule: `quorate explain` lists those.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.command import (
    BootstrapGroup,
    Command,
    FenceRemotely,
    FenceService,
    FetchWal,
    FollowLeader,
    PromoteService,
    RecoverGroup,
    RejoinMode,
    RejoinService,
    StartService,
    StopService,
    TakeLease,
    VacateLease,
)
from agent.decision.decide import Decision
from agent.decision.rules import CRASH_CAUSES
from agent.decision.situation import Situation
from agent.decision.view import ServiceState, View
from agent.decision.wording import primary_name, service_name, state_text
from agent.toolkit.instant import observer_elapsed_s

ROUTINE = frozenset(
    {
        *(Situation.LEADING, Situation.FOLLOWING, Situation.WITNESSING, Situation.UNFORMED, Situation.PROMOTING),
        *(Situation.STEPPING_DOWN, Situation.REJOINING, Situation.VACANT, Situation.PAUSED),
    }
)
"""States that are part of normal operation. The others are logged as warnings."""

_STATE_TEXTS: Mapping[Situation, str] = {
    Situation.BLIND: "{node} cannot reach the coordinator",
    Situation.STRAY_PRIMARY: "{service} on {node} accepts writes without a lease",
    Situation.LATE: "the lease of {node} has expired, but {service} may still accept writes",
    Situation.SUSPENDED: "{service} on {node} is suspended until its expired lease is renewed or taken over",
    Situation.LEADING: "{node} holds the lease and is the {primary}",
    Situation.FAILSAFE: "{node} cannot renew its lease in the coordinator, and remains the {primary} in failsafe mode",
    Situation.PROMOTING: "{node} holds the lease, but {service} is not promoted yet",
    Situation.HUNG: "{service} on {node} is not responding",
    Situation.UNFENCED: "a required fencing layer is not available for {service} on {node}",
    Situation.STEPPING_DOWN: "{node} is stepping down for a switchover or a shutdown",
    Situation.FOLLOWING: "{node} follows the {primary} {holder}",
    Situation.WITNESSING: "{node} is a witness, and monitors the {primary} {holder}",
    Situation.SILENT: "{holder} has not renewed its lease for more than half of the ttl",
    Situation.CALLED_UNUSABLE: "{service} on {holder} is down according to a quorum",
    Situation.FORCE_HELD: "{service} on {holder} is down according to a quorum, but forced takeover is suspended after recent ones",
    Situation.VACANT: "{holder} released its lease after fencing",
    Situation.EXPIRED: "the lease of {holder} has expired",
}
_ACTIONS: Mapping[type[Command], str] = {
    FenceService: "fencing {it}",
    StopService: "stopping {it}",
    FenceRemotely: "fencing the former primary remotely",
    VacateLease: "releasing the lease",
    TakeLease: "taking the lease",
    RecoverGroup: "writing the new lease",
    BootstrapGroup: "creating the lease key",
    FetchWal: "fetching the last WAL from another standby",
    PromoteService: "promoting {it}",
    StartService: "starting {it} read-only",
}
"""The descriptions of the actions, the most important first."""


def state_report(view: View, decision: Decision) -> str:
    """Describe the state and the current action, for example `PostgreSQL on pg1 crashed; fencing it`."""
    commands = (*decision.commands, *(in_flight.command for in_flight in view.in_flight))
    state = _state_text(view, decision, commands)
    service = service_name(view.group.engine)
    action = next((text for kind, text in _ACTIONS.items() if any(isinstance(command, kind) for command in decision.commands)), "")
    is_local_subject = state.startswith(f"{service} on {view.node} ") or f"but {service} " in state
    action = action.format(it="it" if is_local_subject else service) or _next_development(view, decision)
    return f"{state}; {action}" if action else state


def is_routine(view: View, decision: Decision) -> bool:
    """Return whether the state is normal, and so needs no warning. That includes a primary that was stopped cleanly."""
    return decision.situation in ROUTINE or (decision.situation is Situation.CRASHED and isinstance(_stopping_command(view), StopService))


def _state_text(view: View, decision: Decision, commands: tuple[Command, ...]) -> str:
    engine = view.group.engine
    record = view.lease.record
    situation = decision.situation
    holder = "" if record is None else record.holder
    if situation is Situation.WAITING and decision.sync_wait is not None:
        return decision.sync_wait.sentence
    if situation is Situation.CRASHED:
        return f"{service_name(engine)} on {view.node} {_down_reason(view, decision)}"
    if situation is Situation.PROMOTING and view.service.state is not ServiceState.STANDBY:
        return f"{view.node} holds the lease, but {state_text(engine, view.service)}"
    if situation is Situation.REJOINING or (situation is Situation.DIVERGED and any(isinstance(c, RejoinService) for c in commands)):
        return _rejoin_text(view, holder, commands)
    if situation is Situation.DIVERGED and (diverged := decision.context.diverged) is not None:
        return f"{view.node} is kept read-only until `quorate reinit`, because {diverged.sentence}"
    if situation is Situation.RECOVERING and (recovery := decision.context.recovery) is not None:
        return f"{view.node} is preparing for a recovery with {recovery.order.request.node} as the leader"
    if situation is Situation.BLIND and view.group.active_site is not None:
        return f"{view.node} cannot reach the coordinator of site {view.group.active_site}"
    names = {"node": view.node, "holder": holder, "service": service_name(engine), "primary": primary_name(engine)}
    return _STATE_TEXTS.get(situation, situation.sentence).format_map(names)


def _next_development(view: View, decision: Decision) -> str:
    """Describe what happens next, for a node that takes no action itself."""
    record = view.lease.record
    if record is not None and record.paused and decision.situation is not Situation.RECOVERING:
        return "" if decision.situation is Situation.PAUSED else "the group is paused, so quorate takes no action"
    if decision.situation is Situation.VACANT and record is not None and record.is_cleanly_released:
        return "an election can start now"
    if decision.situation is Situation.CALLED_UNUSABLE:
        return "failing over" if decision.forecast.is_possible else "failover is not possible"
    return ""


def _down_reason(view: View, decision: Decision) -> str:
    """Describe how the leader's service went down. The state is named `crashed` whatever the reason was."""
    stopping_command = _stopping_command(view)
    if stopping_command is not None:
        return f"was {'stopped' if isinstance(stopping_command, StopService) else 'fenced'} ({stopping_command.cause})"
    if view.service.is_stopping:
        return "is shutting down"
    if decision.context.is_past_deadline:
        return "is down, and the lease has expired"
    is_paused = view.lease.record is not None and view.lease.record.paused
    has_led = (
        decision.memory.last_primary_epoch is not None
        and view.held_lease is not None
        and decision.memory.last_primary_epoch == view.held_lease.epoch
    )
    return "crashed" if view.service.state is ServiceState.CRASHED or (has_led and not is_paused) else "is down"


def _stopping_command(view: View) -> StopService | FenceService | None:
    """Return the command with which this agent stopped or fenced its service in this epoch, unless it has started the service since."""
    started = view.outcomes.get(StartService.stored_as)
    since_start = (
        result
        for result in view.outcomes.values()
        if result.ok and (started is None or observer_elapsed_s(started.ended_at, result.ended_at) > 0)
    )
    for command in (*(in_flight.command for in_flight in view.in_flight), *(outcome.command for outcome in since_start)):
        is_current = view.held_lease is not None and command.epoch == view.held_lease.epoch
        if is_current and isinstance(command, StopService | FenceService) and command.cause not in CRASH_CAUSES:
            return command
    return None


def _rejoin_text(view: View, leader: str, commands: tuple[Command, ...]) -> str:
    for command in commands:
        if isinstance(command, FollowLeader):
            return f"following the new primary {command.leader}; no rewind needed"
        if isinstance(command, RejoinService) and command.mode is RejoinMode.REWIND:
            return f"{view.node} has diverged from the primary {command.leader}; rewinding"
        if isinstance(command, RejoinService):
            return f"reinitialising {view.node} with a full copy from the primary {command.leader}"
    local = state_text(view.group.engine, view.service, view.node)
    leader_member = view.members.get(leader)
    if leader == view.node:
        return f"{local}, and {leader} no longer holds a valid lease"
    if leader_member is not None and leader_member.state is not ServiceState.PRIMARY:
        return f"{view.node} is waiting for the leader, because {state_text(view.group.engine, leader_member, leader)}"
    return f"{local} and does not follow the leader {leader} yet"
