"""Route 53, emulated over HTTP by moto. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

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
from tests.contract.dns_harness import COMMON_OPTIONS, EPOCH_RECORD, NAME, DnsHarness, DnsHarnesses, async_harness
from tests.guards import GUARD
from tests.servers.name_servers import ZONE
from tests.servers.route53 import Route53Server

pytestmark = pytest.mark.extended

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11")


@pytest.fixture(autouse=True)
def aws_credentials(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "test")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "test")


@pytest.fixture
def harness() -> Iterator[Route53Harness]:
    with Route53Server() as server:
        server.start()
        route53 = Route53Harness(server)
        yield route53
        route53.client.close()


@pytest.mark.slow
async def test_only_the_primary_failover_record_is_updated(harness: Route53Harness) -> None:
    other = {"Name": f"{NAME}.", "Type": "A", "TTL": 5, "ResourceRecords": [{"Value": "203.0.113.9"}]}
    failover = {**other, "SetIdentifier": "far", "Failover": "SECONDARY"}
    changes = {"Changes": [{"Action": "CREATE", "ResourceRecordSet": failover}]}
    harness.client.change_resource_record_sets(HostedZoneId=harness.zone_id, ChangeBatch=changes)
    endpoint = harness.endpoint(set_identifier="quorate", health_check="check-1")
    for leader in (LEADER, Leader("pg-main", 8, "pg2", "192.0.2.12")):
        await endpoint.update(leader, GUARD)
        assert (await endpoint.read_state(leader)).is_current
    record_sets = {record_set.get("SetIdentifier"): record_set for record_set in harness.record_sets() if record_set["Type"] == "A"}
    assert set(record_sets) == {"far", "quorate"}
    assert record_sets["far"]["ResourceRecords"] == [{"Value": "203.0.113.9"}]
    assert (record_sets["quorate"]["Failover"], record_sets["quorate"]["HealthCheckId"]) == ("PRIMARY", "check-1")
    assert record_sets["quorate"]["ResourceRecords"] == [{"Value": "192.0.2.12"}]
    await endpoint.close()


@pytest.mark.slow
async def test_update_fails_if_a_conflicting_record_was_created_after_the_read(harness: Route53Harness) -> None:
    endpoint = harness.endpoint()
    blind_endpoint = _blind_endpoint(harness)
    await endpoint.update(LEADER, GUARD)
    with pytest.raises(ActionError, match=r"changed after it was read: .*already exists"):
        await blind_endpoint.update(Leader("pg-main", 8, "pg2", "192.0.2.12"), GUARD)
    await endpoint.close()
    await blind_endpoint.close()


def _blind_endpoint(harness: Route53Harness) -> dns_route53.Route53:
    """Return an endpoint that does not see the existing address records."""

    class BlindRoute53(dns_route53.Route53):
        async def _read_record_set(self, key: dns_route53.RecordKey) -> dns_route53.Records | None:
            return None if key.type is not dns_route53.RecordType.TXT else await super()._read_record_set(key)

    options = Route53Options(provider="route53", name="db", zone=ZONE, zone_id=harness.zone_id, endpoint_url=harness.url)
    return BlindRoute53(options)


# ------------------------------------------------------------------ harness for tests/contract


class Route53Harness(DnsHarness):
    """A moto server, patched to apply batches as Amazon documents."""

    def __init__(self, server: Route53Server) -> None:
        self._server = server
        self.url = server.url
        self.client = boto3.client("route53", endpoint_url=server.url, region_name="us-east-1")
        response = self.client.create_hosted_zone(Name=ZONE, CallerReference=secrets.token_hex(4))
        self.zone_id = response["HostedZone"]["Id"].rpartition("/")[2]

    def endpoint(self, *, secret: str | None = None, **extra_options: Any) -> LeaderEndpoint:
        wrong_profile = {"profile": f"nobody-{secret}"} if secret is not None else {}
        options = Route53Options(
            provider="route53", zone=ZONE, zone_id=self.zone_id, endpoint_url=self.url, **COMMON_OPTIONS, **wrong_profile, **extra_options
        )
        return dns_route53.Route53(options)

    def record_sets(self) -> list[dict[str, Any]]:
        listing = self.client.list_resource_record_sets(HostedZoneId=self.zone_id)["ResourceRecordSets"]
        return [record_set for record_set in listing if record_set["Type"] in ("A", "AAAA", "CNAME", "TXT")]

    def resolve(self) -> set[str]:
        return {
            record["Value"] for record_set in self.record_sets() if record_set["Type"] != "TXT" for record in record_set["ResourceRecords"]
        }

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        records = [(NAME, "A", address), *([] if epoch_text is None else [(EPOCH_RECORD, "TXT", f'"{epoch_text}"')])]
        changes = [
            {"Action": "UPSERT", "ResourceRecordSet": {"Name": name, "Type": record_type, "TTL": 5, "ResourceRecords": [{"Value": value}]}}
            for name, record_type, value in records
        ]
        self.client.change_resource_record_sets(HostedZoneId=self.zone_id, ChangeBatch={"Changes": changes})

    def stop(self) -> None:
        self._server.kill()


@contextmanager
def _route53(_: Path) -> Iterator[DnsHarness]:
    os.environ |= {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
    with Route53Server() as server:
        server.start()
        harness = Route53Harness(server)
        yield harness
        harness.client.close()


HARNESSES: DnsHarnesses = {"route53": async_harness(_route53)}
