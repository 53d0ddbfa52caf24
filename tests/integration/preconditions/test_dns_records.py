"""What `doctor` says about DNS names before quorate takes them over."""

import copy
import json
from collections.abc import Mapping

import pytest

from actions.endpoint import Leader
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.preconditions import testing
from agent.preconditions.catalogue import applicable
from agent.routing.endpoint_builder import build_endpoints
from tests.guards import GUARD
from tests.servers.cloudflare import ZONE_ID, cloudflare
from tests.servers.name_servers import ZONE
from tests.unit.agent.node_harness import ShiftedClock


def configuration_with(*entries: Mapping[str, object]) -> Configuration:
    routes = [{"dns": {"zone": ZONE, **entry}} for entry in entries]
    group = {"engine": "sentinel", "members": {"pg1": {}, "pg2": {}}, "sentinel": {"sentinels": ["127.0.0.1:1"]}, "follows_leader": routes}
    nodes = {f"pg{number}": {"address": f"192.0.2.1{number}", "api": f"192.0.2.1{number}:8480"} for number in (1, 2)}
    return parse(json.dumps({"coordination": {"consul": {}}, "nodes": nodes, "groups": {"main": group}}), "quorate.yaml", {})


async def results_of(name: str, configuration: Configuration) -> list[tuple[str, str, str]]:
    ((entry, context),) = [test for test in applicable(configuration, "", ShiftedClock(), statuses={}) if test[0].name == name]
    return [(result.state, result.severity, result.sentence) for result in await testing.run_once(entry, context)]


async def test_first_update_is_shown_until_it_has_been_made(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CLOUDFLARE_API_TOKEN", "hunter2")
    async with cloudflare("hunter2") as server:
        server.put("CNAME", f"db.{ZONE}", "old.example.invalid", 3600)
        server.put("A", f"rw.{ZONE}", "192.0.2.99", 300)
        server.put("AAAA", f"rw.{ZONE}", "2001:db8::99")
        server.put("AAAA", f"worker.{ZONE}", "100::", meta={"read_only": True})
        zone = {"provider": "cloudflare", "zone_id": ZONE_ID, "url": server.url}
        configuration = configuration_with(
            zone | {"name": ["db", "rw"]}, zone | {"name": "worker"}, zone | {"name": "away", "url": "http://127.0.0.1:1"}
        )
        before = copy.deepcopy(server.records)
        changed, protected, unreachable = await results_of("dns_takeover", configuration)
        assert server.records == before
        assert changed[:2] == ("failed", "info")
        assert changed[2].partition(" would ")[2].split("; ") == [
            f"delete db.{ZONE} CNAME old.example.invalid with TTL 3600 s",
            f"create db.{ZONE} A 192.0.2.11 with TTL 60 s",
            f"change rw.{ZONE} A from 192.0.2.99 with TTL 300 s to 192.0.2.11 with TTL 60 s",
            f"delete rw.{ZONE} AAAA 2001:db8::99 with TTL 60 s",
        ]
        assert (protected[:2], unreachable[0]) == (("failed", "critical"), "unknown")

        endpoint = build_endpoints("main", configuration.groups["main"])[0]
        await endpoint.update(Leader("main", 7, "pg2", "192.0.2.12"), GUARD)
        await endpoint.close()
        assert (await results_of("dns_takeover", configuration))[0][0] == "passed"


ALIASES = {
    "addresses": {"pg1": ["lb.example.invalid"], "pg2": ["lb.example.invalid"]},
    "aliases": {"lb.example.invalid": {"zone_id": "Z2"}},
}


@pytest.mark.parametrize(
    ("options", "state"),
    [
        ({}, "failed"),
        ({"health_check": "c"}, "passed"),
        (ALIASES, "passed"),
        (ALIASES | {"addresses": {"pg1": ["lb.example.invalid"]}}, "failed"),
    ],
)
async def test_primary_record_needs_a_health_check_unless_it_is_an_alias(options: dict[str, object], state: str) -> None:
    entry = {"provider": "route53", "name": "db", "zone_id": "Z1", "endpoint_url": "http://127.0.0.1:1", "set_identifier": "quorate"}
    assert [result[0] for result in await results_of("route53_health_check", configuration_with(entry | options))] == [state]
