"""Mutants of the rules that keep restored data from being promoted, or from being discarded."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.decision import acknowledged, candidate, safeguards
from agent.decision.engine_contract import Engine, Loss
from agent.decision.lease import LeaseRecord
from agent.decision.view import View
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.patching import Bend, everywhere, together
from agent.toolkit.instant import Instant


def without_acknowledged_position(bend: Bend) -> Bend:
    """For a rule whose schedule the recorded position covers too. The rule alone protects later writes, and older agents record none."""
    return lambda: together(bend(), everywhere(acknowledged.advanced, lambda *_: None))


def position_is_ignored() -> AbstractContextManager[None]:
    return everywhere(acknowledged.missing_bytes, lambda _member, _record: 0)


def candidates_are_trusted() -> AbstractContextManager[None]:
    return everywhere(candidate._lost_data, lambda _member, _record: None)


def standbys_are_ignored() -> AbstractContextManager[None]:
    return everywhere(acknowledged._is_ahead, lambda *_: False)


def nobody_is_waited_for() -> AbstractContextManager[None]:
    real = acknowledged.loss

    def loss(view: View, record: LeaseRecord, candidates: tuple[str, ...], engine: Engine, now: Instant) -> Loss | None:
        return real(replace(view, group=replace(view.group, restart_timeout_s=0.0)), record, candidates, engine, now)

    return everywhere(real, loss)


def restored_data_is_proof() -> AbstractContextManager[None]:
    return everywhere(candidate._went_back, lambda _service, _record: False)


def always_resumes() -> AbstractContextManager[None]:
    return everywhere(safeguards.resume_refusal, lambda _: "")


MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "restored-leader-promotes",
        "A holder that is behind the acknowledged position is promoted.",
        "restore",
        "no-acknowledged-loss",
        position_is_ignored,
        "leader-restored",
    ),
    Mutant(
        "restored-standby-elected",
        "A synchronous standby that is behind the acknowledged position takes the lease.",
        "restore",
        "quorate-action",
        candidates_are_trusted,
        "standby-restored",
    ),
    Mutant(
        "behind-a-standby",
        "The last primary is promoted although a live standby has more WAL.",
        "restore",
        "no-acknowledged-loss",
        standbys_are_ignored,
        "last-moment-restored",
    ),
    Mutant(
        "restored-holder-never-led",
        "Restored data without a promotion is taken as proof that its holder never acknowledged a write.",
        "restore",
        "no-acknowledged-loss",
        restored_data_is_proof,
        "promotion-restored-away",
    ),
    Mutant(
        "restored-leader-does-not-wait",
        "An asynchronous leader that lost data is promoted before its standbys are up.",
        "restore",
        "no-acknowledged-loss",
        nobody_is_waited_for,
        "restored-in-async",
    ),
    Mutant(
        "resumed-over-a-restore",
        "A resume ends the pause although a point-in-time restore is pending.",
        "restore",
        "pause-disarms",
        always_resumes,
        "resumed-before-the-restore",
    ),
)
