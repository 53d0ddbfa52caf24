"""The simulated network, with delay, loss, duplication, reordering, and partitions in one or both directions.

A message on a cut link is either lost or arrives much later, as after a TCP retransmission. A message that was sent before a partition may
therefore arrive after everything has changed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from agent.simulation.world import World

LAN_S = (0.0003, 0.003)
WAN_S = (0.015, 0.04)
SLOW_S = (0.02, 0.4)
SENT_AGAIN_S = (0.2, 3.0)
LATEST_S = 15.0
LOST_FOR_GOOD = 0.3
"""The share of lost messages that are never retransmitted."""


@dataclass(slots=True)
class NetworkConditions:
    """The probabilities of message delay, loss and duplication."""

    loss: float = 0.0
    copies: float = 0.0
    slow: float = 0.02


@dataclass(slots=True)
class Network:
    """The links between hosts. `cuts` holds the (from, to) pairs that drop every message."""

    world: World
    weather: NetworkConditions = field(default_factory=NetworkConditions)
    cuts: set[tuple[str, str]] = field(default_factory=set)
    lasting_cuts: set[tuple[str, str]] = field(default_factory=set)
    """Cuts that only `heal` removes."""

    def passes(self, source: str, target: str) -> bool:
        """Return whether the link from `source` to `target` is up. Messages may still be lost at random."""
        return source == target or ((source, target) not in self.cuts and (source, target) not in self.lasting_cuts)

    def are_linked(self, one: str, other: str) -> bool:
        """Return whether the link is up in both directions."""
        return self.passes(one, other) and self.passes(other, one)

    def send(self, source: str, target: str, arrive: Callable[[], None]) -> None:
        """Deliver a message to `target`: promptly, late, twice or never."""
        world = self.world
        if source == target:
            arrive()
            return
        rng = world.rng
        weather = self.weather
        if weather.loss and rng.random() < weather.loss:
            if rng.random() < LOST_FOR_GOOD:
                return
            world.after(rng.uniform(*SENT_AGAIN_S), lambda: self._arrive(source, target, arrive, world.now_s))
            return
        self._carry(source, target, arrive, world.now_s)
        if weather.copies and rng.random() < weather.copies:
            self._carry(source, target, arrive, world.now_s)

    def _carry(self, source: str, target: str, arrive: Callable[[], None], sent_s: float) -> None:
        site_of = self.world.plan.site_of
        usual = LAN_S if site_of.get(source) == site_of.get(target) else WAN_S
        low, high = usual if self.world.rng.random() >= self.weather.slow else SLOW_S
        self.world.after(self.world.rng.uniform(low, high), lambda: self._arrive(source, target, arrive, sent_s))

    def _arrive(self, source: str, target: str, arrive: Callable[[], None], sent_s: float) -> None:
        if self.passes(source, target):
            arrive()
        elif self.world.now_s - sent_s < LATEST_S and self.world.rng.random() < 0.5:
            self.world.after(self.world.rng.uniform(*SENT_AGAIN_S), lambda: self._arrive(source, target, arrive, sent_s))

    def cut(self, source: str, target: str) -> None:
        if source != target:
            self.cuts.add((source, target))

    def heal(self) -> None:
        self.cuts.clear()
        self.lasting_cuts.clear()
