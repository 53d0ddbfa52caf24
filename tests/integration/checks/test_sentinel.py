"""Tests of the sentinel check with real Sentinels: each level, passwords and failures."""

from collections.abc import Iterator

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.sentinel.check import SentinelCheck, SentinelOptions
from checks.sentinel.facts import SentinelFacts
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.sentinel import SentinelGroup, SentinelServer

PASSWORD = "hunter2"


@pytest.fixture(scope="module")
def group() -> Iterator[SentinelGroup]:
    with SentinelGroup(require_part("Redis"), servers=2, sentinels=1, password=PASSWORD) as sentinel_group:
        sentinel_group.start()
        yield sentinel_group


async def probe(server: SentinelServer, level: Level, **options: object) -> Result:
    settings = {"host": "127.0.0.1", "port": server.port, "password": PASSWORD, **options}
    result = await SentinelCheck(level, SentinelOptions.model_validate(settings)).probe(5.0, RunLog())
    assert PASSWORD not in repr(result)
    return result


@pytest.mark.parametrize("level", list(Level))
async def test_working_sentinel_is_healthy_at_every_level(group: SentinelGroup, level: Level) -> None:
    result = await probe(group.sentinels[0], level)
    assert result.status is Status.HEALTHY, result
    if level is not Level.LIVENESS:
        assert isinstance(result.facts, SentinelFacts)
        assert result.facts.master == f"127.0.0.1:{group.servers[0].port}"
        assert len(result.facts.instances) == 2


async def test_unknown_master_and_wrong_password_are_reported(group: SentinelGroup) -> None:
    (sentinel,) = group.sentinels
    unknown = await probe(sentinel, Level.READINESS, master="other")
    assert (unknown.status, "master named other" in unknown.sentence) == (Status.UNHEALTHY, True)
    refused = await probe(sentinel, Level.LIVENESS, password="wrong")
    assert (refused.status, "rejected the login" in refused.sentence) == (Status.UNKNOWN, True)


async def test_plain_redis_server_is_reported_as_not_a_sentinel(group: SentinelGroup) -> None:
    options = SentinelOptions(host="127.0.0.1", port=group.servers[0].port)
    result = await SentinelCheck(Level.READINESS, options).probe(5.0, RunLog())
    assert "is not a Sentinel" in result.sentence


async def test_missing_replica_is_reported(group: SentinelGroup) -> None:
    group.servers[1].kill()

    async def is_reported() -> bool:
        return "no replica is eligible for promotion" in (await probe(group.sentinels[0], Level.DEEP)).sentence

    await eventually_async(is_reported, 15)
    group.servers[1].start()


@pytest.mark.extended
async def test_dead_master_is_reported_without_a_quorum() -> None:
    async def is_reported() -> bool:
        result = await probe(group.sentinels[0], Level.READINESS)
        return (result.causes, result.is_alert_only) == (("primary_down",), True)

    with SentinelGroup(require_part("Redis"), servers=2, sentinels=3, password=PASSWORD) as group:
        group.start()
        for server in (*group.sentinels[1:], group.servers[0]):
            server.kill()
        await eventually_async(is_reported)
