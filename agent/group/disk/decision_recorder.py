"""Records the input of each non-routine decision for `quorate replay` and bug reports, without delaying the control loop."""

from __future__ import annotations

import agent
from agent.decision.command import RenewLease
from agent.decision.decide import Decision
from agent.decision.memory import Memory
from agent.decision.view import View
from agent.group.disk.decision_record import DecisionRecord, RecordRing, rule_names
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant


class Recorder:
    """The recorder of one group."""

    def __init__(self, ring: RecordRing, clock: Clock) -> None:
        self._ring = ring
        self._clock = clock
        self._memory = Memory()
        self._signature: tuple[str, ...] = ()

    def on_decision(self, view: View, decision: Decision, now: Instant) -> None:
        """Record the decision if its state or its commands, apart from renewals, differ from those of the previous decision."""
        memory = self._memory
        self._memory = decision.memory
        commands = tuple(command for command in decision.commands if not isinstance(command, RenewLease))
        signature = (decision.situation.value, *(command.stored_as for command in commands))
        if signature == self._signature:
            return
        self._signature = signature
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
