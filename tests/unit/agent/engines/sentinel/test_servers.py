from agent.configuration.sections.instances import Sentinel
from agent.engines.sentinel.servers import RedisServers
from tests.servers.misbehaving import answering


async def test_switchover_check_requires_a_redis_that_can_pause_writes() -> None:
    async with answering(b"+redis_version:6.0.16\r\n") as port:
        problem = await RedisServers({}, Sentinel(sentinels=("127.0.0.1:1",))).check_switchover(f"127.0.0.1:{port}")
    assert problem == "Redis 6.0.16 cannot pause writes. Upgrade it to 6.2 or later"
