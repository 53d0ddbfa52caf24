"""Tests against a fake of Cloudflare's API. The behaviour common to all providers is in tests/contract/test_signpost.py."""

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
from tests.contract.name_keepers import COMMON, MARK, NAME, Keeper, Keepers
from tests.guards import GUARD
from tests.servers.cloudflare import ZONE_ID, Cloudflare, cloudflare
from tests.servers.name_servers import ZONE

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")


@pytest.fixture
async def server(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cloudflare]:
    monkeypatch.setenv("CLOUDFLARE_API_TOKEN", "hunter2")
    async with cloudflare("hunter2") as one:
        yield one


def options(server: Cloudflare, *, proxied: bool = False) -> CloudflareOptions:
    return CloudflareOptions(provider="cloudflare", name="db", zone=ZONE, zone_id=ZONE_ID, url=server.url, proxied=proxied)


async def test_a_name_behind_cloudflare_has_its_automatic_ttl(server: Cloudflare) -> None:
    server.put("A", f"db.{ZONE}", "192.0.2.11")
    server.put("MX", f"db.{ZONE}", "left.alone.test")
    behind = dns_cloudflare.Cloudflare(options(server, proxied=True))
    assert not (await behind.read_state(LEADER)).is_current, "the record is not proxied yet"
    await behind.update(LEADER, GUARD)
    assert (await behind.read_state(LEADER)).is_current
    kept = {(record["type"], record["content"], record["ttl"], record["proxied"]) for record in server.records.values()}
    assert kept == {("A", "192.0.2.11", 1, True), ("TXT", '"7 pg1"', 60, False), ("MX", "left.alone.test", 60, False)}
    await behind.close()
    plain = dns_cloudflare.Cloudflare(options(server))
    assert not (await plain.read_state(LEADER)).is_current
    await plain.close()


async def test_a_rate_limit_is_passed_on(server: Cloudflare) -> None:
    one = dns_cloudflare.Cloudflare(options(server))
    server.busy = 1
    with pytest.raises(RateLimited) as asked:
        await one.read_state(LEADER)
    assert asked.value.wait_s == 7
    assert not (await one.read_state(LEADER)).is_current
    await one.close()


async def test_without_a_token_nobody_is_asked(server: Cloudflare, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("CLOUDFLARE_API_TOKEN")
    one = dns_cloudflare.Cloudflare(options(server))
    with pytest.raises(ActionError, match="token_file or the variable CLOUDFLARE_API_TOKEN"):
        await one.read_state(LEADER)
    assert server.asked == []


# ------------------------------------------------------------------ harness for tests/contract


class CloudflareKeeper(Keeper):
    """The fake Cloudflare API."""

    compares = False

    def __init__(self, server: Cloudflare, folder: Path) -> None:
        self.server = server
        self._folder = folder
        self._stopped = False

    def endpoint(self, *, secret: str | None = None, **more: Any) -> LeaderEndpoint:
        file = self._folder / f"token-{secret is None}"
        file.write_text(secret or self.server.token, encoding="ascii")
        url = "http://127.0.0.1:1" if self._stopped else self.server.url
        options = CloudflareOptions(provider="cloudflare", zone=ZONE, zone_id=ZONE_ID, url=url, token_file=file, **COMMON, **more)
        return dns_cloudflare.Cloudflare(options)

    def told(self) -> set[str]:
        return {record["content"] for record in self.server.records.values() if record["type"] != "TXT"}

    def by_hand(self, address: str, mark: str | None = None) -> None:
        for kind, name, content in (("A", NAME, address), ("TXT", MARK, f'"{mark}"'))[: 1 if mark is None else 2]:
            self.server.take_away(kind, name)
            self.server.put(kind, name, content)

    def stop(self) -> None:
        self._stopped = True


@asynccontextmanager
async def _cloudflare(folder: Path) -> AsyncIterator[Keeper]:
    async with cloudflare(secrets.token_hex(20)) as server:
        yield CloudflareKeeper(server, folder)


KEEPERS: Keepers = {"cloudflare": _cloudflare}
