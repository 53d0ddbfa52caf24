"""Tests of switchovers with real Sentinels, the ACL from the manual, and a client that finds the master through Sentinel."""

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
from tests.integration.redis.test_sentinel import CONFIG, Environment, running_environment
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.sentinel import MASTER
from tests.unit.agent.preconditions.running import comparisons

pytestmark = [pytest.mark.slow, pytest.mark.extended]

MANUAL = Path(__file__).parents[3] / "docs" / "redis.md"


@pytest.fixture
async def env(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Environment]:
    monkeypatch.setattr(watch, "TIMEOUT_S", WAIT_LIMIT_S)
    monkeypatch.setattr(servers, "TIMEOUT_S", WAIT_LIMIT_S)
    monkeypatch.setattr("agent.engines.sentinel.loop.SURVEY_INTERVAL_S", 0.5)
    (rules,) = re.findall(r"^user (quorate .*)$", MANUAL.read_text(), re.MULTILINE)
    config = CONFIG.replace("hold: 5s", "hold: 5s, redis: {{user: quorate, password: PASSWORD}}")
    async with running_environment(require_part("Redis"), tmp_path, config=config) as env:
        await eventually_async(lambda: env.loops["eye"].status().switchover_loses_writes)
        for server in env.redis.servers:
            server.do("ACL", "SETUSER", *rules.split())
        await env.wait_for_situation(SentinelSituation.AGREED, "eye")
        await eventually_async(lambda: not env.loops["eye"].status().warnings)
        yield env


async def switch_over(env: Environment, node: str = "eye") -> StoredIntent:
    loop = env.loops[node]
    with contextlib.suppress(CoordinationRefused):
        await loop.submit(IntentKind.SWITCHOVER, None, "anna", "")
    await eventually_async(lambda: loop._switchover_task is None)
    return list(loop._requests.values())[-1]


@pytest.mark.parametrize("nodes", [["eye"], ["eye", "n1"]])
async def test_switchover_loses_no_acknowledged_write(env: Environment, nodes: list[str]) -> None:
    sentinel = redis.asyncio.Sentinel([("127.0.0.1", item.port) for item in env.redis.sentinels])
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
        results = await asyncio.gather(*(switch_over(env, node) for node in nodes))
        count = len(acknowledged)
        await eventually_async(lambda: len(acknowledged) > count + 20)
    finally:
        stop.set()
        await writing
        for item in (client, *sentinel.sentinels):
            await item.aclose()
    assert IntentOutcome.DONE in {item.outcome for item in results}, results
    with redis.Redis("127.0.0.1", env.redis.master.port) as master:
        assert acknowledged - set(map(int, master.smembers("jobs"))) == set()
    assert f"replicaof 127.0.0.1 {env.redis.master.port}" in (env.redis.servers[0].directory / "redis.conf").read_text()


async def test_a_refused_switchover_leaves_the_master_writable(env: Environment) -> None:
    master, replica, _ = env.redis.servers
    replica.do("CONFIG", "SET", "masterauth", "wrong")
    replica.do("CLIENT", "KILL", "TYPE", "master")
    master.do("SET", "a", "1")
    intent = await switch_over(env)
    assert (intent.outcome, str(replica.port) in intent.sentence) == (IntentOutcome.REFUSED, True)
    assert "cmdstat_client|pause:calls=1" not in master.do("INFO", "commandstats")

    replica.do("CONFIG", "SET", "masterauth", "")
    await eventually_async(lambda: replica.do("EXISTS", "a") == ":1\r\n")
    env.redis.sentinels[0].do("ACL", "SETUSER", "default", "-sentinel|failover")
    assert (await switch_over(env)).outcome is IntentOutcome.REFUSED
    assert "cmdstat_client|pause:calls=1" in master.do("INFO", "commandstats")
    assert (master.raw_reply("SET", "a", "2"), env.leader) == ("+OK\r\n", "n0")


async def test_client_pause_expires_if_the_agent_dies(env: Environment, monkeypatch: pytest.MonkeyPatch) -> None:
    async def die(*_: object) -> None:
        raise asyncio.CancelledError

    monkeypatch.setattr(switchover, "PAUSE_S", 1.0)
    monkeypatch.setattr(switchover, "request_failover", die)
    await switch_over(env)
    master = env.redis.servers[0]
    await eventually_async(lambda: master.raw_reply("SET", "a", "1") == "+OK\r\n")
    assert re.findall(r"cmdstat_client\|(\w*pause):calls=1", master.do("INFO", "commandstats")) == ["pause"]


@pytest.mark.parametrize(("fault", "cause"), [("unpaused", "may be lost"), ("unwritable", "NOREPLICAS"), ("ignored", "still")])
async def test_a_switchover_that_fails_or_may_lose_writes_is_not_reported_as_done(
    env: Environment, monkeypatch: pytest.MonkeyPatch, fault: str, cause: str
) -> None:
    request_failover = switchover.request_failover
    master, *replicas = env.redis.servers

    async def interfere(*arguments: object) -> None:
        if fault == "ignored":
            monkeypatch.setattr(switchover, "SWITCHOVER_TIMEOUT_S", 0.1)
            return
        if fault == "unpaused":
            master.do("CLIENT", "UNPAUSE")
            master.do("SET", "a", "x" * 1000)
        else:
            for replica in replicas:
                replica.do("CONFIG", "SET", "min-replicas-to-write", "5")
        await request_failover(*arguments)

    monkeypatch.setattr(switchover, "STEP_TIMEOUT_S", 2.0)
    monkeypatch.setattr(switchover, "request_failover", interfere)
    intent = await switch_over(env)
    assert (intent.outcome, cause in intent.sentence) == (IntentOutcome.EXPIRED, True), intent


async def test_switchover_without_the_permissions_to_pause_writes_is_always_refused(env: Environment) -> None:
    loop = env.loops["eye"]
    loop._tasks[-1].cancel()  # stop the periodic survey, so that the switchover finds the problem first
    master = env.redis.master
    master.do("ACL", "SETUSER", "quorate", "-replicaof")
    for _ in ("before the warning", "after it"):
        intent = await switch_over(env)
        assert intent.outcome is IntentOutcome.REFUSED
        assert re.search(r"would lose.*REPLICAOF.*sentinel\.redis.*to accept that, send SENTINEL FAILOVER", intent.sentence)
        assert "REPLICAOF" in loop.status().switchover_loss
    assert env.redis.master is master


async def test_status_reports_an_acl_user_that_a_replica_lacks(env: Environment) -> None:
    for server in env.redis.servers[:2]:
        server.do("ACL", "SETUSER", "shop", "on", ">hunter2")
    expected = [("same_users", "ACL users differ between n0 and n2 (only on n0: shop)")]
    await eventually_async(lambda: comparisons("sentinel", sentinel=env.loops["eye"]) == expected)
