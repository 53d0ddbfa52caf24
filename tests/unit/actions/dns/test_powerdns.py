"""Tests against the API of a real PowerDNS. The behaviour common to all providers is in tests/contract/test_signpost.py."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.dns import powerdns as dns_powerdns
from actions.dns import rfc2136 as dns_rfc2136
from actions.dns.powerdns import PowerDnsOptions
from actions.dns.rfc2136_options import Rfc2136Options
from actions.dns.zone import RecordKey, RecordType
from actions.endpoint import Leader, LeaderEndpoint
from tests.contract.name_keepers import COMMON, MARK, NAME, Keeper, Keepers, blocking, send, told_by
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.name_servers import ZONE, BindServer, PowerDnsServer, answers, write_key

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def server() -> Iterator[PowerDnsServer]:
    with PowerDnsServer(require_part("PowerDNS")) as one:
        one.start()
        yield one


def options(server: PowerDnsServer, zone: str = ZONE) -> PowerDnsOptions:
    return PowerDnsOptions(provider="powerdns", name=("@", "rw"), zone=zone, url=server.url, api_key_file=server.key_file)


async def test_the_zones_own_name_keeps_its_other_records(server: PowerDnsServer) -> None:
    one = dns_powerdns.PowerDns(options(server))
    await one.update(Leader("pg-main", 7, "pg1", "2001:db8::11"), GUARD)
    await one.close()
    assert answers("127.0.0.1", server.port, ZONE, "AAAA") == {"2001:db8::11": 5}
    assert answers("127.0.0.1", server.port, f"rw.{ZONE}", "AAAA") == {"2001:db8::11": 5}
    assert len(answers("127.0.0.1", server.port, ZONE, "NS")) == 2


@pytest.mark.parametrize("counts", ["", "DEFAULT"], ids=["manual serials", "automatic serials"])
async def test_a_secondary_hears_of_a_turn(counts: str) -> None:
    """A secondary transfers the zone only if its serial has increased, and it must be notified immediately."""
    with PowerDnsServer(require_part("PowerDNS")) as primary, BindServer(require_part("BIND"), primary) as secondary:
        primary.start()
        primary.tell("set-kind", ZONE, "primary")
        primary.tell("set-meta", ZONE, "ALSO-NOTIFY", f"[{secondary.address}]:{secondary.port}")
        if counts:
            primary.tell("set-meta", ZONE, "SOA-EDIT-API", counts)
        secondary.start()
        secondary.wait()
        one = dns_powerdns.PowerDns(options(primary))
        for node in (11, 12):
            await one.update(Leader("pg-main", node, f"pg{node}", f"192.0.2.{node}"), GUARD)
            wanted = {f"192.0.2.{node}": 5}
            await eventually_async(
                lambda wanted=wanted: answers("::1", secondary.port, f"rw.{ZONE}", "A") == wanted, 15, "the secondary is updated"
            )
        await one.close()


async def test_a_zone_that_it_does_not_keep(server: PowerDnsServer) -> None:
    keeper = dns_powerdns.PowerDns(options(server, "elsewhere.test"))
    with pytest.raises(ActionError, match=r"PowerDNS has no zone elsewhere\.test"):
        await keeper.read((RecordKey("elsewhere.test", RecordType.A),))
    await keeper.close()


async def test_the_key_may_come_from_the_environment(server: PowerDnsServer, monkeypatch: pytest.MonkeyPatch) -> None:
    keeper = dns_powerdns.PowerDns(options(server).model_copy(update={"api_key_file": None}))
    with pytest.raises(ActionError, match="denied access"):
        await keeper.read((RecordKey(ZONE, RecordType.A),))
    monkeypatch.setenv("PDNS_API_KEY", server.api_key)
    assert await keeper.read((RecordKey(f"ns1.{ZONE}", RecordType.A),))
    await keeper.close()


# ------------------------------------------------------------------ harness for tests/contract


class PowerDnsKeeper(Keeper):
    """PowerDNS, updated through its HTTP API."""

    compares = False

    def __init__(self, server: PowerDnsServer) -> None:
        self.server = server

    def endpoint(self, *, secret: str | None = None) -> LeaderEndpoint:
        key = self.server.key_file
        if secret is not None:
            key = self.server.directory / "wrong.key"
            key.write_text(secret, encoding="ascii")
        return dns_powerdns.PowerDns(PowerDnsOptions(provider="powerdns", zone=ZONE, url=self.server.url, api_key_file=key, **COMMON))

    def told(self) -> set[str]:
        return told_by("127.0.0.1", self.server.port)

    def by_hand(self, address: str, mark: str | None = None) -> None:
        wanted = [(NAME, "A", address), *([] if mark is None else [(MARK, "TXT", f'"{mark}"')])]
        rrsets = [
            {"name": f"{n}.", "type": k, "ttl": 5, "changetype": "REPLACE", "records": [{"content": c, "disabled": False}]}
            for n, k, c in wanted
        ]
        url = f"{self.server.url}/api/v1/servers/localhost/zones/{ZONE}."
        send("PATCH", url, {"rrsets": rrsets}, {"X-API-Key": self.server.api_key})

    def stop(self) -> None:
        self.server.kill()


class UpdatedPowerDnsKeeper(PowerDnsKeeper):
    """PowerDNS, updated through RFC 2136 dynamic updates, which support compare-and-set."""

    compares = True

    def endpoint(self, *, secret: str | None = None) -> LeaderEndpoint:
        key = self.server.tsig_file if secret is None else write_key(self.server.directory, "quorate", secret)
        server = f"127.0.0.1:{self.server.port}"
        options = Rfc2136Options(provider="rfc2136", zone=ZONE, server=server, secondaries=(), tsig_file=key, **COMMON)
        return dns_rfc2136.Rfc2136(options)


@contextmanager
def _powerdns(_: Path) -> Iterator[Keeper]:
    with PowerDnsServer(require_part("PowerDNS")) as server:
        server.start()
        yield PowerDnsKeeper(server)


@contextmanager
def _updated_powerdns(_: Path) -> Iterator[Keeper]:
    with PowerDnsServer(require_part("PowerDNS")) as server:
        server.start()
        yield UpdatedPowerDnsKeeper(server)


KEEPERS: Keepers = {"powerdns": blocking(_powerdns), "rfc2136 on PowerDNS": blocking(_updated_powerdns)}
