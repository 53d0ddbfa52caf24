"""The definition of a mutant."""

from __future__ import annotations

from dataclasses import dataclass

from agent.simulation.engines import EngineName
from agent.simulation.mutants.patching import Bend


@dataclass(frozen=True, slots=True)
class Mutant:
    """One removed rule. `hole` is its family (tests/simulation/README.md), and `invariant` is what must be violated without the rule.

    `schedule`: the directed schedule in which it shows; None: random seeds find it.
    """

    name: str
    sentence: str
    hole: str
    invariant: str
    apply: Bend
    schedule: str | None = None
    engine: EngineName = EngineName.POSTGRES
    """In whose worlds it shows."""
