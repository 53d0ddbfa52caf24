"""Route 53, emulated over HTTP by moto. The behaviour common to all providers is in tests/contract/test_dns_endpoint.py."""

from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from actions.base import ActionError, Guard
from actions.dns.route53 import Route53
from actions.dns.route53_options import Route53Options
from actions.endpoint import Leader, LeaderEndpoint
from tests.contract.dns_harness import COMMON_OPTIONS, EPOCH_RECORD, NAME, DnsHarness, DnsHarnesses, async_harness
from tests.guards import GUARD
from tests.servers.name_servers import ZONE

if TYPE_CHECKING:
    from tests.servers.route53 import Route53Server

pytestmark = [pytest.mark.slow, pytest.mark.extended]

FIRST = Leader("pg-main", 7, "pg1", "192.0.2.11")
SECOND = Leader("pg-main", 8, "pg2", "192.0.2.12")
OLD_ALIAS = {"HostedZoneId": "ZOLD", "DNSName": "old.example.invalid.", "EvaluateTargetHealth": True}
NAMES = tuple(f"site{number:02}" for number in range(16))


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[Route53Harness]:
    with _route53(tmp_path) as running:
        yield running
        for endpoint in running.endpoints:
            await endpoint.close()


async def test_alias_at_the_apex_is_taken_over_and_follows_the_leader(harness: Route53Harness) -> None:
    for kind in ("A", "AAAA"):
        harness.server.put(ZONE, kind, AliasTarget=OLD_ALIAS)
    aliases = {"lb1.example.invalid": {"zone_id": "ZEAST", "ipv6": True}, "lb3.example.invalid": {"zone_id": "ZWEST"}}
    endpoint = harness.endpoint(name="@", addresses={"pg1": ("lb1.example.invalid",), "pg3": ("lb3.example.invalid",)}, aliases=aliases)
    east = {"HostedZoneId": "ZEAST", "DNSName": "lb1.example.invalid.", "EvaluateTargetHealth": False}
    west = east | {"HostedZoneId": "ZWEST", "DNSName": "lb3.example.invalid."}
    third = Leader("pg-main", 9, "pg3", "192.0.2.13")
    for leader, expected in ((FIRST, {"A": east, "AAAA": east}), (SECOND, {"A": [{"Value": "192.0.2.12"}]}), (third, {"A": west})):
        await endpoint.verify_access(leader)
        await endpoint.update(leader, GUARD)
        state = await endpoint.read_state(leader)
        assert (state.is_current, state.warning) == (True, "")
        found = [each for each in harness.server.record_sets() if each["Type"] != "TXT"]
        assert {each["Type"]: each.get("AliasTarget") or each["ResourceRecords"] for each in found} == expected


async def test_existing_alias_is_replaced_with_an_address(harness: Route53Harness) -> None:
    harness.server.put(NAME, "A", AliasTarget=OLD_ALIAS)
    await harness.endpoint().update(SECOND, GUARD)
    assert harness.resolve() == {"192.0.2.12"}


@pytest.mark.parametrize(
    ("existing", "options", "cause"),
    [
        ({"kind": "A", "SetIdentifier": "blue", "Weight": 10}, {}, "blue"),
        ({"kind": "A", "SetIdentifier": "blue", "Weight": 10}, {"set_identifier": "blue", "health_check": "c"}, "routing policy"),
        ({"kind": "A", "SetIdentifier": "far", "Failover": "SECONDARY"}, {}, "far"),
        ({"kind": "TXT"}, {"addresses": {"pg2": ("lb.example.invalid",)}}, "TXT"),
    ],
)
async def test_record_that_may_not_be_replaced_is_named_and_nothing_is_sent(
    harness: Route53Harness, existing: dict[str, Any], options: dict[str, Any], cause: str
) -> None:
    harness.server.put(NAME, **existing, TTL=5, ResourceRecords=[{"Value": "192.0.2.99"}])
    harness.server.requests.clear()
    with pytest.raises(ActionError, match=f"{NAME} cannot .*{cause}"):
        await harness.endpoint(**options).update(SECOND, GUARD)
    assert "change" not in harness.server.requests


async def test_only_the_primary_failover_record_is_updated_and_a_new_health_check_is_applied(harness: Route53Harness) -> None:
    harness.server.put(NAME, "A", "203.0.113.9", SetIdentifier="far", Failover="SECONDARY")
    for leader, health_check in ((FIRST, "check-1"), (SECOND, "check-1"), (SECOND, "check-2")):
        endpoint = harness.endpoint(set_identifier="quorate", health_check=health_check)
        assert not (await endpoint.read_state(leader)).is_current
        await endpoint.update(leader, GUARD)
        assert (await endpoint.read_state(leader)).is_current
    record_sets = {each.get("SetIdentifier"): each for each in harness.server.record_sets() if each["Type"] == "A"}
    assert set(record_sets) == {"far", "quorate"}
    assert record_sets["far"]["ResourceRecords"] == [{"Value": "203.0.113.9"}]
    assert (record_sets["quorate"]["Failover"], record_sets["quorate"]["HealthCheckId"]) == ("PRIMARY", "check-2")
    assert record_sets["quorate"]["ResourceRecords"] == [{"Value": "192.0.2.12"}]


async def test_failing_health_check_is_reported(harness: Route53Harness) -> None:
    harness.server.put(NAME, "A", "203.0.113.9", SetIdentifier="far", Failover="SECONDARY")
    endpoint = harness.endpoint(set_identifier="quorate", health_check="check-1")
    await endpoint.update(SECOND, GUARD)
    assert (await endpoint.read_state(SECOND)).is_current
    harness.server.is_primary_healthy = False
    state = await endpoint.read_state(SECOND)
    assert not state.is_current
    assert "203.0.113.9" in state.sentence
    assert "check-1" in state.sentence


async def test_invalid_batch_is_told_from_a_concurrent_change(harness: Route53Harness) -> None:
    with pytest.raises(ActionError, match=r"^the update of .* was rejected: .*needs a health check"):
        await harness.endpoint(set_identifier="quorate").update(FIRST, GUARD)
    with pytest.raises(ActionError, match=r"changed after it was read: .*already exists"):
        await harness.endpoint().update(FIRST, Guard(lambda: harness.set_manually("192.0.2.99")))


async def test_change_in_a_private_zone_is_pending_until_route53_reports_it_in_sync(
    harness: Route53Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("actions.dns.queries.addresses_of", None)  # no query may leave this host
    harness.server.put(ZONE, "NS", "ns-0.awsdns-00.com.")
    harness.server.is_pending = True
    endpoint = harness.endpoint()
    await endpoint.update(FIRST, GUARD)
    state = await endpoint.read_state(FIRST)
    assert (state.is_current, state.is_pending) == (False, True)
    harness.server.requests.clear()
    await endpoint.update(FIRST, GUARD)
    assert "change" not in harness.server.requests
    harness.server.is_pending = False
    state = await endpoint.read_state(FIRST)
    assert state.is_current
    assert "private" in state.warning


async def test_name_servers_decide_without_the_permission_for_the_status_of_a_change(harness: Route53Harness) -> None:
    harness.server.errors["status"] = ["AccessDenied"] * 9
    harness.server.stop_publishing()
    endpoint = harness.endpoint()
    await endpoint.update(FIRST, GUARD)
    assert (await endpoint.read_state(FIRST)).is_pending
    harness.server.published = None
    assert (await endpoint.read_state(FIRST)).is_current
    assert harness.server.requests.count("status") == 1


@pytest.mark.parametrize(("records_between", "listings"), [(3, 1), (101, 16)], ids=["small zone", "large zone"])
async def test_sixteen_names_change_with_few_requests(harness: Route53Harness, records_between: int, listings: int) -> None:
    harness.server.fill([f"{name}{suffix}.{ZONE}" for name in NAMES for suffix in ("", *(f"x{n}" for n in range(records_between)))])
    harness.server.put(f"_quorate.{NAMES[0]}.{ZONE}", "TXT", '"7 pg1"')
    harness.server.requests.clear()
    endpoint = harness.endpoint(name=NAMES)
    assert not (await endpoint.read_state(SECOND)).is_current
    await endpoint.update(SECOND, GUARD)
    assert harness.server.requests == ["list"] * listings + ["change"]
    assert {value for name in NAMES for value in harness.server.look_up(f"{name}.{ZONE}", "A")} == {"192.0.2.12"}


async def test_name_and_its_hyphenated_sibling_are_read_with_one_request(harness: Route53Harness) -> None:
    endpoint = harness.endpoint(name=("db", "db-rw"))
    await endpoint.update(FIRST, GUARD)
    harness.server.requests.clear()
    await endpoint.update(SECOND, GUARD)
    assert harness.server.requests == ["list", "change"]


async def test_access_test_finds_the_id_of_another_zone(harness: Route53Harness) -> None:
    with pytest.raises(ActionError, match=r"zone_id is not that of other\.test"):
        await harness.endpoint(zone="other.test").verify_access(FIRST)


async def test_throttled_listing_does_not_start_the_read_again(harness: Route53Harness) -> None:
    harness.server.errors["list"] = ["", "Throttling"]
    harness.server.requests.clear()
    await harness.endpoint().update(SECOND, GUARD)
    assert harness.server.requests == ["list", "list", "list", "change"]


# ------------------------------------------------------------------ harness for tests/contract


class Route53Harness(DnsHarness):
    """A moto server, patched to apply batches as Amazon documents."""

    def __init__(self, server: Route53Server) -> None:
        self.server = server
        self.endpoints: list[LeaderEndpoint] = []
        self._url = server.url

    def endpoint(self, *, secret: str | None = None, **options: Any) -> LeaderEndpoint:
        wrong_profile = {"profile": f"nobody-{secret}"} if secret is not None else {}
        zone = {"provider": "route53", "zone": ZONE, "zone_id": self.server.zone_id, "endpoint_url": self._url}
        self.endpoints.append(Route53(Route53Options.model_validate({**zone, **COMMON_OPTIONS, **wrong_profile, **options})))
        return self.endpoints[-1]

    def resolve(self) -> set[str]:
        return {value for kind in ("A", "AAAA", "CNAME") for value in self.server.look_up(NAME, kind)}

    def set_manually(self, address: str, epoch_text: str | None = None) -> None:
        self.server.put(NAME, "A", address)
        if epoch_text is not None:
            self.server.put(EPOCH_RECORD, "TXT", f'"{epoch_text}"')

    def create_cname(self, target: str) -> None:
        self.server.put(NAME, "CNAME", target)

    def stop(self) -> None:
        self._url = "http://127.0.0.1:1"


@contextmanager
def _route53(_: Path) -> Iterator[Route53Harness]:
    from tests.servers.route53 import route53  # noqa: PLC0415 - importing moto would slow down the collection of tests

    with route53() as server:
        yield Route53Harness(server)


HARNESSES: DnsHarnesses = {"route53": async_harness(_route53)}
