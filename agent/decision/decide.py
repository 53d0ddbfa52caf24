"""The core: `decide(memory, view, engine, now)` derives the next commands from the known facts. Start reading here.

It classifies the node's state (diagnosis.py), applies the rule table (rules.py), and computes the next time at which the decision could
change without new input (timers.py). It uses no clock, randomness, I/O or logging, so the same input gives the same decision in the agent,
in the simulator and in a replay.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cached_property

from agent.decision import forecast, records, rules, safeguards, sites, suspension, timers
from agent.decision.command import Command, Resource
from agent.decision.context import Context
from agent.decision.diagnosis import diagnose
from agent.decision.election import recent_positions
from agent.decision.engine_contract import Engine
from agent.decision.forecast import FailoverForecast
from agent.decision.memory import Memory
from agent.decision.replication import required
from agent.decision.replication.durability import UNRESPONSIVE_STATES, SyncWait, unresponsive_since
from agent.decision.routing import stale_clients
from agent.decision.rules import Rule
from agent.decision.situation import Situation
from agent.decision.view import ServiceState, View
from agent.toolkit.instant import Instant

_RULES_BY_RESOURCE = {resource: tuple(rule for rule in rules.TABLE if rule.resource is resource) for resource in Resource}


@dataclass(frozen=True)
class Decision:
    """The result of one decision.

    `rules` has the matching rule for each resource, even if it issues no command. `wake_at` is the latest time for the next decision.
    """

    memory: Memory
    situation: Situation
    rules: tuple[Rule, ...]
    commands: tuple[Command, ...]
    wake_at: Instant
    sync_wait: SyncWait | None
    context: Context = field(repr=False, compare=False)

    @cached_property
    def forecast(self) -> FailoverForecast:
        """Return what a failover would do now. It is computed on demand, because most decisions are never reported."""
        return forecast.failover_forecast(self.context)

    @property
    def reason(self) -> str:
        """Return one message that explains the decision.

        It is the message of the first rule that acts or, if none does, the description of this node's state. If commits are blocked by an
        unresponsive standby, that is reported instead.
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
    ctx = Context(sites.view_for_decision(view, now), memory, engine, now)
    ctx = ctx.with_memory(_updated_memory(ctx))
    situation = diagnose(ctx)
    if situation is not ctx.memory.situation or ctx.memory.situation_since is None:
        ctx = ctx.with_memory(replace(ctx.memory, situation=situation, situation_since=now))
    first_matches = [_first_match(ctx, resource_rules) for resource_rules in _RULES_BY_RESOURCE.values()]
    matching_rules = tuple([rule for rule in first_matches if rule is not None])
    commands = tuple([command for rule in matching_rules for command in rule.commands(ctx)])
    return Decision(ctx.memory, situation, matching_rules, commands, timers.next_decision_at(ctx), ctx.sync_wait, ctx)


def _first_match(ctx: Context, resource_rules: tuple[Rule, ...]) -> Rule | None:
    for rule in resource_rules:
        if rule.matches(ctx):
            return rule
    return None


def _updated_memory(ctx: Context) -> Memory:
    """Return the memory with its timers updated, or the same object if nothing has changed, which is the usual case.

    Each timer starts with the decision in which its condition is first seen, and is cleared when the condition ends.
    """
    held_lease = ctx.held_lease
    memory = ctx.memory
    is_writable = ctx.state is ServiceState.PRIMARY

    def since(is_true: bool, previous: Instant | None) -> Instant | None:
        return None if not is_true else previous or ctx.now

    updated = Memory(
        situation=memory.situation,
        situation_since=memory.situation_since,
        sync_missing_since=_sync_missing_since(ctx),
        is_sync_set_bypassed=records.is_sync_set_bypassed(ctx),
        unwritable_since=since(
            held_lease is not None and not is_writable and not safeguards.is_restart_timeout_suspended(ctx), memory.unwritable_since
        ),
        voted_out_since=since(ctx.is_voted_out, memory.voted_out_since),
        debts_seen_at=ctx.now if ctx.record is not None and ctx.record.debts else memory.debts_seen_at,
        confirmation_due_since=since(bool(ctx.debts_to_confirm), memory.confirmation_due_since),
        vetoed_since=since(ctx.is_vetoed, memory.vetoed_since),
        lease_free_since=since(ctx.is_lease_free, memory.lease_free_since),
        not_streaming_since=since(_is_not_streaming(ctx), memory.not_streaming_since),
        outranked_since=since(ctx.is_outranked, memory.outranked_since),
        rerouting_since=since(stale_clients.is_rerouting(ctx), memory.rerouting_since),
        rerouted_since=since(stale_clients.is_rerouted(ctx), memory.rerouted_since),
        stopping_since=since(ctx.view.service.is_stopping, memory.stopping_since),
        last_expired_at=ctx.now if ctx.is_past_deadline or suspension.is_overdue(ctx) else memory.last_expired_at,
        extended_since=since(suspension.is_overdue(ctx) and suspension.is_lease_extended(ctx), memory.extended_since),
        last_primary_epoch=held_lease.epoch if held_lease is not None and is_writable else memory.last_primary_epoch,
        leader_lsns=recent_positions.with_sample(memory.leader_lsns, _asynchronous_primary_lsn(ctx), ctx.group.renew_s, ctx.now),
        commit_ages=required.observe(memory.commit_ages, ctx.view, ctx.engine, ctx.now),
        first_failure=_first_failure(ctx),
    )
    return memory if updated == memory else updated


def _first_failure(ctx: Context) -> tuple[Instant, str] | None:
    if ctx.state is ServiceState.PRIMARY or ctx.is_led_by_other:
        return None
    if ctx.memory.first_failure is not None or ctx.state is not ServiceState.DOWN:
        return ctx.memory.first_failure
    if ctx.held_lease is None:
        return ctx.now, safeguards.CAUSE_EXPIRED if suspension.is_abandoned(ctx) else "its service was down when its agent started"
    if not ctx.is_fenced_since_crash or not safeguards.was_primary_in_epoch(ctx):
        return None
    fence = ctx.completed_fence
    was_killed = fence is not None and fence.cause not in rules.CRASH_CAUSES
    return ctx.now, safeguards.kill_cause(fence) if fence is not None and was_killed else safeguards.downtime_cause(ctx)


def _asynchronous_primary_lsn(ctx: Context) -> int | None:
    record = ctx.record
    leader = None if record is None or record.protects_commits else ctx.view.members.get(record.holder)
    return None if leader is None or leader.state is not ServiceState.PRIMARY or leader.position is None else leader.position.lsn


def _is_not_streaming(ctx: Context) -> bool:
    service = ctx.view.service
    return service.state is ServiceState.STANDBY and service.upstream is not None and not (service.receiving or service.is_copying)


def _sync_missing_since(ctx: Context) -> Instant | None:
    """Return since when a synchronous standby has been unresponsive. The previous value is kept while the primary cannot be queried."""
    previous = ctx.memory.sync_missing_since
    if ctx.held_lease is None or suspension.is_overdue(ctx):  # no standby can respond to a suspended primary
        return None
    if ctx.state in UNRESPONSIVE_STATES:
        return previous
    return unresponsive_since(ctx.held_lease.record, ctx.view.service, previous, ctx.now) if ctx.state is ServiceState.PRIMARY else None
