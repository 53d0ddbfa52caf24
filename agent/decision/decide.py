"""The core: `decide(memory, view, engine, now)` derives the next commands from the known facts. Start reading here.

It classifies the node's state (diagnosis.py), applies the rule table (rules.py), and computes the next time at which the decision could
change without new input (timers.py). It uses no clock, randomness, I/O or logging, so the same input gives the same decision in the agent,
in the simulator and in a replay.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from agent.decision import explain, rules, safeguards, sites, stale_clients, timers
from agent.decision.command import Command, Resource
from agent.decision.context import Context
from agent.decision.diagnosis import diagnose
from agent.decision.durability import UNANSWERED, SyncWait, missing_since
from agent.decision.engine_contract import Engine
from agent.decision.explain import Outlook
from agent.decision.memory import Memory
from agent.decision.once import once
from agent.decision.rules import Rule
from agent.decision.situation import Situation
from agent.decision.view import ServiceState, View
from agent.toolkit.instant import Instant

_ROWS = {resource: tuple(rule for rule in rules.TABLE if rule.concern is resource) for resource in Resource}


@dataclass(frozen=True)
class Decision:
    """The result of one decision.

    `rules` has the matching rule for each resource, even if it issues no command. `wake_at` is the latest time for the next decision.
    """

    memory: Memory
    situation: Situation
    rules: tuple[Rule, ...]
    commands: tuple[Command, ...]
    wake_up: Instant
    sync_wait: SyncWait | None
    context: Context = field(repr=False, compare=False)

    @once
    def outlook(self) -> Outlook:
        """Return what a failover would do now. It is computed on demand, because most decisions are never reported."""
        return explain.outlook(self.context)

    @property
    def reason(self) -> str:
        """Return one message that explains the decision: that of the first rule that acts, or else that of the state.

        Commits that are blocked by an unresponsive standby take precedence over any rule.
        """
        if self.situation is Situation.WAITING and self.sync_wait is not None:
            return self.sync_wait.sentence
        return self.situation.sentence if self.acting_rule is None else self.acting_rule.sentence

    @property
    def acting_rule(self) -> Rule | None:
        """Return the first matching rule that does more than wait for a command in progress."""
        return next((rule for rule in self.rules if not rule.is_waiting), None)


def decide(memory: Memory, view: View, engine: Engine, now: Instant) -> Decision:
    """Make one decision with the rules of this engine. Every possible view gets a decision."""
    ctx = Context(sites.for_decision(view, now), memory, engine, now)
    ctx = ctx.with_memory(_remember(ctx))
    situation = diagnose(ctx)
    if situation is not ctx.memory.situation or ctx.memory.situation_since is None:
        ctx = ctx.with_memory(replace(ctx.memory, situation=situation, situation_since=now))
    first_matches = [_first(ctx, rows) for rows in _ROWS.values()]
    held = tuple([row for row in first_matches if row is not None])
    commands = tuple([command for row in held for command in row.commands(ctx)])
    return Decision(ctx.memory, situation, held, commands, timers.wake_up(ctx), ctx.sync_wait, ctx)


def _first(ctx: Context, rows: tuple[Rule, ...]) -> Rule | None:
    for row in rows:
        if row.holds(ctx):
            return row
    return None


def _remember(ctx: Context) -> Memory:
    """Return the memory with its timers updated, or the same object if nothing has changed, which is the usual case.

    Each timer starts with the decision in which its condition is first seen, and is cleared when the condition ends.
    """
    tenure = ctx.tenure
    memory = ctx.memory
    writable = ctx.state is ServiceState.PRIMARY

    def since(holds: bool, before: Instant | None) -> Instant | None:
        return None if not holds else before or ctx.now

    remembered = Memory(
        situation=memory.situation,
        situation_since=memory.situation_since,
        sync_missing_since=_missing_since(ctx),
        unwritable_since=since(tenure is not None and not writable and not safeguards.may_not_start(ctx), memory.unwritable_since),
        called_since=since(ctx.is_called, memory.called_since),
        debts_seen=ctx.now if ctx.record is not None and ctx.record.debts else memory.debts_seen,
        owed_since=since(bool(ctx.own_receipt_due), memory.owed_since),
        vetoed_since=since(ctx.is_vetoed, memory.vetoed_since),
        vacancy_since=since(ctx.is_vacancy, memory.vacancy_since),
        deaf_since=since(_is_deaf(ctx), memory.deaf_since),
        outranked_since=since(ctx.is_outranked, memory.outranked_since),
        rerouted_since=since(stale_clients.is_rerouted(ctx), memory.rerouted_since),
        led_epoch=tenure.epoch if tenure is not None and writable else memory.led_epoch,
    )
    return memory if remembered == memory else remembered


def _is_deaf(ctx: Context) -> bool:
    service = ctx.view.service
    return service.state is ServiceState.STANDBY and service.upstream is not None and not service.receiving


def _missing_since(ctx: Context) -> Instant | None:
    """Return since when a synchronous standby has been unresponsive. The previous value is kept while the primary cannot be queried."""
    before = ctx.memory.sync_missing_since
    if ctx.tenure is None:
        return None
    if ctx.state in UNANSWERED:
        return before
    return missing_since(ctx.tenure.record, ctx.view.service, before, ctx.now) if ctx.state is ServiceState.PRIMARY else None
