import pytest

from agent.configuration.sections.instances import Sentinel
from agent.engines.sentinel.failover_request import request_failover
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from tests.servers.misbehaving import answering, refused

SETTINGS = Sentinel(sentinels=("127.0.0.1:1",))


async def test_first_reachable_sentinel_accepts_or_refuses_the_failover() -> None:
    async with answering(b"-NOQUORUM 1 usable Sentinels.\r\n") as port, answering(b"+OK\r\n+OK\r\n") as accepting_port:
        with refused() as closed_port:
            with pytest.raises(CoordinationRefused, match=f"Sentinel 127.0.0.1:{port} refused the failover: NOQUORUM 1 usable"):
                await request_failover(SETTINGS, (f"127.0.0.1:{closed_port}", f"127.0.0.1:{port}"))
            assert (
                await request_failover(SETTINGS, (f"127.0.0.1:{closed_port}", f"127.0.0.1:{accepting_port}"))
                == f"127.0.0.1:{accepting_port}"
            )


async def test_failover_request_fails_if_no_sentinel_is_available() -> None:
    with refused() as closed_port, pytest.raises(CoordinationError, match=r"no Sentinel is available .*\(Sentinel .* refuses connections"):
        await request_failover(SETTINGS, (f"127.0.0.1:{closed_port}",))
    with pytest.raises(CoordinationError, match="none reports the master"):
        await request_failover(SETTINGS, ())


async def test_a_request_whose_reply_is_lost_is_not_sent_to_another_sentinel() -> None:
    async with answering(b"+OK\r\n") as port, answering(b"+OK\r\n+OK\r\n") as other:
        assert await request_failover(SETTINGS, (f"127.0.0.1:{port}", f"127.0.0.1:{other}")) == f"127.0.0.1:{port}"
