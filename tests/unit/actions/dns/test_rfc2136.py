"""Dynamic updates on a real BIND with a secondary. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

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


@pytest.mark.smoke
async def test_several_names_are_updated_together_and_reach_the_secondary(servers: tuple[BindServer, BindServer]) -> None:
    primary, secondary = servers
    dns_endpoint = make_endpoint(primary, name=["db", "rw"], ttl=3)
    await dns_endpoint.update(LEADER, GUARD)

    async def is_current() -> bool:
        return (await dns_endpoint.read_state(LEADER)).is_current

    await eventually_async(is_current)
    for name in ("db", "rw"):
        assert await asyncio.to_thread(answers, "::1", secondary.port, f"{name}.{ZONE}", "A") == {"192.0.2.11": 3}


@pytest.mark.smoke
async def test_secondary_that_the_ns_records_name_is_asked() -> None:
    """The secondary is not notified, and does not have the key."""
    binary = require_part("BIND")
    with BindServer(binary) as primary, BindServer(binary, primary) as secondary:
        primary.start()
        secondary.start()
        secondary.wait()
        dns_endpoint = make_endpoint(primary)
        await dns_endpoint.update(LEADER, GUARD)
        state = await dns_endpoint.read_state(LEADER)
        assert (state.is_current, state.is_pending, state.epoch) == (False, True, 7)
        assert f"ns2.{ZONE}" in state.sentence


async def test_name_follows_in_the_view_that_the_key_selects() -> None:
    with BindServer(require_part("BIND")) as server:
        server.start(with_views=True)
        dns_endpoint = make_endpoint(server, secondaries=[])
        for leader in (LEADER, Leader("pg-main", 8, "pg2", "192.0.2.12")):
            await dns_endpoint.update(leader, GUARD)
            assert (await dns_endpoint.read_state(leader)).is_current
        assert answers(server.address, server.port, NAME, "A") == {}, "the other view is unchanged"


# ------------------------------------------------------------------ harness for tests/contract


class Rfc2136Harness(DnsHarness):
    """A BIND primary with one secondary."""

    name_servers_key = "secondaries"

    def __init__(self, primary: BindServer, secondary: BindServer) -> None:
        self.primary = primary
        self.secondary = secondary

    def endpoint(self, *, secret: str | None = None, **options: Any) -> LeaderEndpoint:
        key = self.primary.key_file if secret is None else write_key(self.primary.directory, "quorate", secret)
        return make_endpoint(self.primary, tsig_file=key, **{**COMMON_OPTIONS, **options})

    def resolve(self) -> set[str]:
        return resolve_at(self.secondary.address, self.secondary.port)

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        epoch_commands = () if epoch_text is None else (f"del {EPOCH_RECORD} TXT", f'add {EPOCH_RECORD} 5 TXT "{epoch_text}"')
        self.primary.update(f"del {NAME} A", f"add {NAME} 5 A {address}", *epoch_commands)

    def create_cname(self, target: str) -> None:
        self.primary.update(f"add {NAME} 300 CNAME {target}.")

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
