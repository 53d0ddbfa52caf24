"""Mutants of the rules that shorten the change of a Postgres leader."""

from dataclasses import replace

from actions.base import Guard
from agent.decision import command_builders, conditions
from agent.decision.command import Command, FetchWal, FollowLeader
from agent.decision.context import Context
from agent.decision.election import handover, last_wal
from agent.decision.lease import Position
from agent.decision.view import ServiceState, ServiceView
from agent.group.commands import service as service_commands
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.orders import always_returns
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member
from tests.simulator.mutants.service import replace_rule_commands
from tests.simulator.postgres import Database
from tests.simulator.service import SimulatedService


@mutant("stopping-is-stopped", violates="single-writer", schedule="slow-shutdown")
def shutdown_counts_as_a_fence_once_it_begins() -> Patch:
    """A shutdown counts as a fence as soon as it has begun, although sessions can still commit."""
    original_view = SimulatedService._view

    async def stop(service: SimulatedService, _guard: Guard) -> Position:
        service._host.begin_stop(service._host.shutdown_s)
        return service._database.position

    def view(service: SimulatedService, database: Database, state: ServiceState) -> ServiceView:
        if not database.is_stopping:
            return original_view(service, database, state)
        stopped = original_view(service, replace(database, is_stopping=False), ServiceState.DOWN)
        return replace(stopped, is_position_final=True)

    return patch_all(patch_member(SimulatedService, "stop", stop), patch_member(SimulatedService, "_view", view))


@mutant("successor-is-not-announced", violates="progress-after-heal", schedule="prepared-switchover")
def successor_is_not_announced() -> Patch:
    """The standbys learn of the successor only when the lease is released."""
    return patch_everywhere(handover.successor_to_announce, lambda _ctx: "")


@mutant("last-wal-is-not-awaited", violates="progress-after-heal", schedule="prepared-switchover")
def successor_stops_before_its_stream_ends() -> Patch:
    """The successor stops replicating as soon as the shutdown begins, and misses the primary's last WAL."""

    async def has_ended(_service: SimulatedService) -> bool:
        return True

    return patch_member(SimulatedService, "wait_for_stream_end", has_ended)


@mutant("dead-successor-is-followed", violates="progress-after-heal", schedule="successor-dies-in-cascade")
def standby_stays_with_a_dead_successor() -> Patch:
    """A standby that streams from the successor stays with it until there is a new leader."""

    def follow(ctx: Context) -> tuple[Command, ...]:
        last = ctx.view.outcomes.get(FollowLeader.stored_as)
        has_followed = last is not None and last.command.epoch == conditions.current_epoch(ctx)
        return () if has_followed else command_builders.follow(ctx)

    return replace_rule_commands("follow", follow)


@mutant("refused-switchover-stops", violates="progress-after-heal", schedule="successor-dies-in-cascade")
def stop_continues_after_a_refusal() -> Patch:
    """The primary is stopped after its checkpoint, although the switchover has been refused meanwhile."""
    return always_returns(service_commands._has_switchover_ended, value=False)


@mutant("last-wal-is-left", violates="progress-after-heal", schedule="async-standby-is-ahead")
def last_wal_is_not_fetched() -> Patch:
    """A new leader is promoted without the WAL that another standby has, which must then be rewound."""
    return patch_everywhere(last_wal.fetch, lambda _ctx: ())


@mutant("last-wal-is-required", violates="progress-after-heal", schedule="standby-ahead-is-unreachable")
def fetch_is_repeated() -> Patch:
    """A new leader keeps trying to fetch WAL from a standby that it cannot reach."""
    original = last_wal.fetch

    def fetch(ctx: Context) -> tuple[Command, ...]:
        outcomes = {name: outcome for name, outcome in ctx.view.outcomes.items() if name != FetchWal.stored_as}
        return original(Context(replace(ctx.view, outcomes=outcomes), ctx.memory, ctx.engine, ctx.now))

    return patch_all(patch_everywhere(last_wal.fetch, fetch), replace_rule_commands("fetch-wal", fetch))
