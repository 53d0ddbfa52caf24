"""Tests of switchovers with real Sentinels, the ACL from the manual, and a client that finds the master through Sentinel."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import redis.asyncio

from agent.coordination.intents import StoredIntent
from agent.decision.command import IntentOutcome
from agent.decision.situation import SentinelSituation
from agent.decision.view import IntentKind
from agent.engines.sentinel import servers, switchover, watch
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.waiting import wait_for_event
from tests.integration.test_sentinel import FILE, Scene, played
from tests.plugins.left_out import require_part
from tests.polling import PATIENCE_S, eventually_async
from tests.servers.sentinel import MASTER

pytestmark = pytest.mark.slow

MANUAL = Path(__file__).parents[2] / "docs" / "redis.md"


@pytest.fixture
async def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Scene]:
    monkeypatch.setattr(watch, "TIMEOUT_S", PATIENCE_S)
    monkeypatch.setattr(servers, "SURVEY_INTERVAL_S", 0.5)
    (rules,) = re.findall(r"^user (quorate .*)$", MANUAL.read_text(), re.MULTILINE)
    file = FILE.replace("hold: 5s", "hold: 5s, redis: {{user: quorate, password: PASSWORD}}")
    async with played(require_part("Redis"), tmp_path, file=file) as scene:
        await eventually_async(lambda: scene.loops["eye"].status().switchover_loses_writes)
        for server in scene.redis.servers:
            server.do("ACL", "SETUSER", *rules.split())
        await scene.is_in(SentinelSituation.AGREED, "eye")
        await eventually_async(lambda: not scene.loops["eye"].status().warnings)
        yield scene


async def switch_over(scene: Scene, node: str = "eye") -> StoredIntent:
    loop = scene.loops[node]
    with contextlib.suppress(CoordinationRefused):
        await loop.submit(IntentKind.SWITCHOVER, None, "anna", "")
    await eventually_async(lambda: loop._switchover_task is None)
    return list(loop._requests.values())[-1]


@pytest.mark.parametrize("nodes", [["eye"], ["eye", "n1"]])
async def test_no_acknowledged_write_is_lost(scene: Scene, nodes: list[str]) -> None:
    sentinel = redis.asyncio.Sentinel([("127.0.0.1", each.port) for each in scene.redis.sentinels])
    client = sentinel.master_for(MASTER)
    acknowledged: set[int] = set()
    stop = asyncio.Event()

    async def write() -> None:
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            with contextlib.suppress(redis.RedisError):
                await client.sadd("jobs", number)
                acknowledged.add(number)
            await wait_for_event(asyncio.Event(), 0.005)

    writing = asyncio.create_task(write())
    try:
        await eventually_async(lambda: acknowledged)
        results = await asyncio.gather(*(switch_over(scene, node) for node in nodes))
        count = len(acknowledged)
        await eventually_async(lambda: len(acknowledged) > count + 20)
    finally:
        stop.set()
        await writing
        for each in (client, *sentinel.sentinels):
            await each.aclose()
    assert IntentOutcome.DONE in {each.outcome for each in results}, results
    with redis.Redis("127.0.0.1", scene.redis.master.port) as master:
        assert acknowledged - set(map(int, master.smembers("jobs"))) == set()
    assert f"replicaof 127.0.0.1 {scene.redis.master.port}" in (scene.redis.servers[0].directory / "redis.conf").read_text()


async def test_a_refused_switchover_leaves_the_master_writable(scene: Scene) -> None:
    master, replica, _ = scene.redis.servers
    replica.do("CONFIG", "SET", "masterauth", "wrong")
    replica.do("CLIENT", "KILL", "TYPE", "master")
    master.do("SET", "a", "1")
    ended = await switch_over(scene)
    assert (ended.outcome, str(replica.port) in ended.sentence) == (IntentOutcome.REFUSED, True)
    assert "cmdstat_client|pause:calls=1" not in master.do("INFO", "commandstats")

    replica.do("CONFIG", "SET", "masterauth", "")
    await eventually_async(lambda: replica.do("EXISTS", "a") == ":1\r\n")
    scene.redis.sentinels[0].do("ACL", "SETUSER", "default", "-sentinel|failover")
    assert (await switch_over(scene)).outcome is IntentOutcome.REFUSED
    assert "cmdstat_client|pause:calls=1" in master.do("INFO", "commandstats")
    assert (master.said("SET", "a", "2"), scene.leader) == ("+OK\r\n", "n0")


async def test_the_pause_ends_without_the_agent(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    async def die(*_: object) -> None:
        raise asyncio.CancelledError

    monkeypatch.setattr(switchover, "PAUSE_S", 1.0)
    monkeypatch.setattr(switchover, "request_failover", die)
    await switch_over(scene)
    master = scene.redis.servers[0]
    await eventually_async(lambda: master.said("SET", "a", "1") == "+OK\r\n")
    assert re.findall(r"cmdstat_client\|(\w*pause):calls=1", master.do("INFO", "commandstats")) == ["pause"]


@pytest.mark.parametrize(("accident", "cause"), [("unpaused", "may be lost"), ("unwritable", "NOREPLICAS"), ("ignored", "still")])
async def test_a_bad_outcome_is_not_reported_as_done(scene: Scene, monkeypatch: pytest.MonkeyPatch, accident: str, cause: str) -> None:
    ask = switchover.request_failover
    master, *replicas = scene.redis.servers

    async def interfere(*arguments: object) -> None:
        if accident == "ignored":
            monkeypatch.setattr(switchover, "SWITCHOVER_TIMEOUT_S", 0.1)
            return
        if accident == "unpaused":
            master.do("CLIENT", "UNPAUSE")
            master.do("SET", "a", "x" * 1000)
        else:
            for replica in replicas:
                replica.do("CONFIG", "SET", "min-replicas-to-write", "5")
        await ask(*arguments)

    monkeypatch.setattr(switchover, "STEP_TIMEOUT_S", 2.0)
    monkeypatch.setattr(switchover, "request_failover", interfere)
    ended = await switch_over(scene)
    assert (ended.outcome, cause in ended.sentence) == (IntentOutcome.EXPIRED, True), ended


async def test_without_the_permissions_the_loss_is_stated_before_and_after(scene: Scene) -> None:
    loop = scene.loops["eye"]
    loop._tasks[-1].cancel()  # stop the periodic survey, so that the switchover finds the problem first
    scene.redis.servers[0].do("ACL", "SETUSER", "quorate", "-replicaof")
    assert (await switch_over(scene)).outcome is IntentOutcome.REFUSED
    assert loop.status().switchover_loses_writes
    (warning,) = loop.status().warnings
    ended = await switch_over(scene)
    assert ended.outcome is IntentOutcome.DONE
    for message in (warning, ended.sentence):
        assert re.search(r"los[et].*REPLICAOF.*sentinel\.redis", message)


async def test_status_names_a_user_that_a_replica_lacks(scene: Scene) -> None:
    for server in scene.redis.servers[:2]:
        server.do("ACL", "SETUSER", "shop", "on", ">hunter2")
    expected = ["ACL users differ between n0 and n2 (only on n0: shop)"]
    await eventually_async(lambda: [each.partition(". ")[0] for each in scene.loops["eye"].status().warnings] == expected)
