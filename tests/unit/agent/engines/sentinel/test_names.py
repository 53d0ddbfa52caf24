import asyncio

import pytest

from agent.engines.sentinel import names
from agent.engines.sentinel.names import MemberNames
from agent.toolkit.resolver import FallbackResolver
from tests.polling import WAIT_LIMIT_S

HOSTS = {"redis1": ["192.0.2.1"], "redis1.example.test": ["192.0.2.1", "2001:db8::1"], "redis2": ["192.0.2.2"]}


def look_up(host: str) -> list[str]:
    if host not in HOSTS:
        raise OSError(-2, "Name or service not known")
    return HOSTS[host]


@pytest.mark.parametrize(
    ("members", "reported", "expected"),
    [
        (["redis1:6379", "redis2:6379"], "192.0.2.2:6379", "redis2:6379"),
        (["192.0.2.1:6379", "192.0.2.2:6379"], "redis1:6379", "192.0.2.1:6379"),
        (["redis1:6379"], "redis1.example.test:6379", "redis1:6379"),
        (["redis1:6379", "redis1:6380"], "192.0.2.1:6380", "redis1:6380"),
        (["gone:6379", "redis2:6379"], "192.0.2.2:6379", "redis2:6379"),
        (["redis1:6379"], "192.0.2.9:6379", "192.0.2.9:6379"),
        (["redis1:6379"], "gone:6379", "gone:6379"),
    ],
)
async def test_member_is_recognised_by_any_of_its_names_or_addresses(members: list[str], reported: str, expected: str, monkeypatch) -> None:
    monkeypatch.setattr(names, "LOOKUP_TIMEOUT_S", WAIT_LIMIT_S)
    assert await MemberNames(members, FallbackResolver(WAIT_LIMIT_S, look_up)).normalise(reported) == expected


async def test_address_is_returned_unchanged_when_dns_hangs() -> None:
    resolver = FallbackResolver(0.1)

    async def hang(host: str) -> list[str]:
        del host
        await asyncio.Event().wait()
        return []

    resolver.resolve = hang  # type: ignore[method-assign]
    assert await MemberNames(["redis1:6379"], resolver).normalise("192.0.2.1:6379") == "192.0.2.1:6379"
