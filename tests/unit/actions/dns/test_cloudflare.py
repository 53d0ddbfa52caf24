"""Tests against a fake of Cloudflare's API. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from actions.base import ActionError
from actions.dns import cloudflare as dns_cloudflare
from actions.dns.cloudflare import CloudflareOptions
from actions.endpoint import Leader, LeaderEndpoint, RateLimited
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


def options(server: Cloudflare, *, proxied: bool = False) -> CloudflareOptions:
    return CloudflareOptions(provider="cloudflare", name="db", zone=ZONE, zone_id=ZONE_ID, url=server.url, proxied=proxied)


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
    direct_endpoint = dns_cloudflare.Cloudflare(options(server))
    assert not (await direct_endpoint.read_state(LEADER)).is_current
    await direct_endpoint.close()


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
            provider="cloudflare", zone=ZONE, zone_id=ZONE_ID, url=url, token_file=file, **COMMON_OPTIONS, **extra_options
        )
        return dns_cloudflare.Cloudflare(options)

    def resolve(self) -> set[str]:
        return {record["content"] for record in self.server.records.values() if record["type"] != "TXT"}

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        for kind, name, content in (("A", NAME, address), ("TXT", EPOCH_RECORD, f'"{epoch_text}"'))[: 1 if epoch_text is None else 2]:
            self.server.remove(kind, name)
            self.server.put(kind, name, content)

    def stop(self) -> None:
        self._stopped = True


@asynccontextmanager
async def _cloudflare(directory: Path) -> AsyncIterator[DnsHarness]:
    async with cloudflare(secrets.token_hex(20)) as server:
        yield CloudflareHarness(server, directory)


HARNESSES: DnsHarnesses = {"cloudflare": _cloudflare}
