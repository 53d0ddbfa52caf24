"""Mutants of the rules for passing the lease on after a failed promotion."""

from __future__ import annotations

from dataclasses import replace

from agent.decision import candidate, command_builders, conditions, safeguards
from agent.decision.lease import LeaseRecord
from agent.decision.view import ServiceState, ServiceView
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.orders import returns
from agent.simulation.mutants.patching import Patch, everywhere
from agent.simulation.mutants.restores import without_acknowledged_position
from agent.simulation.mutants.service import row


def whoever_had_all_still_has() -> Patch:
    def as_given_up(record: LeaseRecord, node: str, _service: ServiceView) -> LeaseRecord:
        if record.holder != node or not record.had_all:
            return record
        return replace(record, sync_set=tuple(name for name in record.had_all if name != node))

    return everywhere(candidate.as_given_up, as_given_up)


@mutant("starting-for-good", family="late", violates="progress-after-heal", schedule="stuck-starting")
def starts_are_waited_for() -> Patch:
    """The agent keeps waiting for a server that needs a restart before it accepts connections."""
    return row("restart-standby", lambda ctx: command_builders.stop("restart")(ctx) if ctx.state is ServiceState.STANDBY else ())


@mutant("waits-with-less-data", family="loss", violates="progress-after-heal", schedule="back-with-older-data")
def waits_with_less_data() -> Patch:
    """A Redis that has less data than another member keeps the lease for as long as after a failed promotion."""
    return returns(safeguards._came_back_with_less, value=False)


@mutant("busy-is-dead", family="lab", violates="progress-after-heal", schedule="busy-primary")
def busy_is_dead() -> Patch:
    """A busy primary is killed as early as a frozen one."""
    return everywhere(conditions.hung_limit_s, lambda ctx: ctx.group.terms.ttl_s)


@mutant("standbys-stay-as-they-are", family="late", violates="progress-after-heal", schedule="outdated-standbys")
def standbys_stay_as_they_are() -> Patch:
    """A standby that needs a restart before it can be promoted is not restarted."""
    return row("restart-standby", command_builders.nothing)


@mutant("nobody-had-all", family="late", violates="progress-after-heal", schedule="heir-without-room")
def nobody_had_all() -> Patch:
    """A new leader that cannot promote remains the only eligible member for ever."""
    return everywhere(candidate.as_given_up, lambda record, _node, _service: record)


@mutant("passed-around", family="late", violates="progress-after-heal", schedule="nobody-can-promote")
def as_often_as_they_like() -> Patch:
    """When no member can promote, the lease changes hands without any delay."""
    return everywhere(safeguards.tries_for_s, lambda _: 0.0)


@mutant("tries-forgotten", family="late", violates="progress-after-heal", schedule="two-cannot-promote")
def tries_are_forgotten() -> Patch:
    """Two members that cannot promote pass the lease to each other, and never to the third."""
    return everywhere(candidate._tried_in_vain, lambda _member, _record: 0)


@mutant("led-and-handed-back", family="late", violates="no-acknowledged-loss", schedule="led-unrecorded")
def led_and_handed_back() -> Patch:
    """A leader that has briefly accepted writes hands the lease back to members that lack them."""
    return without_acknowledged_position(whoever_had_all_still_has())
