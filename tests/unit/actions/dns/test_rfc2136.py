"""Dynamic updates on a real BIND with a secondary. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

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
from tests.contract.dns_harness import COMMON_OPTIONS, EPOCH_RECORD, NAME, DnsHarness, DnsHarnesses, async_harness, resolve_at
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


def make_endpoint(primary: BindServer, **options: Any) -> LeaderEndpoint:
    defaults = {"provider": "rfc2136", "name": "db", "zone": ZONE, "server": f"127.0.0.1:{primary.port}", "tsig_file": primary.key_file}
    return dns_rfc2136.Rfc2136(Rfc2136Options.model_validate({**defaults, **options}))


async def test_several_names_are_updated_together_and_reach_the_secondary(servers: tuple[BindServer, BindServer]) -> None:
    primary, secondary = servers
    dns_endpoint = make_endpoint(primary, name=["db", "rw"], ttl=3)
    await dns_endpoint.update(LEADER, GUARD)

    async def is_current() -> bool:
        return (await dns_endpoint.read_state(LEADER)).is_current

    await eventually_async(is_current)
    for name in ("db", "rw"):
        assert await asyncio.to_thread(answers, "::1", secondary.port, f"{name}.{ZONE}", "A") == {"192.0.2.11": 3}


async def test_state_is_not_current_while_a_secondary_is_unreachable(servers: tuple[BindServer, BindServer]) -> None:
    primary = servers[0]
    dns_endpoint = make_endpoint(primary, name="rw", secondaries=[f"127.0.0.1:{primary.port}", "127.0.0.1:1"])
    await dns_endpoint.update(LEADER, GUARD)
    state = await dns_endpoint.read_state(LEADER)
    assert (state.is_current, state.epoch) == (False, 7)
    assert state.sentence == "cannot query 127.0.0.1: Connection refused"


# ------------------------------------------------------------------ harness for tests/contract


class Rfc2136Harness(DnsHarness):
    """A BIND primary with one secondary."""

    def __init__(self, primary: BindServer, secondary: BindServer) -> None:
        self.primary = primary
        self.secondary = secondary

    def endpoint(self, *, secret: str | None = None) -> LeaderEndpoint:
        key = self.primary.key_file if secret is None else write_key(self.primary.directory, "quorate", secret)
        server = f"127.0.0.1:{self.primary.port}"
        return dns_rfc2136.Rfc2136(Rfc2136Options(provider="rfc2136", zone=ZONE, server=server, tsig_file=key, **COMMON_OPTIONS))

    def resolve(self) -> set[str]:
        return resolve_at(self.secondary.address, self.secondary.port)

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        epoch_commands = () if epoch_text is None else (f"del {EPOCH_RECORD} TXT", f'add {EPOCH_RECORD} 5 TXT "{epoch_text}"')
        self.primary.update(f"del {NAME} A", f"add {NAME} 5 A {address}", *epoch_commands)

    def stop(self) -> None:
        self.primary.kill()


@contextmanager
def _rfc2136(_: Path) -> Iterator[DnsHarness]:
    binary = require_part("BIND")
    with BindServer(binary) as primary, BindServer(binary, primary) as secondary:
        primary.start(also_notify=[secondary])
        secondary.start()
        secondary.wait()
        yield Rfc2136Harness(primary, secondary)


HARNESSES: DnsHarnesses = {"rfc2136": async_harness(_rfc2136)}
