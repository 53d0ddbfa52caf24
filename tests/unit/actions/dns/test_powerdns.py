"""Tests against the API of a real PowerDNS. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from actions.base import ActionError
from actions.dns import powerdns as dns_powerdns
from actions.dns import rfc2136 as dns_rfc2136
from actions.dns.powerdns import PowerDnsOptions
from actions.dns.records import RecordKey, RecordType
from actions.dns.rfc2136_options import Rfc2136Options
from actions.endpoint import Leader, LeaderEndpoint
from tests.contract.dns_harness import COMMON_OPTIONS, EPOCH_RECORD, NAME, DnsHarness, DnsHarnesses, async_harness, resolve_at, send
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.name_servers import ZONE, BindServer, PowerDnsServer, answers, write_key

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture(scope="module")
def server() -> Iterator[PowerDnsServer]:
    with PowerDnsServer(require_part("PowerDNS")) as powerdns:
        powerdns.start()
        yield powerdns


def options(server: PowerDnsServer, zone: str = ZONE) -> PowerDnsOptions:
    return PowerDnsOptions(provider="powerdns", name=("@", "rw"), zone=zone, url=server.url, api_key_file=server.key_file)


async def test_update_of_the_zone_apex_keeps_its_other_records(server: PowerDnsServer) -> None:
    endpoint = dns_powerdns.PowerDns(options(server))
    await endpoint.update(Leader("pg-main", 7, "pg1", "2001:db8::11"), GUARD)
    await endpoint.close()
    assert answers("127.0.0.1", server.port, ZONE, "AAAA") == {"2001:db8::11": 5}
    assert answers("127.0.0.1", server.port, f"rw.{ZONE}", "AAAA") == {"2001:db8::11": 5}
    assert len(answers("127.0.0.1", server.port, ZONE, "NS")) == 2


@pytest.mark.parametrize("soa_edit", ["", "DEFAULT"], ids=["manual serials", "automatic serials"])
async def test_update_propagates_to_a_secondary(soa_edit: str) -> None:
    """A secondary transfers the zone only if its serial has increased, and it must be notified immediately."""
    with PowerDnsServer(require_part("PowerDNS")) as primary, BindServer(require_part("BIND"), primary) as secondary:
        primary.start()
        primary.pdnsutil("set-kind", ZONE, "primary")
        primary.pdnsutil("set-meta", ZONE, "ALSO-NOTIFY", f"[{secondary.address}]:{secondary.port}")
        if soa_edit:
            primary.pdnsutil("set-meta", ZONE, "SOA-EDIT-API", soa_edit)
        secondary.start()
        secondary.wait()
        endpoint = dns_powerdns.PowerDns(options(primary))
        for node in (11, 12):
            await endpoint.update(Leader("pg-main", node, f"pg{node}", f"192.0.2.{node}"), GUARD)
            expected = {f"192.0.2.{node}": 5}
            await eventually_async(
                lambda expected=expected: answers("::1", secondary.port, f"rw.{ZONE}", "A") == expected, 15, "the secondary is updated"
            )
        await endpoint.close()


async def test_name_with_other_records_does_not_become_a_cname(server: PowerDnsServer) -> None:
    harness = PowerDnsHarness(server)
    harness.put((NAME, "A", "192.0.2.99"), (NAME, "MX", "10 mail.example.invalid."))
    endpoint = harness.endpoint()
    with pytest.raises(ActionError, match=f"{NAME} cannot .* MX records"):
        await endpoint.update(Leader("pg-main", 7, "e1", "192.0.2.11", site="east"), GUARD)
    await endpoint.close()
    assert harness.resolve() == {"192.0.2.99"}


async def test_name_in_a_delegated_subdomain_is_not_served() -> None:
    with PowerDnsServer(require_part("PowerDNS"), records="prod IN NS ns.example.invalid.\n") as parent:
        parent.start()
        leader = Leader("pg-main", 7, "pg1", "192.0.2.11")
        keys = {"name": "db.prod", "zone": ZONE}
        address = f"127.0.0.1:{parent.port}"
        endpoint = dns_powerdns.PowerDns(
            PowerDnsOptions(provider="powerdns", url=parent.url, api_key_file=parent.key_file, name_servers=(address,), **keys)
        )
        await endpoint.update(leader, GUARD)
        state = await endpoint.read_state(leader)
        await endpoint.close()
        assert (f"zone: prod.{ZONE}" in state.problem, state.warning) == (True, "")
        with pytest.raises(ActionError, match=f"zone: prod.{ZONE}"):
            await dns_rfc2136.Rfc2136(Rfc2136Options(provider="rfc2136", server=address, secondaries=(), **keys)).read_state(leader)


async def test_unknown_zone_is_reported(server: PowerDnsServer) -> None:
    endpoint = dns_powerdns.PowerDns(options(server, "elsewhere.test"))
    with pytest.raises(ActionError, match=r"PowerDNS has no zone elsewhere\.test"):
        await endpoint.read((RecordKey("elsewhere.test", RecordType.A),))
    await endpoint.close()


async def test_the_key_may_come_from_the_environment(server: PowerDnsServer, monkeypatch: pytest.MonkeyPatch) -> None:
    endpoint = dns_powerdns.PowerDns(options(server).model_copy(update={"api_key_file": None}))
    with pytest.raises(ActionError, match="denied access"):
        await endpoint.read((RecordKey(ZONE, RecordType.A),))
    monkeypatch.setenv("PDNS_API_KEY", server.api_key)
    assert (await endpoint.read((RecordKey(f"ns1.{ZONE}", RecordType.A),))).records
    await endpoint.close()


# ------------------------------------------------------------------ harness for tests/contract


class PowerDnsHarness(DnsHarness):
    """PowerDNS, updated through its HTTP API."""

    has_cas = False

    def __init__(self, server: PowerDnsServer) -> None:
        self.server = server

    def endpoint(self, *, secret: str | None = None, **options: Any) -> LeaderEndpoint:
        key = self.server.key_file
        if secret is not None:
            key = self.server.directory / "wrong.key"
            key.write_text(secret, encoding="ascii")
        options = {"name_servers": (f"127.0.0.1:{self.server.port}",), **COMMON_OPTIONS, **options}
        return dns_powerdns.PowerDns(PowerDnsOptions(provider="powerdns", zone=ZONE, url=self.server.url, api_key_file=key, **options))

    def resolve(self) -> set[str]:
        return resolve_at("127.0.0.1", self.server.port)

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        self.put((NAME, "A", address), *([] if epoch_text is None else [(EPOCH_RECORD, "TXT", f'"{epoch_text}"')]))

    def create_cname(self, target: str) -> None:
        self.put((NAME, "CNAME", f"{target}."))

    def put(self, *records: tuple[str, str, str]) -> None:
        rrsets = [
            {
                "name": f"{name}.",
                "type": record_type,
                "ttl": 5,
                "changetype": "REPLACE",
                "records": [{"content": content, "disabled": False}],
            }
            for name, record_type, content in records
        ]
        url = f"{self.server.url}/api/v1/servers/localhost/zones/{ZONE}."
        send("PATCH", url, {"rrsets": rrsets}, {"X-API-Key": self.server.api_key})

    def stop(self) -> None:
        self.server.kill()


class PowerDnsRfc2136Harness(PowerDnsHarness):
    """PowerDNS, updated through RFC 2136 dynamic updates, which support compare-and-set."""

    has_cas = True
    name_servers_key = "secondaries"

    def endpoint(self, *, secret: str | None = None, **options: Any) -> LeaderEndpoint:
        key = self.server.tsig_file if secret is None else write_key(self.server.directory, "quorate", secret)
        server = f"127.0.0.1:{self.server.port}"
        options = {"secondaries": (), **COMMON_OPTIONS, **options}
        return dns_rfc2136.Rfc2136(Rfc2136Options(provider="rfc2136", zone=ZONE, server=server, tsig_file=key, **options))


@contextmanager
def _powerdns(_: Path) -> Iterator[DnsHarness]:
    with PowerDnsServer(require_part("PowerDNS")) as server:
        server.start()
        yield PowerDnsHarness(server)


@contextmanager
def _powerdns_rfc2136(_: Path) -> Iterator[DnsHarness]:
    with PowerDnsServer(require_part("PowerDNS")) as server:
        server.start()
        yield PowerDnsRfc2136Harness(server)


HARNESSES: DnsHarnesses = {"powerdns": async_harness(_powerdns), "rfc2136 on PowerDNS": async_harness(_powerdns_rfc2136)}
