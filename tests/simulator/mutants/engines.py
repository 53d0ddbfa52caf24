"""Mutants of the Redis and service engines: sealing, data loss on restart, and when an instance may become active."""

from collections.abc import Mapping
from typing import cast

from agent.decision import conditions
from agent.decision.command import StopService
from agent.decision.context import Context
from agent.decision.election import candidate, confirmed_writes
from agent.decision.election.quorum import is_fresh
from agent.decision.lease import LeaseRecord, Position
from agent.decision.replication import divergence
from agent.decision.view import MemberView, ServiceState
from agent.engines.redis import rules as redis
from agent.engines.redis.rules import RedisEngine
from agent.toolkit.instant import Instant
from tests.simulator.engines import EngineName
from tests.simulator.mutants.lease import patch_takeover_wait
from tests.simulator.mutants.mutant import mutant
from tests.simulator.mutants.orders import always_returns
from tests.simulator.mutants.patching import Patch, patch_all, patch_everywhere, patch_member
from tests.simulator.mutants.suspensions import without_retraction
from tests.simulator.redis import RedisServer, SimulatedRedisAdapter


def treat_unknown_position_as_empty(*, is_reachable: bool) -> Patch:
    original = candidate.surviving_position

    def position(leader: MemberView | None, recorded: Position, renew_s: float, now: Instant) -> Position:
        return original(leader, redis.EMPTY_POSITION if is_fresh(leader, renew_s, now) is is_reachable else recorded, renew_s, now)

    return patch_everywhere(original, position)


@mutant("redis-retake-is-an-election", violates="no-acknowledged-loss", schedule="retaken-empty")
def redis_retake_is_an_election() -> Patch:
    """A Redis leader that has reacquired its own lease is treated as if it had been elected for having the most data."""
    return patch_everywhere(redis._held_the_lease, lambda _epoch, _record: False)


@mutant("redis-unlisted-epoch-is-an-election", violates="no-acknowledged-loss", schedule="retaken-while-down")
def redis_unlisted_epoch_is_an_election() -> Patch:
    """An epoch in which the Redis leader reserved no timeline is assumed to have been another member's."""

    def held_the_lease(epoch: int | None, record: LeaseRecord) -> bool:
        return any((promotion.node, promotion.epoch) == (record.holder, epoch) for promotion in record.promotions)

    return patch_everywhere(redis._held_the_lease, held_the_lease)


@mutant("redis-file-says-master", violates="single-writer", engine=EngineName.REDIS)
def redis_config_starts_as_primary() -> Patch:
    """The configuration file makes Redis a primary whenever it starts."""
    return patch_member(RedisServer, "role_in_file", property(lambda _: ServiceState.PRIMARY))


@mutant("redis-came-back-empty", violates="no-acknowledged-loss", engine=EngineName.REDIS)
def redis_data_loss_is_not_checked() -> Patch:
    """The leader's restarted Redis is promoted without comparing its data with the replicas'."""
    return patch_member(RedisEngine, "loss", lambda _self, local_member, others, record, held_s: None)


@mutant("redis-restart-not-awaited", violates="no-acknowledged-loss", schedule="back-during-a-restart")
def redis_that_is_about_to_start_is_not_awaited() -> Patch:
    """A leader with an old file is promoted while the agent of a member with a newer one is starting its Redis."""
    return patch_everywhere(redis._may_start_soon, lambda _member, _record, _held_s: False)


@mutant("redis-takeover-hides-writes", violates="no-acknowledged-loss", schedule="back-during-a-restart")
def redis_position_of_a_takeover_is_trusted() -> Patch:
    """After another member has held the lease, the last primary's old file is taken for all that it wrote."""
    return patch_everywhere(redis._has_changed_hands, lambda _record: False)


@mutant("redis-undated", violates="progress-after-heal", schedule="newest-file-damaged")
def redis_file_position_is_not_recorded() -> Patch:
    """The position of the append-only file is not recorded."""
    return patch_member(RedisServer, "recorded_position", property(lambda _: None))


@mutant("redis-unrecorded-file-diverges", violates="progress-after-heal", schedule="redis-promotion-unrecorded")
def redis_file_of_an_unrecorded_promotion_diverges() -> Patch:
    """The file of a leader that crashed before it recorded its promotion does not count as part of the group's history."""
    return patch_everywhere(redis._has_file_of_unrecorded_timeline, lambda _member, _record: False)


@mutant("redis-by-the-newest-note", violates="no-acknowledged-loss", schedule="all-files-whole")
def redis_newest_recorded_position_wins() -> Patch:
    """After a power cut, the leader hands its lease to the member whose recorded position is newer."""
    return patch_everywhere(redis._can_lead_instead, lambda other, **_: other.state is ServiceState.STANDBY)


@mutant("redis-stopped-is-empty", violates="no-acknowledged-loss", schedule="redis-file-ahead")
def redis_stopped_is_empty() -> Patch:
    """A stopped Redis counts as empty, so any replica is within max_lag."""
    return treat_unknown_position_as_empty(is_reachable=True)


@mutant("redis-unreachable-is-empty", violates="no-acknowledged-loss", schedule="redis-reboots-ahead")
def redis_unreachable_is_empty() -> Patch:
    """The append-only file of an unreachable leader counts as empty."""
    return treat_unknown_position_as_empty(is_reachable=False)


@mutant("redis-loading-is-empty", violates="no-acknowledged-loss", schedule="redis-replicas-loading")
def redis_loading_is_empty() -> Patch:
    """A replica that cannot report its position counts as empty."""
    return always_returns(redis.has_unknown_position, value=False)


@mutant("redis-any-file-is-current", violates="no-acknowledged-loss", schedule="redis-file-stale")
def redis_any_file_is_current() -> Patch:
    """The last primary's append-only file is preferred even if it predates the promotion."""
    return patch_everywhere(redis.is_current_file, lambda local_member, **_: local_member.is_reloaded)


@mutant("redis-files-overwritten", violates="no-silent-loss", schedule="redis-file-replaced")
def redis_files_overwritten() -> Patch:
    """A former primary is resynchronised without keeping its files."""
    return always_returns(divergence.may_have_extra_writes, value=False)


@mutant("redis-lag-by-old-heartbeats", violates="progress-after-heal", schedule="redis-late-heartbeats")
def redis_lag_by_old_heartbeats() -> Patch:
    """A crashed leader restarts its service before the replicas have reported their positions."""
    return always_returns(conditions.is_waiting_for_replica_positions, value=False)


@mutant("redis-fence-forgets-position", violates="progress-after-heal", schedule="master-ahead-of-all")
def redis_fence_forgets_position() -> Patch:
    """A leader that restarted with too little data forgets that when it fences its Redis."""
    return patch_member(Context, "members_before_fence", property(lambda ctx: ctx.view.members))


@mutant("redis-slow-confirmer-ignored", violates="no-acknowledged-loss", schedule="redis-confirmer-is-slow")
def redis_election_awaits_no_replica() -> Patch:
    """A replica is promoted before another one, which may have more data, has reported its final position."""
    return patch_everywhere(confirmed_writes.awaited_replicas, lambda _view, _order: [])


@mutant("redis-sync-ignores-a-lost-replica", violates="no-acknowledged-loss", schedule="redis-confirmer-is-lost")
def redis_sync_elects_without_every_position() -> Patch:
    """In `sync`, a replica is elected although another one may have later writes."""
    return always_returns(confirmed_writes.doubt_about, value=None)


@mutant("redis-sync-trusts-a-forced-election", violates="no-acknowledged-loss", schedule="redis-confirmer-misses-the-takeover")
def redis_sync_promotes_without_a_second_report() -> Patch:
    """In `sync`, the winner of a forced takeover is promoted although a replica may have followed the former primary again."""
    return patch_all(always_returns(confirmed_writes.must_report_again, value=False), without_retraction())


@mutant("redis-sync-restarts-alone", violates="no-acknowledged-loss", schedule="redis-restarts-without-its-confirmer")
def redis_sync_promotes_a_restarted_primary() -> Patch:
    """In `sync`, a restarted primary is promoted although an unreachable replica may have later writes."""
    return patch_everywhere(confirmed_writes.unchecked_loss, lambda *_: None)


@mutant("redis-demoted-comes-last", violates="no-acknowledged-loss", schedule="redis-successor-dies")
def redis_demoted_primary_comes_last() -> Patch:
    """When the successor has failed, a replica that lacks writes is preferred to the demoted primary."""
    return always_returns(candidate._is_only_complete_copy, value=False)


@mutant("redis-pause-is-a-fence", violates="single-writer", schedule="redis-release-is-late")
def redis_demotion_is_not_verified() -> Patch:
    """The lease is released after a demotion that has only paused the primary."""

    async def only_pause(*_: object) -> bool:
        return True

    def demoted_for(ctx: Context) -> str:
        stop = ctx.view.outcomes.get(StopService.stored_as)
        return cast("StopService", stop.command).successor if stop is not None and stop.ok else ""

    return patch_all(
        patch_member(SimulatedRedisAdapter, "_demote", only_pause), patch_member(Context, "demoted_for", property(demoted_for))
    )


@mutant("redis-demoted-keeps-the-lease", violates="progress-after-heal", schedule="redis-demoted")
def redis_demoted_primary_keeps_the_lease() -> Patch:
    """A demoted primary is not known to be harmless, so its lease is not released."""
    return patch_member(Context, "demoted_for", property(lambda _: ""))


@mutant("singleton-started-too-early", violates="single-writer", engine=EngineName.SERVICE)
def singleton_starts_too_early() -> Patch:
    """The only instance of a service is started elsewhere before the old leader's lease has expired."""
    return patch_takeover_wait(lambda terms: terms.ttl_s / 2)


@mutant("slow-replica-ignored", violates="no-acknowledged-loss", schedule="best-replica-is-slow")
def only_final_positions_count() -> Patch:
    """A replica is promoted although it is more than max_lag behind one that has not reported its final position yet."""
    original = candidate._positions_to_respect

    def positions(objections: Mapping[str, candidate.Objection | None], members: Mapping[str, MemberView]) -> list[Position]:
        final = {name: reason for name, reason in objections.items() if name in members and members[name].stopped_for_epoch is not None}
        return original(final, members)

    return patch_everywhere(original, positions)
