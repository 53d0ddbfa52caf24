"""Route 53, emulated over HTTP by moto. The behaviour common to all providers is in tests/contract/test_signpost.py."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import boto3
import pytest

from actions.base import ActionError
from actions.dns import route53 as dns_route53
from actions.dns.route53_options import Route53Options
from actions.endpoint import Leader, LeaderEndpoint
from tests.contract.name_keepers import COMMON, MARK, NAME, Keeper, Keepers, blocking
from tests.guards import GUARD
from tests.servers.name_servers import ZONE
from tests.servers.route53 import Route53Server

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")


@pytest.fixture(autouse=True)
def somebody(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")


@pytest.fixture
def keeper() -> Iterator[Route53Keeper]:
    with Route53Server() as server:
        server.start()
        one = Route53Keeper(server)
        yield one
        one.client.close()


@pytest.mark.slow
async def test_of_failover_records_only_the_primary_one_turns(keeper: Route53Keeper) -> None:
    other = {"Name": f"{NAME}.", "Type": "A", "TTL": 5, "ResourceRecords": [{"Value": "203.0.113.9"}]}
    failover = {**other, "SetIdentifier": "far", "Failover": "SECONDARY"}
    changes = {"Changes": [{"Action": "CREATE", "ResourceRecordSet": failover}]}
    keeper.client.change_resource_record_sets(HostedZoneId=keeper.zone_id, ChangeBatch=changes)
    one = keeper.endpoint(set_identifier="quorate", health_check="check-1")
    for leader in (LEADER, Leader("pg-main", 8, "pg2", "192.0.2.12")):
        await one.update(leader, GUARD)
        assert (await one.read_state(leader)).is_current
    kept = {each.get("SetIdentifier"): each for each in keeper.record_sets() if each["Type"] == "A"}
    assert set(kept) == {"far", "quorate"}
    assert kept["far"]["ResourceRecords"] == [{"Value": "203.0.113.9"}]
    assert (kept["quorate"]["Failover"], kept["quorate"]["HealthCheckId"]) == ("PRIMARY", "check-1")
    assert kept["quorate"]["ResourceRecords"] == [{"Value": "192.0.2.12"}]
    await one.close()


@pytest.mark.slow
async def test_a_name_that_is_of_another_kind_is_said(keeper: Route53Keeper) -> None:
    seeing = keeper.endpoint()
    blind = _blind(keeper)
    await seeing.update(LEADER, GUARD)
    with pytest.raises(ActionError, match=r"changed after it was read: .*already exists"):
        await blind.update(Leader("pg-main", 8, "pg2", "192.0.2.12"), GUARD)
    await seeing.close()
    await blind.close()


def _blind(keeper: Route53Keeper) -> dns_route53.Route53:
    """Return an endpoint that does not see the existing address records."""

    class Blind(dns_route53.Route53):
        async def _read_record_set(self, key: dns_route53.RecordKey) -> dns_route53.Records | None:
            return None if key.type is not dns_route53.RecordType.TXT else await super()._read_record_set(key)

    options = Route53Options(provider="route53", name="db", zone=ZONE, zone_id=keeper.zone_id, endpoint_url=keeper.url)
    return Blind(options)


# ------------------------------------------------------------------ harness for tests/contract


class Route53Keeper(Keeper):
    """A moto server, patched to apply batches as Amazon documents."""

    def __init__(self, server: Route53Server) -> None:
        self._server = server
        self.url = server.url
        self.client = boto3.client("route53", endpoint_url=server.url, region_name="us-east-1")
        made = self.client.create_hosted_zone(Name=ZONE, CallerReference=secrets.token_hex(4))
        self.zone_id = made["HostedZone"]["Id"].rpartition("/")[2]

    def endpoint(self, *, secret: str | None = None, **more: Any) -> LeaderEndpoint:
        wrong = {"profile": f"nobody-{secret}"} if secret is not None else {}
        options = Route53Options(provider="route53", zone=ZONE, zone_id=self.zone_id, endpoint_url=self.url, **COMMON, **wrong, **more)
        return dns_route53.Route53(options)

    def record_sets(self) -> list[dict[str, Any]]:
        said = self.client.list_resource_record_sets(HostedZoneId=self.zone_id)["ResourceRecordSets"]
        return [each for each in said if each["Type"] in ("A", "AAAA", "CNAME", "TXT")]

    def told(self) -> set[str]:
        return {record["Value"] for each in self.record_sets() if each["Type"] != "TXT" for record in each["ResourceRecords"]}

    def by_hand(self, address: str, mark: str | None = None) -> None:
        wanted = [(NAME, "A", address), *([] if mark is None else [(MARK, "TXT", f'"{mark}"')])]
        changes = [
            {"Action": "UPSERT", "ResourceRecordSet": {"Name": n, "Type": k, "TTL": 5, "ResourceRecords": [{"Value": v}]}}
            for n, k, v in wanted
        ]
        self.client.change_resource_record_sets(HostedZoneId=self.zone_id, ChangeBatch={"Changes": changes})

    def stop(self) -> None:
        self._server.kill()


@contextmanager
def _route53(_: Path) -> Iterator[Keeper]:
    os.environ |= {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
    with Route53Server() as server:
        server.start()
        keeper = Route53Keeper(server)
        yield keeper
        keeper.client.close()


KEEPERS: Keepers = {"route53": blocking(_route53)}
