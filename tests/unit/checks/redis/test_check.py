from dataclasses import replace
from typing import Any

import pytest
from pydantic import ValidationError

from checks.base import Level, Status
from checks.redis.check import RedisCheck, RedisOptions, _write_findings
from checks.redis.facts import LinkFacts, MemoryFacts, ReplicaFacts, Role
from checks.redis.statistics import MeasuredFacts, parse_measured

LINK = LinkFacts("192.0.2.1", 6379, is_up=True, down_s=None, is_syncing=False, silent_s=1.0, unapplied_bytes=0)
REPLICA_ENTRY = ReplicaFacts("192.0.2.2:6379", "online", 100, 0, 1.0)
STANDALONE = parse_measured("role:master\r\nmaster_repl_offset:100\r\nconnected_slaves:0\r\nused_memory:1\r\n")
MASTER = replace(STANDALONE, replicas=(REPLICA_ENTRY,))
REPLICA_FACTS = replace(MASTER, role=Role.REPLICA, link=LINK, replicas=())


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"host": host, "port": port, "user": "quorate", "password": "hunter2"}


def check(**options: object) -> RedisCheck:
    return RedisCheck(Level.DEEP, RedisOptions.model_validate({"host": "192.0.2.1", **options}))


def readiness(facts: MeasuredFacts, **options: object) -> tuple[Status, str]:
    result = check(**options)._readiness_finding(facts)
    return result.status, result.sentence.removeprefix("Redis at 192.0.2.1:6379 ")


def problems(facts: MeasuredFacts, latency_s: float = 0.001, **options: object) -> str:
    return "; ".join(finding.sentence for finding in check(**options)._findings(facts, latency_s))


def test_role_is_reported_and_compared_with_the_expected_one() -> None:
    assert readiness(MASTER) == (Status.HEALTHY, "is a primary")
    assert readiness(REPLICA_FACTS, role="replica") == (Status.HEALTHY, "is a replica")
    assert readiness(REPLICA_FACTS, role="master") == (Status.UNHEALTHY, "is a replica (expected role: master)")


def test_loading_takes_precedence_over_other_findings() -> None:
    message = "is loading its dataset and cannot serve requests yet (about 9 s left)"
    assert readiness(replace(MASTER, is_loading=True, loading_left_s=9.0), role="replica") == (Status.UNHEALTHY, message)


@pytest.mark.parametrize(
    ("link", "message"),
    [
        (replace(LINK, is_up=False, down_s=7.0), "is a replica, but its link to its primary 192.0.2.1:6379 has been down for 7 s"),
        (replace(LINK, is_up=False), "is a replica, but it has never connected to its primary 192.0.2.1:6379"),
        (
            replace(LINK, is_up=False, is_syncing=True),
            "is a replica, but a full synchronisation from its primary 192.0.2.1:6379 is still in progress",
        ),
    ],
)
def test_a_replica_without_its_link_is_not_ready(link: LinkFacts, message: str) -> None:
    assert readiness(replace(REPLICA_FACTS, link=link)) == (Status.UNHEALTHY, message)


def test_too_few_replicas_degrade_a_master_only() -> None:
    copying = replace(REPLICA_ENTRY, state="send_bulk")
    assert readiness(MASTER, min_replicas=1)[0] is Status.HEALTHY
    assert readiness(replace(MASTER, replicas=(copying,)), min_replicas=1) == (
        Status.DEGRADED,
        "is a primary with 0 replicas online (min_replicas: 1)",
    )
    assert readiness(REPLICA_FACTS, min_replicas=1)[0] is Status.HEALTHY


def test_replication_lag_and_silence_are_reported() -> None:
    assert problems(MASTER) == problems(REPLICA_FACTS) == ""
    assert "is not online yet (state send_bulk)" in problems(replace(MASTER, replicas=(replace(REPLICA_ENTRY, state="send_bulk"),)))
    assert "is 65 B (max_lag: 64 B)" in problems(replace(MASTER, replicas=(replace(REPLICA_ENTRY, lag_bytes=65),)), max_lag="64B")
    assert "no acknowledgement for 16 s" in problems(replace(MASTER, replicas=(replace(REPLICA_ENTRY, silent_s=16.0),)))
    assert "from the primary for 16 s (silent_after: 15 s)" in problems(replace(REPLICA_FACTS, link=replace(LINK, silent_s=16.0)))
    assert "65 B of received data" in problems(replace(REPLICA_FACTS, link=replace(LINK, unapplied_bytes=65)), max_lag="64B")


@pytest.mark.parametrize(
    ("policy", "changes", "expected"),
    [
        ("noeviction", {}, [(Status.UNHEALTHY, "out_of_memory")]),
        ("volatile-lru", {}, [(Status.UNHEALTHY, "out_of_memory")]),
        ("volatile-lru", {"expiring_keys": 1}, [(Status.DEGRADED, "memory_almost_full")]),
        ("noeviction", {"role": Role.REPLICA}, [(Status.DEGRADED, "memory_almost_full")]),
        (
            "noeviction",
            {"statistics": replace(STANDALONE.statistics, mem_not_counted_for_evict=5)},
            [(Status.DEGRADED, "memory_almost_full")],
        ),
        ("allkeys-lru", {}, []),
        ("allkeys-lru", {"statistics": replace(STANDALONE.statistics, min_slaves_good_slaves=0)}, [(Status.UNHEALTHY, "too_few_standbys")]),
        (
            "allkeys-lru",
            {"statistics": replace(STANDALONE.statistics, connected_clients=91, maxclients=100)},
            [(Status.DEGRADED, "connections_almost_exhausted")],
        ),
    ],
)
def test_only_a_primary_that_rejects_writes_is_unhealthy(policy: str, changes: dict[str, Any], expected: list[object]) -> None:
    facts = replace(MASTER, memory=MemoryFacts(101, 100, policy), **changes)
    assert [(finding.status, finding.cause) for finding in (*_write_findings(facts, None), *check()._findings(facts, 0.0))] == expected


def test_memory_disk_and_latency_problems_are_reported() -> None:
    assert "91 B used, maxmemory 100 B, policy noeviction" in problems(replace(MASTER, memory=MemoryFacts(91, 100, "noeviction")))
    assert problems(replace(MASTER, memory=MemoryFacts(90, 100, "noeviction"))) == ""
    assert problems(replace(MASTER, memory=MemoryFacts(100, 100, "allkeys-lru"))) == ""
    assert problems(replace(MASTER, failed_saves=("its snapshot",))) == "its snapshot could not be written to disk"
    assert problems(MASTER, latency_s=0.6) == "PING took 600 ms (slow_after: 500 ms)"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({}, "expected either url or host"),
        ({"url": "redis://h", "host": "h"}, "expected either url or host"),
        ({"url": "redis://h", "port": 1}, "cannot be combined with url"),
        ({"url": "redis://h", "tls": True}, "cannot be combined with url"),
        ({"url": "http://h"}, "such as redis://"),
        ({"host": "h", "password": "a", "password_file": "/b"}, "password or password_file, not both"),
        ({"host": "h", "user": "a"}, "user requires password"),
        ({"host": "h", "key": "/k"}, "key requires cert"),
        ({"host": "h", "port": 0}, "greater than or equal to 1"),
        ({"host": "h", "role": "slave"}, "replica"),
        ({"host": "h", "max_lag": 5}, "a size with a unit"),
    ],
)
def test_wrong_options_are_refused(options: dict[str, object], message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        RedisOptions.model_validate(options)
