import asyncio
import re
from functools import partial

import pytest
import structlog

from actions.base import ActionError
from actions.endpoint import Leader
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.reporting.events import EventLog
from agent.reporting.group_reporter import report_endpoint_event
from agent.routing.endpoint_builder import UnavailableEndpoint, build_endpoints, local_endpoints, local_leader
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.extras import install_command
from tests.contract.proxy_harness import MemoryPauses
from tests.unit.actions.clouds.entries import PG1, endpoint_of
from tests.unit.agent.engines.sentinel.test_loop import CONFIG_TEXT as SENTINEL_CONFIG
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.without_package import call_without

CONFIG_TEXT = """\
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
    return parse(CONFIG_TEXT, "f", {})


async def test_each_dns_entry_gets_an_endpoint_with_a_distinct_name(configuration: Configuration) -> None:
    names = [endpoint.name for endpoint in build_endpoints("pg-main", configuration.groups["pg-main"])]
    names_in_zone = [f"dns db.example.test ({provider})" for provider in ("rfc2136", "powerdns", "route53", "cloudflare")]
    assert names == [*names_in_zone, "dns db.query.consul (consul)"]


def test_one_name_may_be_in_several_zones_and_the_first_entry_keeps_its_name() -> None:
    entries = (
        "provider: route53, zone_id: ZPUBLIC",
        "provider: rfc2136, server: 192.0.2.54",
        "provider: rfc2136, server: 192.0.2.53, tsig_file: /etc/outside.key",
    )
    text = CONFIG_TEXT + "".join(f"      - dns: {{name: db, zone: example.test, {entry}}}\n" for entry in entries)
    names = [endpoint.name for endpoint in build_endpoints("pg-main", parse(text, "f", {}).groups["pg-main"])]
    assert names[:5] == [endpoint.name for endpoint in build_endpoints("pg-main", parse(CONFIG_TEXT, "f", {}).groups["pg-main"])]
    assert names[5:] == [
        "dns db.example.test (route53 ZPUBLIC)",
        "dns db.example.test (rfc2136 192.0.2.54)",
        "dns db.example.test (rfc2136 192.0.2.53 /etc/outside.key)",
    ]
    with pytest.raises(ConfigurationError, match="already used"):
        parse(text.replace("192.0.2.54", '"192.0.2.53:53"'), "f", {})


def test_only_an_alias_lets_the_apex_point_to_a_host_name() -> None:
    entry = "provider: route53, name: '@', zone: example.test, zone_id: Z1, addresses: {pg1: [lb.example.invalid]}"
    parse(f"{CONFIG_TEXT}      - dns: {{{entry}, aliases: {{LB.example.invalid.: {{zone_id: Z2}}}}}}\n", "f", {})
    for aliases, message in (("{}", "zone apex"), ("{other.example.invalid: {zone_id: Z2}}", "other.example.invalid")):
        with pytest.raises(ConfigurationError, match=message):
            parse(f"{CONFIG_TEXT}      - dns: {{{entry}, aliases: {aliases}}}\n", "f", {})


def test_leader_address_uses_the_members_own_port(configuration: Configuration) -> None:
    assert local_leader(configuration, "pg-main", "pg1") == Leader("pg-main", 0, "pg1", "192.0.2.11", 5433)


def expect_one_unavailable_endpoint(package, extra):
    configuration = parse(CONFIG_TEXT, "f", {})
    endpoints = build_endpoints("pg-main", configuration.groups["pg-main"])
    assert len(endpoints) == 5
    (unavailable,) = (endpoint for endpoint in endpoints if isinstance(endpoint, UnavailableEndpoint))
    with pytest.raises(ActionError, match=rf"follows_leader\[\d\] .* {package}\..* {re.escape(install_command(extra))}$"):
        asyncio.run(unavailable.read_state(local_leader(configuration, "pg-main", "pg1")))


@pytest.mark.parametrize(("package", "extra"), [("dns", "dns"), ("boto3", "route53")])
def test_missing_package_makes_only_its_own_endpoint_unavailable(package, extra):
    call_without(package, expect_one_unavailable_endpoint, package, extra)


def expect_the_extra_of_hetzner():
    cloud = {"provider": "hetzner", "servers": {"pg1": 1}, "url": "http://127.0.0.1:1"}
    with pytest.raises(ActionError, match=rf"hcloud\..* {re.escape(install_command('hetzner'))}$"):
        asyncio.run(endpoint_of({"address": "203.0.113.10/32", "cloud": cloud}).verify_access(PG1))


def test_missing_sdk_of_a_cloud_names_its_extra():
    call_without("hcloud", expect_the_extra_of_hetzner)


async def test_sentinel_group_gets_endpoints_on_members_but_not_on_witnesses() -> None:
    routing_config = "follows_leader: [{traefik_file: {service: cache, protocol: tcp, port: 6379, path: /etc/traefik/cache.yaml}}]"
    sentinel = parse(f"{SENTINEL_CONFIG}    {routing_config}\n", "f", {})
    clock = ShiftedClock()
    views = list[object]()
    audit = EventLog(clock, structlog.get_logger())
    endpoints = await local_endpoints(sentinel, "r1", clock, MemoryPauses(), partial(report_endpoint_event, audit), "cache", views.append)
    assert endpoints is not None
    await endpoints.close()
    assert len(views) == 2
    assert local_leader(sentinel, "cache", "r2").port == 6380
    assert (
        await local_endpoints(sentinel, "eye", clock, MemoryPauses(), partial(report_endpoint_event, audit), "cache", views.append) is None
    )
