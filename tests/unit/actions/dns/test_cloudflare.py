"""Tests against a fake of Cloudflare's API. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

import copy
import secrets
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from actions.base import ActionError
from actions.dns import cloudflare as dns_cloudflare
from actions.dns.cloudflare import CloudflareOptions
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, RateLimited
from tests.contract.dns_harness import COMMON_OPTIONS, EPOCH_RECORD, NAME, DnsHarness, DnsHarnesses
from tests.guards import GUARD
from tests.servers.cloudflare import ZONE_ID, Cloudflare, cloudflare
from tests.servers.name_servers import ZONE

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")


@pytest.fixture
async def server(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cloudflare]:
    monkeypatch.setenv("CLOUDFLARE_API_TOKEN", "hunter2")
    async with cloudflare("hunter2") as fake:
        yield fake


def options(server: Cloudflare, name: str | tuple[str, ...] = "db", **more: Any) -> CloudflareOptions:
    return CloudflareOptions(provider="cloudflare", name=name, zone=ZONE, zone_id=ZONE_ID, url=server.url, **more)


@asynccontextmanager
async def new_endpoint(server: Cloudflare, **more: Any) -> AsyncIterator[LeaderEndpoint]:
    endpoint = dns_cloudflare.Cloudflare(options(server, **more))
    try:
        yield endpoint
    finally:
        await endpoint.close()


async def updated(server: Cloudflare, **more: Any) -> EndpointState:
    """Update the name with a new endpoint, and return its state."""
    async with new_endpoint(server, **more) as endpoint:
        await endpoint.update(LEADER, GUARD)
        return await endpoint.read_state(LEADER)


PROPERTIES = {"proxied": True, "comment": "managed by the platform team", "tags": ["team:platform"]}


async def test_record_is_changed_in_place_and_stays_proxied(server: Cloudflare) -> None:
    record_id = server.put("A", NAME, "192.0.2.99", 1, **PROPERTIES)
    before = dict(server.records[record_id])
    state = await updated(server)
    assert server.records[record_id] == before | {"content": "192.0.2.11"}
    assert state.is_current
    assert "proxied" in state.warning


async def test_record_that_is_already_right_is_the_one_that_is_kept(server: Cloudflare) -> None:
    ids = [server.put("A", NAME, address, 300) for address in ("192.0.2.1", "192.0.2.11", "192.0.2.99")]
    assert (await updated(server)).is_current
    assert [(r["id"], r["content"], r["ttl"]) for r in server.records.values() if r["type"] == "A"] == [(ids[1], "192.0.2.11", 60)]


@pytest.mark.parametrize(("kind", "content"), [("CNAME", "old.example.invalid"), ("A", "192.0.2.11")])
async def test_new_records_inherit_the_properties_of_the_name(server: Cloudflare, kind: str, content: str) -> None:
    server.put(kind, NAME, content, 1, **PROPERTIES)
    assert (await updated(server, addresses={"pg1": ("192.0.2.11", "2001:db8::11")})).is_current
    found = {r["type"]: {key: r[key] for key in PROPERTIES} for r in server.records.values() if r["name"] == NAME}
    assert found == {"A": PROPERTIES, "AAAA": PROPERTIES}


async def test_record_of_another_product_is_left_alone(server: Cloudflare) -> None:
    server.put("AAAA", NAME, "100::", 1, proxied=True, meta={"read_only": True})
    with pytest.raises(ActionError, match=f"{NAME} .* read-only AAAA"):
        await updated(server)
    assert [request for request in server.requests if request.startswith("POST")] == []


async def test_proxied_name_is_pending_until_its_epoch_is_published(server: Cloudflare) -> None:
    server.put("A", NAME, "192.0.2.99", 1, proxied=True)
    server.published = copy.deepcopy(server.records)
    assert (await updated(server)).is_pending


async def test_flattened_cname_is_unverified(server: Cloudflare) -> None:
    server.put("CNAME", NAME, "old.example.invalid", settings={"flatten_cname": True})
    state = await updated(server, addresses={"pg1": ("lb.east.invalid",)})
    assert state.is_current
    assert "flatten" in state.warning


@pytest.mark.parametrize("cause", ["permission", "install 'dnspython", "name_servers"])
async def test_name_is_unverified_if_no_name_server_can_be_asked(server: Cloudflare, monkeypatch: pytest.MonkeyPatch, cause: str) -> None:
    server.published = {}
    server.may_read_zone = cause != "permission"
    if cause == "install 'dnspython":
        monkeypatch.setitem(sys.modules, "actions.dns.queries", None)
    state = await updated(server, **({"name_servers": ()} if cause == "name_servers" else {}))
    assert state.is_current
    assert cause in state.warning


@pytest.mark.parametrize(("other_records", "requests"), [(500, 1), (1500, 17)])
async def test_sixteen_names_are_read_with_one_request_unless_the_zone_is_large(
    server: Cloudflare, other_records: int, requests: int
) -> None:
    for number in range(other_records):
        server.put("A", f"other{number}.{ZONE}", "192.0.2.99")
    endpoint = dns_cloudflare.Cloudflare(options(server, tuple(f"site{number}" for number in range(16))))
    await endpoint.update(LEADER, GUARD)
    await endpoint.read_state(LEADER)
    server.requests.clear()
    state = await endpoint.read_state(LEADER)
    await endpoint.close()
    assert (state.is_current, state.warning, len(server.requests)) == (True, "", requests)


async def test_proxied_name_uses_the_automatic_ttl(server: Cloudflare) -> None:
    server.put("A", f"db.{ZONE}", "192.0.2.11")
    server.put("MX", f"db.{ZONE}", "left.alone.test")
    proxied_endpoint = dns_cloudflare.Cloudflare(options(server, proxied=True))
    assert not (await proxied_endpoint.read_state(LEADER)).is_current, "the record is not proxied yet"
    await proxied_endpoint.update(LEADER, GUARD)
    assert (await proxied_endpoint.read_state(LEADER)).is_current
    records = {(record["type"], record["content"], record["ttl"], record["proxied"]) for record in server.records.values()}
    assert records == {("A", "192.0.2.11", 1, True), ("TXT", '"7 pg1"', 60, False), ("MX", "left.alone.test", 60, False)}
    await proxied_endpoint.close()
    direct_endpoint = dns_cloudflare.Cloudflare(options(server, proxied=False))
    assert not (await direct_endpoint.read_state(LEADER)).is_current
    await direct_endpoint.close()
    assert (await updated(server, proxied=False)).warning == ""
    assert [(r["ttl"], r["proxied"]) for r in server.records.values() if r["type"] == "A"] == [(60, False)]


@pytest.mark.parametrize("more", [{}, {"proxied": True}], ids=["inherited", "configured"])
@pytest.mark.parametrize("address", ["10.0.0.12", "fd00::12"])
async def test_access_test_finds_a_private_address_that_would_be_proxied(server: Cloudflare, address: str, more: dict[str, bool]) -> None:
    server.put("A", NAME, LEADER.address, 1, proxied=True)
    candidate = Leader("pg-main", 8, "pg2", address)
    async with new_endpoint(server, **more) as endpoint:
        with pytest.raises(ActionError, match="HTTP 400"):
            await endpoint.update(candidate, GUARD)
        with pytest.raises(ActionError, match=f"private address {address}"):
            await endpoint.verify_access(candidate)
        await endpoint.verify_access(LEADER)


@pytest.mark.parametrize("is_proxied", [False, True], ids=["not proxied", "the zone allows it"])
async def test_access_test_reads_the_name_only_once_for_a_usable_private_address(server: Cloudflare, is_proxied: bool) -> None:
    server.put("A", NAME, "10.0.0.11", proxied=is_proxied)
    async with new_endpoint(server) as endpoint:
        for _ in range(3):
            await endpoint.verify_access(Leader("pg-main", 8, "pg2", "10.0.0.12"))
    assert [request.split()[0] for request in server.requests] == ["GET", "POST", "POST", "POST"]


async def test_no_record_is_created_with_the_id_of_another_zone(server: Cloudflare) -> None:
    server.zone = "other.test"
    with pytest.raises(ActionError, match=r"zone_id is that of other\.test"):
        await updated(server)
    assert server.records == {}


async def test_rate_limit_is_reported_with_its_retry_delay(server: Cloudflare) -> None:
    endpoint = dns_cloudflare.Cloudflare(options(server))
    server.busy = 1
    with pytest.raises(RateLimited) as caught:
        await endpoint.read_state(LEADER)
    assert caught.value.wait_s == 7
    assert not (await endpoint.read_state(LEADER)).is_current
    await endpoint.close()


async def test_no_request_is_sent_without_a_token(server: Cloudflare, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("CLOUDFLARE_API_TOKEN")
    endpoint = dns_cloudflare.Cloudflare(options(server))
    with pytest.raises(ActionError, match="token_file or the variable CLOUDFLARE_API_TOKEN"):
        await endpoint.read_state(LEADER)
    assert server.requests == []


# ------------------------------------------------------------------ harness for tests/contract


class CloudflareHarness(DnsHarness):
    """The fake Cloudflare API."""

    has_cas = False

    def __init__(self, server: Cloudflare, directory: Path) -> None:
        self.server = server
        self._directory = directory
        self._stopped = False

    def endpoint(self, *, secret: str | None = None, **extra_options: Any) -> LeaderEndpoint:
        file = self._directory / f"token-{secret is None}"
        file.write_text(secret or self.server.token, encoding="ascii")
        url = "http://127.0.0.1:1" if self._stopped else self.server.url
        options = CloudflareOptions(
            provider="cloudflare", zone=ZONE, zone_id=ZONE_ID, url=url, token_file=file, **{**COMMON_OPTIONS, **extra_options}
        )
        return dns_cloudflare.Cloudflare(options)

    def resolve(self) -> set[str]:
        return {record["content"] for record in self.server.records.values() if record["type"] != "TXT"}

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        for kind, name, content in (("A", NAME, address), ("TXT", EPOCH_RECORD, f'"{epoch_text}"'))[: 1 if epoch_text is None else 2]:
            self.server.remove(kind, name)
            self.server.put(kind, name, content)

    def create_cname(self, target: str) -> None:
        self.server.put("CNAME", NAME, target)

    def stop(self) -> None:
        self._stopped = True


@asynccontextmanager
async def _cloudflare(directory: Path) -> AsyncIterator[DnsHarness]:
    async with cloudflare(secrets.token_hex(20)) as server:
        yield CloudflareHarness(server, directory)


HARNESSES: DnsHarnesses = {"cloudflare": _cloudflare}
