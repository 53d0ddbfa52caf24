"""Dynamic updates on a real BIND with a secondary. The behaviour common to all providers is in tests/contract/test_signpost.py."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from actions.dns import rfc2136 as dns_rfc2136
from actions.dns.rfc2136_options import Rfc2136Options
from actions.endpoint import Leader, LeaderEndpoint
from tests.contract.name_keepers import COMMON, MARK, NAME, Keeper, Keepers, blocking, told_by
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.name_servers import ZONE, BindServer, answers, write_key

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def servers() -> Iterator[tuple[BindServer, BindServer]]:
    binary = require_part("BIND")
    with BindServer(binary) as primary, BindServer(binary, primary) as secondary:
        primary.start(also_notify=[secondary])
        secondary.start()
        secondary.wait()
        yield primary, secondary


def endpoint(primary: BindServer, **options: Any) -> LeaderEndpoint:
    given = {"provider": "rfc2136", "name": "db", "zone": ZONE, "server": f"127.0.0.1:{primary.port}", "tsig_file": primary.key_file}
    return dns_rfc2136.Rfc2136(Rfc2136Options.model_validate({**given, **options}))


async def test_several_names_turn_as_one_and_the_secondary_has_heard(servers: tuple[BindServer, BindServer]) -> None:
    primary, secondary = servers
    one = endpoint(primary, name=["db", "rw"], ttl=3)
    await one.update(LEADER, GUARD)

    async def here() -> bool:
        return (await one.read_state(LEADER)).is_current

    await eventually_async(here)
    for name in ("db", "rw"):
        assert await asyncio.to_thread(answers, "::1", secondary.port, f"{name}.{ZONE}", "A") == {"192.0.2.11": 3}


async def test_a_secondary_that_is_away_keeps_it_from_counting_as_done(servers: tuple[BindServer, BindServer]) -> None:
    primary = servers[0]
    lonely = endpoint(primary, name="rw", secondaries=[f"127.0.0.1:{primary.port}", "127.0.0.1:1"])
    await lonely.update(LEADER, GUARD)
    direction = await lonely.read_state(LEADER)
    assert (direction.is_current, direction.epoch) == (False, 7)
    assert direction.sentence == "cannot query 127.0.0.1: Connection refused"


# ------------------------------------------------------------------ harness for tests/contract


class Rfc2136Keeper(Keeper):
    """A BIND primary with one secondary."""

    def __init__(self, primary: BindServer, secondary: BindServer) -> None:
        self.primary = primary
        self.secondary = secondary

    def endpoint(self, *, secret: str | None = None) -> LeaderEndpoint:
        key = self.primary.key_file if secret is None else write_key(self.primary.directory, "quorate", secret)
        server = f"127.0.0.1:{self.primary.port}"
        return dns_rfc2136.Rfc2136(Rfc2136Options(provider="rfc2136", zone=ZONE, server=server, tsig_file=key, **COMMON))

    def told(self) -> set[str]:
        return told_by(self.secondary.address, self.secondary.port)

    def by_hand(self, address: str, mark: str | None = None) -> None:
        marked = () if mark is None else (f"del {MARK} TXT", f'add {MARK} 5 TXT "{mark}"')
        self.primary.update(f"del {NAME} A", f"add {NAME} 5 A {address}", *marked)

    def stop(self) -> None:
        self.primary.kill()


@contextmanager
def _rfc2136(_: Path) -> Iterator[Keeper]:
    binary = require_part("BIND")
    with BindServer(binary) as primary, BindServer(binary, primary) as secondary:
        primary.start(also_notify=[secondary])
        secondary.start()
        secondary.wait()
        yield Rfc2136Keeper(primary, secondary)


KEEPERS: Keepers = {"rfc2136": blocking(_rfc2136)}
