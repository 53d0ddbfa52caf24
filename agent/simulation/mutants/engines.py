"""Mutants of the Redis and service engines: sealing, data loss on restart, and when an instance may become active."""

from __future__ import annotations

from contextlib import AbstractContextManager

from agent.decision import candidate, conditions, divergence
from agent.decision.context import Context
from agent.decision.lease import Position
from agent.decision.quorum import is_fresh
from agent.decision.view import MemberView, ServiceState
from agent.engines.redis import rules as redis
from agent.engines.redis.rules import RedisEngine
from agent.simulation.engines import EngineName
from agent.simulation.mutants.lease import takeover_wait
from agent.simulation.mutants.mutant import Mutant
from agent.simulation.mutants.orders import returns
from agent.simulation.mutants.patching import Bend, everywhere, member
from agent.simulation.redis import Server
from agent.toolkit.instant import Instant


def file_says_master() -> AbstractContextManager[None]:
    return member(Server, "role_in_file", property(lambda _: ServiceState.PRIMARY))


def nothing_is_lost() -> AbstractContextManager[None]:
    return member(RedisEngine, "loss", lambda _self, own, others, record: None)


def notes_are_not_read() -> AbstractContextManager[None]:
    return member(Server, "date", property(lambda _: None))


def who_came_back_has_more() -> AbstractContextManager[None]:
    return everywhere(redis._may_lead_instead, lambda other, **_: other.state is ServiceState.STANDBY)


def unknown_is_empty(*, is_reachable: bool) -> Bend:
    real = candidate.surviving_position

    def position(leader: MemberView | None, recorded: Position, renew_s: float, now: Instant) -> Position:
        return real(leader, redis.NOTHING if is_fresh(leader, renew_s, now) is is_reachable else recorded, renew_s, now)

    return lambda: everywhere(real, position)


def half_the_wait() -> AbstractContextManager[None]:
    return takeover_wait(lambda terms: terms.ttl_s / 2)


MUTANTS = (
    Mutant(
        "redis-retake-is-an-election",
        "A Redis that has reacquired its lease counts as elected for its position.",
        "loss",
        "no-acknowledged-loss",
        lambda: everywhere(redis._held_the_lease, lambda _epoch, _record: False),
        "retaken-empty",
    ),
    Mutant(
        "redis-file-says-master",
        "The file of a Redis says that it is a master, so that any start makes it one.",
        "seal",
        "single-writer",
        file_says_master,
        engine=EngineName.REDIS,
    ),
    Mutant(
        "redis-came-back-empty",
        "The leader's restarted Redis is promoted without comparing its data with the replicas'.",
        "loss",
        "no-acknowledged-loss",
        nothing_is_lost,
        engine=EngineName.REDIS,
    ),
    Mutant(
        "redis-undated",
        "The position of the append-only file is not recorded.",
        "loss",
        "progress-after-heal",
        notes_are_not_read,
        "newest-file-damaged",
    ),
    Mutant(
        "redis-by-the-newest-note",
        "After a power cut the holder hands its lease to whose note is newer.",
        "loss",
        "no-acknowledged-loss",
        who_came_back_has_more,
        "all-files-whole",
    ),
    Mutant(
        "redis-stopped-is-empty",
        "A stopped Redis counts as empty, so any replica is within max_lag.",
        "loss",
        "no-acknowledged-loss",
        unknown_is_empty(is_reachable=True),
        "redis-file-ahead",
    ),
    Mutant(
        "redis-unreachable-is-empty",
        "The append-only file of an unreachable leader counts as empty.",
        "loss",
        "no-acknowledged-loss",
        unknown_is_empty(is_reachable=False),
        "redis-reboots-ahead",
    ),
    Mutant(
        "redis-loading-is-empty",
        "A replica that cannot report its position counts as empty.",
        "loss",
        "no-acknowledged-loss",
        returns(redis.has_unknown_position, value=False),
        "redis-replicas-loading",
    ),
    Mutant(
        "redis-any-file-is-current",
        "The last primary's append-only file is preferred even if it predates the promotion.",
        "loss",
        "no-acknowledged-loss",
        lambda: everywhere(redis.is_current_file, lambda own, **_: own.is_reloaded),
        "redis-file-stale",
    ),
    Mutant(
        "redis-files-overwritten",
        "A former primary is resynchronised without keeping its files.",
        "loss",
        "no-silent-loss",
        returns(divergence.may_have_extra_writes, value=False),
        "redis-file-replaced",
    ),
    Mutant(
        "redis-lag-by-old-heartbeats",
        "A crashed leader restarts its service before the replicas have reported their positions.",
        "loss",
        "progress-after-heal",
        returns(conditions.awaits_positions, value=False),
        "redis-late-heartbeats",
    ),
    Mutant(
        "redis-fence-forgets-position",
        "A leader that came back with too little data forgets that when it fences its Redis.",
        "loss",
        "progress-after-heal",
        lambda: member(Context, "members_before_fence", property(lambda ctx: ctx.view.members)),
        "master-ahead-of-all",
    ),
    Mutant(
        "singleton-started-too-early",
        "The only instance is started elsewhere before the old holder's lease is over.",
        "A15",
        "single-writer",
        half_the_wait,
        engine=EngineName.SERVICE,
    ),
)
