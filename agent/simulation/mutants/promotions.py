"""Mutants of the rules for passing the lease on after a failed promotion."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.decision import candidate, command_builders, conditions, safeguards
from agent.decision.lease import LeaseRecord
from agent.decision.view import ServiceState, ServiceView
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.orders import returns
from agent.simulation.mutants.patching import everywhere
from agent.simulation.mutants.restores import without_acknowledged_position
from agent.simulation.mutants.service import row


def nobody_had_all() -> AbstractContextManager[None]:
    return everywhere(candidate.as_given_up, lambda record, _node, _service: record)


def whoever_had_all_still_has() -> AbstractContextManager[None]:
    def as_given_up(record: LeaseRecord, node: str, _service: ServiceView) -> LeaseRecord:
        if record.holder != node or not record.had_all:
            return record
        return replace(record, sync_set=tuple(name for name in record.had_all if name != node))

    return everywhere(candidate.as_given_up, as_given_up)


def as_often_as_they_like() -> AbstractContextManager[None]:
    return everywhere(safeguards.tries_for_s, lambda _: 0.0)


def tries_are_forgotten() -> AbstractContextManager[None]:
    return everywhere(candidate._tried_in_vain, lambda _member, _record: 0)


def standbys_stay_as_they_are() -> AbstractContextManager[None]:
    return row("restart-standby", command_builders.nothing)


def busy_is_dead() -> AbstractContextManager[None]:
    return everywhere(conditions.hung_limit_s, lambda ctx: ctx.group.terms.ttl_s)


def starts_are_waited_for() -> AbstractContextManager[None]:
    return row("restart-standby", lambda ctx: command_builders.stop("restart")(ctx) if ctx.state is ServiceState.STANDBY else ())


MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "starting-for-good",
        "A server that needs another start before it accepts connections is waited for.",
        "late",
        "progress-after-heal",
        starts_are_waited_for,
        "stuck-starting",
    ),
    Mutant(
        "waits-with-less-data",
        "A Redis that has less data than another member keeps the lease for as long as one whose promotion fails.",
        "loss",
        "progress-after-heal",
        returns(safeguards._came_back_with_less, value=False),
        "back-with-older-data",
    ),
    Mutant("busy-is-dead", "A busy primary is killed as soon as a frozen one.", "lab", "progress-after-heal", busy_is_dead, "busy-primary"),
    Mutant(
        "standbys-stay-as-they-are",
        "A standby that cannot do its part as it was started is left as it is.",
        "late",
        "progress-after-heal",
        standbys_stay_as_they_are,
        "outdated-standbys",
    ),
    Mutant(
        "nobody-had-all",
        "Who took over and cannot promote is the only one that may lead, for ever.",
        "late",
        "progress-after-heal",
        nobody_had_all,
        "heir-without-room",
    ),
    Mutant(
        "passed-around",
        "Members that all cannot promote pass the lease on as fast as they can.",
        "late",
        "progress-after-heal",
        as_often_as_they_like,
        "nobody-can-promote",
    ),
    Mutant(
        "tries-forgotten",
        "Two members that cannot promote pass the lease to each other, and never to the third.",
        "late",
        "progress-after-heal",
        tries_are_forgotten,
        "two-cannot-promote",
    ),
    Mutant(
        "led-and-handed-back",
        "Who led for a moment hands the lease back to those that had everything before.",
        "late",
        "no-acknowledged-loss",
        without_acknowledged_position(whoever_had_all_still_has),
        "led-unrecorded",
    ),
)
