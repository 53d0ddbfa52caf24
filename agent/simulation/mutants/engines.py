"""Mutants of the Redis and service engines: sealing, data loss on restart, and when an instance may become active."""

from __future__ import annotations

from agent.decision import candidate, conditions, divergence
from agent.decision.context import Context
from agent.decision.lease import Position
from agent.decision.quorum import is_fresh
from agent.decision.view import MemberView, ServiceState
from agent.engines.redis import rules as redis
from agent.engines.redis.rules import RedisEngine
from agent.simulation.engines import EngineName
from agent.simulation.mutants.lease import takeover_wait
from agent.simulation.mutants.mutant import mutant
from agent.simulation.mutants.orders import returns
from agent.simulation.mutants.patching import Patch, everywhere, member
from agent.simulation.redis import Server
from agent.toolkit.instant import Instant


def unknown_is_empty(*, is_reachable: bool) -> Patch:
    real = candidate.surviving_position

    def position(leader: MemberView | None, recorded: Position, renew_s: float, now: Instant) -> Position:
        return real(leader, redis.NOTHING if is_fresh(leader, renew_s, now) is is_reachable else recorded, renew_s, now)

    return everywhere(real, position)


@mutant("redis-retake-is-an-election", family="loss", violates="no-acknowledged-loss", schedule="retaken-empty")
def redis_retake_is_an_election() -> Patch:
    """A Redis that has reacquired its lease counts as elected for its position."""
    return everywhere(redis._held_the_lease, lambda _epoch, _record: False)


@mutant("redis-file-says-master", family="seal", violates="single-writer", engine=EngineName.REDIS)
def file_says_master() -> Patch:
    """The configuration file makes Redis a primary whenever it starts."""
    return member(Server, "role_in_file", property(lambda _: ServiceState.PRIMARY))


@mutant("redis-came-back-empty", family="loss", violates="no-acknowledged-loss", engine=EngineName.REDIS)
def nothing_is_lost() -> Patch:
    """The leader's restarted Redis is promoted without comparing its data with the replicas'."""
    return member(RedisEngine, "loss", lambda _self, own, others, record: None)


@mutant("redis-undated", family="loss", violates="progress-after-heal", schedule="newest-file-damaged")
def notes_are_not_read() -> Patch:
    """The position of the append-only file is not recorded."""
    return member(Server, "date", property(lambda _: None))


@mutant("redis-by-the-newest-note", family="loss", violates="no-acknowledged-loss", schedule="all-files-whole")
def who_came_back_has_more() -> Patch:
    """After a power cut, the leader hands its lease to the member whose recorded position is newer."""
    return everywhere(redis._may_lead_instead, lambda other, **_: other.state is ServiceState.STANDBY)


@mutant("redis-stopped-is-empty", family="loss", violates="no-acknowledged-loss", schedule="redis-file-ahead")
def redis_stopped_is_empty() -> Patch:
    """A stopped Redis counts as empty, so any replica is within max_lag."""
    return unknown_is_empty(is_reachable=True)


@mutant("redis-unreachable-is-empty", family="loss", violates="no-acknowledged-loss", schedule="redis-reboots-ahead")
def redis_unreachable_is_empty() -> Patch:
    """The append-only file of an unreachable leader counts as empty."""
    return unknown_is_empty(is_reachable=False)


@mutant("redis-loading-is-empty", family="loss", violates="no-acknowledged-loss", schedule="redis-replicas-loading")
def redis_loading_is_empty() -> Patch:
    """A replica that cannot report its position counts as empty."""
    return returns(redis.has_unknown_position, value=False)


@mutant("redis-any-file-is-current", family="loss", violates="no-acknowledged-loss", schedule="redis-file-stale")
def redis_any_file_is_current() -> Patch:
    """The last primary's append-only file is preferred even if it predates the promotion."""
    return everywhere(redis.is_current_file, lambda own, **_: own.is_reloaded)


@mutant("redis-files-overwritten", family="loss", violates="no-silent-loss", schedule="redis-file-replaced")
def redis_files_overwritten() -> Patch:
    """A former primary is resynchronised without keeping its files."""
    return returns(divergence.may_have_extra_writes, value=False)


@mutant("redis-lag-by-old-heartbeats", family="loss", violates="progress-after-heal", schedule="redis-late-heartbeats")
def redis_lag_by_old_heartbeats() -> Patch:
    """A crashed leader restarts its service before the replicas have reported their positions."""
    return returns(conditions.awaits_positions, value=False)


@mutant("redis-fence-forgets-position", family="loss", violates="progress-after-heal", schedule="master-ahead-of-all")
def redis_fence_forgets_position() -> Patch:
    """A leader that restarted with too little data forgets that when it fences its Redis."""
    return member(Context, "members_before_fence", property(lambda ctx: ctx.view.members))


@mutant("singleton-started-too-early", family="A15", violates="single-writer", engine=EngineName.SERVICE)
def half_the_wait() -> Patch:
    """The only instance of a service is started elsewhere before the old leader's lease has expired."""
    return takeover_wait(lambda terms: terms.ttl_s / 2)
