"""Mutants of the rules for a host that shuts down."""

from dataclasses import replace

from agent.decision import records, safeguards, shutdown
from agent.decision.context import Context
from agent.decision.election import succession
from agent.decision.lease import LeaseRecord
from agent.decision.replication import durability
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.patching import Patch, patch_everywhere, patch_member
from tests.simulator.redis import SimulatedRedisAdapter


@mutant("shutdown-is-a-crash", violates="progress-after-heal", schedule="leader-reboots")
def exits_at_once() -> Patch:
    """The agent exits without stopping the primary or releasing the lease."""
    return patch_everywhere(shutdown.is_complete, lambda ctx: ctx.is_shutting_down)


@mutant("shutdown-waits-for-no-candidate", violates="no-acknowledged-loss", schedule="hosts-reboot-in-turn")
def waits_for_no_candidate() -> Patch:
    """The leader stops although its standby is not streaming yet."""
    return patch_everywhere(shutdown._waits_for_a_candidate, lambda _ctx: False)


@mutant("shutdown-stays-in-the-sync-set", violates="progress-after-heal", schedule="sync-standby-reboots")
def stays_in_the_sync_set() -> Patch:
    """Commits wait for a standby that has announced its shutdown."""
    return patch_everywhere(durability.plan_without, lambda _names, *rest: durability.plan(*rest))


@mutant("switchover-accepts-lag", violates="no-acknowledged-loss", schedule="switchover-target-lacks-wal")
def switchover_accepts_lag() -> Patch:
    """After a switchover in `async`, a standby that lacks the last commits takes the lease before the old primary can."""
    return patch_everywhere(succession.switchover_may_lose_writes, lambda _ctx: False)


@mutant("switchover-trusts-a-lower-bound", violates="no-acknowledged-loss", schedule="switchover-by-force")
def switchover_trusts_a_lower_bound() -> Patch:
    """A primary that was stopped by force releases the lease with the last position that it was seen at."""
    original = records.released_record

    def released(ctx: Context, cause: str) -> LeaseRecord:
        record = original(ctx, cause)
        return replace(record, final_position=None if record.heir is None else ctx.view.service.position)

    return patch_everywhere(original, released)


@mutant("redis-switchover-accepts-lag", violates="no-acknowledged-loss", schedule="redis-switchover-stalls")
def redis_switchover_accepts_lag() -> Patch:
    """A Redis primary stops for a switchover whether or not the target has its last writes."""
    return patch_member(SimulatedRedisAdapter, "hand_over", lambda adapter, _successor, _withdraw, guard: adapter.stop(guard))


@mutant("failed-switchover-stays-pending", violates="progress-after-heal", schedule="redis-switchover-stalls")
def failed_switchover_stays_pending() -> Patch:
    """A switchover whose target lacks writes is attempted again instead of being refused."""
    return patch_everywhere(safeguards.switchover_failure, lambda _ctx: "")
