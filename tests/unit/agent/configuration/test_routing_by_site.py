"""Tests routing by site: which settings are rejected, and which entries the members of each site maintain."""

import pytest

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.routing.endpoint_builder import build_endpoints, local_leader
from agent.routing.vip_builder import build_vips
from agent.toolkit.errors import ConfigurationError

TWO_SITES = "{sites: {east: {url: 'http://192.0.2.1:8500'}, west: {url: 'http://198.51.100.1:8500'}}}"
ZONE = "provider: rfc2136, zone: example.test, server: 192.0.2.53"


def parse_routing(*entries: str, sites: str = "sites: {first: east}", consul: str = TWO_SITES, west_node: str = "w1") -> Configuration:
    text = f"""\
coordination: {{consul: {consul}}}
api: {{peer_key_file: /etc/quorate/peer.key}}
nodes:
  e1: {{address: 192.0.2.11, api: "192.0.2.11:8480", site: east}}
  e2: {{address: 192.0.2.12, api: "192.0.2.12:8480", site: east}}
  e3: {{address: 192.0.2.13, api: "192.0.2.13:8480", site: east}}
  {west_node}: {{address: 198.51.100.11, api: "198.51.100.11:8480", site: west}}
groups:
  pg:
    engine: postgres
    members: {{e1: {{}}, e2: {{}}, e3: {{}}, {west_node}: {{}}}}
    postgres: {{data_dir: /srv/pg, socket_dir: /run/postgresql}}
    {sites}
    follows_leader: [{", ".join(f"{{{entry}}}" for entry in entries)}]
"""
    return parse(text, "f", {})


def dns(addresses: str, name: str = "app") -> str:
    return f"dns: {{{ZONE}, name: {name}, addresses: {{{addresses}}}}}"


@pytest.mark.parametrize(
    ("entry", "overrides", "key", "problem"),
    [
        (dns("wset: [192.0.2.1]"), {}, "dns.addresses.wset", "did you mean west?"),
        (dns("west: [192.0.2.1]"), {"sites": "", "consul": "{}"}, "dns.addresses.west", "requires a `sites` section"),
        (dns("west: [lb.example.test, 192.0.2.1]"), {}, "dns.addresses.west", "either IP addresses or one host name"),
        (dns("west: [a.example.test, b.example.test]"), {}, "dns.addresses.west", "either IP addresses or one host name"),
        (dns("west: [192.0.2.300]"), {}, "dns.addresses.west[0]", "an IP address or a fully qualified host name"),
        (dns("west: [lb]"), {}, "dns.addresses.west[0]", "an IP address or a fully qualified host name"),
        (dns("west: [lb.example.test]", "[www, '@']"), {}, "dns.addresses.west", "zone apex"),
        (dns("west: [App.example.test.]"), {}, "dns.addresses.west", "a CNAME for itself"),
        ("dns: {provider: consul, name: a, site: west, addresses: {w1: [lb.example.test]}}", {}, "dns.addresses.w1", "does not have"),
        ("vip: {address: 192.0.2.100/24, site: eats}", {}, "vip.site", "did you mean east?"),
        ("vip: {address: 192.0.2.100/24, site: east}", {"sites": "", "consul": "{}"}, "vip.site", "requires a `sites` section"),
        ("traefik_consul: {service: pg, site: north}", {}, "traefik_consul.site", "no member of this group is in site north"),
    ],
)
def test_invalid_site_routing_is_rejected_at_its_key(entry: str, overrides: dict[str, str], key: str, problem: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        parse_routing(entry, **overrides)
    (line,) = caught.value.problems
    assert f"groups.pg.follows_leader[0].{key}: " in line
    assert problem in line


def test_node_name_equal_to_a_site_name_is_rejected_only_if_sites_are_enabled() -> None:
    with pytest.raises(ConfigurationError, match="west is also the name of a node"):
        parse_routing(dns("west: [192.0.2.1]"), west_node="west")
    configuration = parse_routing(dns("west: [192.0.2.1]"), sites="", consul="{}", west_node="west")
    assert local_leader(configuration, "pg", "west").site is None


def test_node_manages_routing_entries_for_its_own_site_and_entries_without_a_site() -> None:
    configuration = parse_routing(
        "vip: {address: 192.0.2.100/24, site: east, routes: [{to: default, via: 192.0.2.1}]}",
        "vip: {address: 198.51.100.100/24, site: west, routes: [{to: default, via: 198.51.100.1}]}",
        "vip: {address: 203.0.113.7/32}",
        "traefik_consul: {service: in-east, site: east}",
        "traefik_consul: {service: in-west, site: west}",
        "dns: {provider: consul, name: db, site: east}",
        "dns: {provider: consul, name: db, site: west}",
    )
    group = configuration.groups["pg"]
    site = local_leader(configuration, "pg", "w1").site
    assert [entry.name for entry in (*build_vips("pg", group, "w1", site), *build_endpoints("pg", group, site))] == [
        "vip 198.51.100.100",
        "route default via 198.51.100.1",
        "vip 203.0.113.7",
        "traefik_consul in-west",
        "dns db.query.consul (consul)",
    ]
