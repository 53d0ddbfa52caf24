from __future__ import annotations

import sys
from functools import partial

import pytest
import structlog

from actions.base import ActionError
from actions.endpoint import Leader
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.reporting.events import EventLog
from agent.reporting.group_reporter import report_endpoint_event
from agent.routing.endpoints_of_groups import UnavailableEndpoint, build_endpoints, local_endpoints, local_leader
from tests.unit.agent.engines.sentinel.test_loop import FILE as SENTINELS
from tests.unit.agent.stage import ShiftedClock

FILE = """\
coordination: {local: {path: /var/lib/quorate/coordination.sqlite}}
nodes: {pg1: {address: 192.0.2.11, api: "192.0.2.11:8480"}}
groups:
  pg-main:
    engine: postgres
    members: {pg1: {port: 5433}}
    postgres: {data_dir: /srv/pg, socket_dir: /run/postgresql}
    follows_leader:
      - vip: {address: 192.0.2.100/24}
      - dns: {provider: rfc2136, name: db, zone: example.test, server: 192.0.2.53}
      - dns: {provider: powerdns, name: db, zone: example.test, url: "http://192.0.2.53:8081"}
      - dns: {provider: route53, name: db, zone: example.test, zone_id: Z1}
      - dns: {provider: cloudflare, name: db, zone: example.test, zone_id: 0123456789abcdef0123456789abcdef}
      - dns: {provider: consul, name: db}
"""


@pytest.fixture
def configuration() -> Configuration:
    return parse(FILE, "f", {})


async def test_each_entry_has_a_signpost_with_a_name_of_its_own(configuration: Configuration) -> None:
    names = [endpoint.name for endpoint in build_endpoints("pg-main", configuration.groups["pg-main"])]
    zoned = [f"dns db.example.test ({provider})" for provider in ("rfc2136", "powerdns", "route53", "cloudflare")]
    assert names == [*zoned, "dns db.query.consul (consul)"]


def test_clients_reach_the_leader_at_its_own_port(configuration: Configuration) -> None:
    assert local_leader(configuration, "pg-main", "pg1") == Leader("pg-main", 0, "pg1", "192.0.2.11", 5433)


@pytest.mark.parametrize(("package", "client", "extra"), [("dns", "rfc2136_servers", "dns"), ("boto3", "route53_client", "route53")])
async def test_a_missing_package_is_told_and_ends_nothing(
    configuration: Configuration, monkeypatch: pytest.MonkeyPatch, package: str, client: str, extra: str
) -> None:
    for name in [name for name in sys.modules if name == package or name.startswith(f"{package}.") or name == f"actions.dns.{client}"]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, package, None)
    made = build_endpoints("pg-main", configuration.groups["pg-main"])
    assert len(made) == 5
    lacking = next(endpoint for endpoint in made if isinstance(endpoint, UnavailableEndpoint))
    with pytest.raises(ActionError, match=rf"follows_leader\[\d\] .* {package}\..* pip install 'quorate\[{extra}\]'$"):
        await lacking.read_state(local_leader(configuration, "pg-main", "pg1"))


async def test_a_group_that_sentinel_fails_over_turns_them_too() -> None:
    route = "follows_leader: [{traefik_file: {service: cache, protocol: tcp, port: 6379, path: /etc/traefik/cache.yaml}}]"
    sentinel = parse(f"{SENTINELS}    {route}\n", "f", {})
    clock = ShiftedClock()
    said = list[object]()
    audit = EventLog(clock, structlog.get_logger())
    made = await local_endpoints(sentinel, "r1", clock, partial(report_endpoint_event, audit), "cache", said.append)
    assert made is not None
    await made.close()
    assert len(said) == 2
    assert local_leader(sentinel, "cache", "r2").port == 6380
    assert await local_endpoints(sentinel, "eye", clock, partial(report_endpoint_event, audit), "cache", said.append) is None
