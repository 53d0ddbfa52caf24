"""The definition of a mutant."""

from collections.abc import Callable
from dataclasses import dataclass

from tests.simulator.directed.schedule import summary_of
from tests.simulator.engines import EngineName
from tests.simulator.mutants.patching import Patch


@dataclass(frozen=True, slots=True)
class Mutant:
    """The agent without one of its safety rules."""

    name: str
    sentence: str
    invariant: str
    """The invariant that must be violated without the rule."""
    apply: Callable[[], Patch]
    schedule: str | None
    """The directed schedule that exposes the mutant, or None if random seeds do."""
    engine: EngineName
    """The engine for the random seeds."""


def mutant(
    name: str, *, violates: str, schedule: str | None = None, engine: EngineName = EngineName.POSTGRES
) -> Callable[[Callable[[], Patch]], Mutant]:
    """Declare a mutant. The decorated function returns the patch, and the first line of its docstring describes the bug."""
    return lambda apply: Mutant(name, summary_of(apply), violates, apply, schedule, engine)
