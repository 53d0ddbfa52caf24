"""The simulated network, with delay, loss, duplication, reordering, and partitions in one or both directions.

A message on a cut link is either lost or arrives much later, as after a TCP retransmission. A message that was sent before a partition may
therefore arrive after everything has changed.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from tests.simulator.plan import NetworkConditions
from tests.simulator.scheduler import Scheduler

LAN_LATENCY_S = (0.0003, 0.003)
WAN_LATENCY_S = (0.015, 0.04)
SLOW_LATENCY_S = (0.02, 0.4)
RETRANSMIT_DELAY_S = (0.2, 3.0)
MAX_RETRANSMIT_AGE_S = 15.0
PERMANENT_LOSS_SHARE = 0.3
"""The share of lost messages that are never retransmitted."""


@dataclass(slots=True)
class Network:
    """The links between hosts. `cuts` holds the (from, to) pairs that drop every message."""

    scheduler: Scheduler
    conditions: NetworkConditions = field(default_factory=NetworkConditions)
    cuts: set[tuple[str, str]] = field(default_factory=set)
    persistent_cuts: set[tuple[str, str]] = field(default_factory=set)
    """Cuts that only `heal` removes."""

    def can_send(self, source: str, target: str) -> bool:
        """Return whether the link from `source` to `target` is up. Messages may still be lost at random."""
        return source == target or ((source, target) not in self.cuts and (source, target) not in self.persistent_cuts)

    def are_linked(self, first: str, second: str) -> bool:
        """Return whether the link is up in both directions."""
        return self.can_send(first, second) and self.can_send(second, first)

    def send(self, source: str, target: str, on_arrival: Callable[[], None]) -> None:
        """Deliver a message to `target`: promptly, late, twice or never."""
        scheduler = self.scheduler
        if source == target:
            on_arrival()
            return
        rng = scheduler.rng
        conditions = self.conditions
        if conditions.loss and rng.random() < conditions.loss:
            if rng.random() < PERMANENT_LOSS_SHARE:
                return
            scheduler.after(rng.uniform(*RETRANSMIT_DELAY_S), lambda: self._deliver(source, target, on_arrival, scheduler.now_s))
            return
        self._transmit(source, target, on_arrival, scheduler.now_s)
        if conditions.copies and rng.random() < conditions.copies:
            self._transmit(source, target, on_arrival, scheduler.now_s)

    def _transmit(self, source: str, target: str, on_arrival: Callable[[], None], sent_s: float) -> None:
        site_of = self.scheduler.plan.site_of
        latency_s = LAN_LATENCY_S if site_of.get(source) == site_of.get(target) else WAN_LATENCY_S
        low, high = latency_s if self.scheduler.rng.random() >= self.conditions.slow else SLOW_LATENCY_S
        self.scheduler.after(self.scheduler.rng.uniform(low, high), lambda: self._deliver(source, target, on_arrival, sent_s))

    def _deliver(self, source: str, target: str, on_arrival: Callable[[], None], sent_s: float) -> None:
        if self.can_send(source, target):
            on_arrival()
        elif self.scheduler.now_s - sent_s < MAX_RETRANSMIT_AGE_S and self.scheduler.rng.random() < 0.5:
            self.scheduler.after(self.scheduler.rng.uniform(*RETRANSMIT_DELAY_S), lambda: self._deliver(source, target, on_arrival, sent_s))

    def cut(self, source: str, target: str) -> None:
        if source != target:
            self.cuts.add((source, target))

    def heal(self) -> None:
        self.cuts.clear()
        self.persistent_cuts.clear()
