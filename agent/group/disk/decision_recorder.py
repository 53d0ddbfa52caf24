"""Records the input of each non-routine decision for `quorate replay` and bug reports, without delaying the control loop."""

from __future__ import annotations

import agent
from agent.decision.decide import Decision
from agent.decision.memory import Memory
from agent.decision.situation import Situation
from agent.decision.view import View
from agent.group.disk.decision_record import DecisionRecord, RecordRing, rule_names
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s

ROUTINE_WITHIN_S = 3600.0
"""A command that returns within this time is routine, like a renewal, the probe of a VIP or a retry."""


class Recorder:
    """The recorder of one group."""

    def __init__(self, ring: RecordRing, clock: Clock) -> None:
        self._ring = ring
        self._clock = clock
        self._memory = Memory()
        self._phase: tuple[Situation, int] | None = None
        self._issued_at: dict[str, Instant] = {}
        """When each kind of command was last issued in this state and epoch."""

    def on_decision(self, view: View, decision: Decision, now: Instant) -> None:
        """Record the decision if it is the first in its state and epoch, or has a command that is not routine in them."""
        memory = self._memory
        self._memory = decision.memory
        phase = decision.situation, view.highest_epoch
        is_new = phase != self._phase
        if is_new:
            self._phase = phase
            self._issued_at.clear()
        for command in decision.commands:
            last = self._issued_at.get(command.stored_as)
            is_new = is_new or last is None or observer_elapsed_s(last, now) >= ROUTINE_WITHIN_S
            self._issued_at[command.stored_as] = now
        if is_new:
            self._ring.add(build_record(memory, view, now, decision, self._clock.wall_s()))


def build_record(memory: Memory, view: View, now: Instant, decision: Decision, wall_s: float) -> DecisionRecord:
    """Return the record of one decision's input and output."""
    return DecisionRecord(
        wall_s=wall_s,
        now=now,
        memory=memory,
        view=view,
        rule="" if decision.acting_rule is None else decision.acting_rule.name,
        sentence=decision.reason,
        commands=decision.commands,
        version=agent.__version__,
        situation=decision.situation.value,
        rules=rule_names(decision),
    )
