"""Mutants of the Redis and service engines: sealing, data loss on restart, and when an instance may become active."""

from __future__ import annotations

from contextlib import AbstractContextManager

from agent.decision.view import ServiceState
from agent.engines.redis import rules as redis
from agent.engines.redis.rules import RedisEngine
from agent.simulation.engines import EngineName
from agent.simulation.mutant import Mutant
from agent.simulation.mutants_lease import takeover_wait
from agent.simulation.patching import everywhere, member
from agent.simulation.redis import Server


def file_says_master() -> AbstractContextManager[None]:
    return member(Server, "role_in_file", property(lambda _: ServiceState.PRIMARY))


def nothing_is_lost() -> AbstractContextManager[None]:
    return member(RedisEngine, "loss", lambda _self, own, others, record: None)


def notes_are_not_read() -> AbstractContextManager[None]:
    return member(Server, "date", property(lambda _: None))


def who_came_back_has_more() -> AbstractContextManager[None]:
    return everywhere(redis._may_lead_instead, lambda _own, other: other.state is ServiceState.STANDBY)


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
        "singleton-started-too-early",
        "The only instance is started elsewhere before the old holder's lease is over.",
        "A15",
        "single-writer",
        half_the_wait,
        engine=EngineName.SERVICE,
    ),
)
