"""The core: `decide(memory, view, engine, now)` derives the next commands from the known facts. Start reading here.

First the situation gets a name (diagnosis), then the table says what is done (rules), then the next moment at which anything could
change by time alone is worked out (timers). No clock, no randomness, no I/O, no logging: the same input gives the same decision, in the
agent, in the simulator and in a replay.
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

_ROWS = {concern: tuple(row for row in rules.TABLE if row.concern is concern) for concern in Resource}


@dataclass(frozen=True)
class Decision:
    """The result of one turn. `rules`: the matching rule of each concern, even if idle. `wake_up`: decide again by then."""

    memory: Memory
    situation: Situation
    rules: tuple[Rule, ...]
    commands: tuple[Command, ...]
    wake_up: Instant
    sync_wait: SyncWait | None
    context: Context = field(repr=False, compare=False)

    @once
    def outlook(self) -> Outlook:
        """What a failover would do now. Worked out when somebody asks: most turns are asked by nobody."""
        return explain.outlook(self.context)

    @property
    def reason(self) -> str:
        """One sentence: the first row that acts, else the situation. Commits that wait in vain come before any row."""
        if self.situation is Situation.WAITING and self.sync_wait is not None:
            return self.sync_wait.sentence
        acting = [r for r in self.rules if not r.name.endswith("-busy")]
        return acting[0].sentence if acting else self.situation.sentence


def decide(memory: Memory, view: View, engine: Engine, now: Instant) -> Decision:
    """Decide once, by the rules of this kind of service. Total: any view gets a decision."""
    ctx = Context(sites.for_decision(view, now), memory, engine, now)
    ctx = ctx.with_memory(_remember(ctx))
    situation = diagnose(ctx)
    if situation is not ctx.memory.situation or ctx.memory.situation_since is None:
        ctx = ctx.with_memory(replace(ctx.memory, situation=situation, situation_since=now))
    held = tuple([row for rows in _ROWS.values() if (row := _first(ctx, rows)) is not None])
    commands = tuple([command for row in held for command in row.commands(ctx)])
    return Decision(ctx.memory, situation, held, commands, timers.wake_up(ctx), ctx.sync_wait, ctx)


def _first(ctx: Context, rows: tuple[Rule, ...]) -> Rule | None:
    for row in rows:
        if row.holds(ctx):
            return row
    return None


def _remember(ctx: Context) -> Memory:
    """Carry on the timers: each runs from the turn in which its condition was first seen, and ends with it. Mostly nothing changes."""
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
    """Kept through a look that got no answer."""
    before = ctx.memory.sync_missing_since
    if ctx.tenure is None:
        return None
    if ctx.state in UNANSWERED:
        return before
    return missing_since(ctx.tenure.record, ctx.view.service, before, ctx.now) if ctx.state is ServiceState.PRIMARY else None
