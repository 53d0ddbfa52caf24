"""Decides the weights that a node wants for a traffic split, and which of them its proxy can be given. Pure.

The wanted weights are stored in the coordinator and on each node's disk. A rollout only changes that state. Its weights are provisional:
each node withdraws them by itself when the rollout's heartbeat stops, so falling back needs no coordinator.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from agent.policies.balance import SideState, balanced_weights

ALL_PERCENT = 100
FALL_BACK_S = 30.0
Weights = Mapping[str, int]
"""The percentage of each side. They add up to 100."""


@dataclass(frozen=True, slots=True)
class SplitSpec:
    """The configuration of a split. `balance_hold_s` is None unless its weights follow health."""

    sides: tuple[str, ...]
    start: str
    balance_hold_s: float | None = None

    def all_to(self, side: str) -> Weights:
        return {name: ALL_PERCENT * (name == side) for name in self.sides}

    def other(self, side: str) -> str:
        return next(name for name in self.sides if name != side)


@dataclass(frozen=True, slots=True)
class LastRollout:
    """The last rollout to a side. Its reason usually names the version that the side runs."""

    job: str
    why: str
    outcome: str
    """The outcome of the job. It is empty while the job is open, and if it has ended without an undo."""

    @property
    def is_rejected(self) -> bool:
        return self.outcome not in ("", "succeeded", "refused")


@dataclass(frozen=True, slots=True)
class TrafficRecord:
    """The weights that the last rollout or operator requested. With `balance`, `weights` are an override, or empty."""

    serial: int
    """Increases with every change except a rollout's heartbeat (`beat`)."""
    active: str
    weights: Weights
    job: str = ""
    """The rollout that wrote the record, if any."""
    is_provisional: bool = False
    """Whether the weights apply only while that rollout runs."""
    beat: int = 0
    who: str = ""
    """The operator who has set the weights manually, if any."""
    why: str = ""
    rollouts: Mapping[str, LastRollout] = field(default_factory=dict)
    """The last rollout to each side."""


@dataclass(frozen=True, slots=True)
class SplitState:
    """A node's state of a split, which it also stores on disk. `weights` are those that it wants, or empty if it does not know yet."""

    record: TrafficRecord | None = None
    weights: Weights = field(default_factory=dict)
    abandoned_job: str = ""
    """A rollout whose weights this node never applies again."""
    recovering: frozenset[str] = frozenset()

    @property
    def serial(self) -> int:
        return 0 if self.record is None else self.record.serial

    @property
    def has_fallen_back(self) -> bool:
        return self.record is not None and self.record.is_provisional and self.record.job == self.abandoned_job


@dataclass(frozen=True, slots=True)
class CoordinatorState:
    """What was last read from the coordinator. `highest_serial` is the highest that any node has reported."""

    record: TrafficRecord | None = None
    open_job: str = ""
    highest_serial: int = 0


def stored_record(spec: SplitSpec, shared: CoordinatorState) -> TrafficRecord:
    """Return the traffic split's record from the coordinator.

    Until the first rollout there is none, and a default with `spec.start` as the active side is returned.
    """
    return shared.record or TrafficRecord(0, spec.start, spec.all_to(spec.start) if spec.balance_hold_s is None else {})


def record_problem(spec: SplitSpec, state: SplitState, shared: CoordinatorState) -> str:
    """Return why the traffic split's record in the coordinator cannot be used, or an empty string if it can."""
    record = stored_record(spec, shared)
    is_balanced = spec.balance_hold_s is not None
    if is_balanced and not record.weights and (state.record is None or not state.record.weights):
        return ""
    if record.serial < max(state.serial, shared.highest_serial):
        return "the coordinator has lost the weights, or was restored to older ones"
    if set(record.weights) != set(spec.sides) and (record.weights or not is_balanced):
        return "the stored weights do not match the configured sides"
    if record.weights and not _is_valid(spec, record):
        return "the stored weights are invalid"
    return ""


def _are_percentages(spec: SplitSpec, weights: Weights) -> bool:
    return set(weights) == set(spec.sides) and sum(weights.values()) == ALL_PERCENT and min(weights.values()) >= 0


def _is_valid(spec: SplitSpec, record: TrafficRecord) -> bool:
    """Return whether the record has exactly the configured sides, with valid percentages.

    Nothing else is accepted, because stored weights are written to a proxy's configuration.
    """
    return record.active in spec.sides and _are_percentages(spec, record.weights)


def next_state(
    spec: SplitSpec, state: SplitState, shared: CoordinatorState | None, sides: Mapping[str, SideState], silent_s: float
) -> SplitState:
    """Return this node's new state of the traffic split, including the weights to apply.

    `shared` is None until the coordinator has responded. `silent_s` is the time since the split's record last changed or the agent started.
    """
    if shared is not None and not record_problem(spec, state, shared):
        state = replace(state, record=replace(stored_record(spec, shared), beat=0))
    record = state.record
    if not _are_percentages(spec, state.weights):
        state = replace(state, weights={})
    if spec.balance_hold_s is not None:
        weights, recovering = balanced_weights(sides, state.weights, state.recovering, spec.balance_hold_s)
        state = replace(state, weights=weights, recovering=recovering)
    if record is None or not _is_valid(spec, record):
        return state
    has_ended = shared is not None and shared.open_job != record.job
    if not record.is_provisional or not (has_ended or silent_s >= FALL_BACK_S or state.has_fallen_back):
        return replace(state, weights=record.weights)
    is_healthy = sides[record.active].is_healthy
    is_safe = is_healthy or (is_healthy is None and silent_s >= FALL_BACK_S)  # the checks of an agent that has just started need time
    return replace(state, weights=spec.all_to(record.active) if is_safe else state.weights, abandoned_job=record.job)


def routable_weights(wanted: Weights, actual: Weights, missing: Collection[str]) -> Weights:
    """Return the weights to apply to a proxy that has no servers for the `missing` sides, or an empty mapping to leave it unchanged.

    A side that should get no traffic keeps its current traffic only if the other side is missing. It is never given new traffic.
    """
    if not any(wanted.get(side) for side in missing):
        return wanted
    usable = [side for weights in (wanted, actual) for side, weight in weights.items() if weight and side not in missing]
    return {side: ALL_PERCENT * (side == usable[0]) for side in wanted} if usable else {}


def complete_weights(spec: SplitSpec, requested: Weights) -> Weights:
    """Return an operator's weights, with the remainder given to a side that is not named. Raise ValueError if they are invalid."""
    if unknown := sorted(set(requested) - set(spec.sides)):
        raise ValueError(f"unknown side {unknown[0]}; the sides are {' and '.join(spec.sides)}")
    weights = {side: requested.get(side, ALL_PERCENT - sum(requested.values())) for side in spec.sides} if requested else {}
    if not any(weights.values()):
        raise ValueError("at least one side needs a weight above 0, or clients would be sent nowhere")
    if not _are_percentages(spec, weights):
        raise ValueError(f"expected percentages that add up to 100, such as {spec.sides[0]}=90,{spec.sides[1]}=10")
    return weights


def weights_text(weights: Weights) -> str:
    return ", ".join(f"{side} {weight} %" for side, weight in weights.items()) or "unknown"
