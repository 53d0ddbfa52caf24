import json
from typing import Any

import pytest

from agent.configuration.effective import effective_configuration
from agent.configuration.engine_section import seen_from
from agent.configuration.group_spec import group_spec_of, nodes_sharing_coordinator
from agent.configuration.loader import parse
from agent.configuration.references.gate_references import gate_specs
from agent.policies.gates import components_of
from tests.site_files import THREE_SITES, TWO_SITES, edited

GATE = 'checks: {up: {type: tcp, address: "a:1", on: [ON]}}\ngates: {go: {needs: [up]}}\ngroups:'
SENTINEL = {
    "engine: postgres": "engine: sentinel",
    "postgres: {data_dir: /srv/pg, socket_dir: /run/postgresql}": "sentinel: {master: m, sentinels: ['a:1']}",
    "    durability: sync\n": "",
}


@pytest.mark.parametrize(
    ("text", "changes", "expected"),
    [
        (THREE_SITES, {}, []),
        (THREE_SITES, {", site: north": ""}, ["9: nodes.n1: the node has no site"]),
        (THREE_SITES, {"site: north": "site: e2"}, ["9: nodes.n1.site: e2 is also"]),
        (THREE_SITES, {"site: west": "site: 'us,west'"}, ["7: nodes.w1.site: expected a site name"]),
        (THREE_SITES, {"sync_standby: other_site": "first: east"}, ["17: groups.pg.sites.first: this key applies only"]),
        (THREE_SITES, {"consul: {url": "local: {path: /a} #", "e2: {}, w1: {}, w2: {}": ""}, ["17: groups.pg.sites: the local"]),
        (THREE_SITES, SENTINEL, ["16: groups.pg.sites: sentinel manages"]),
        (THREE_SITES, {"    sites: {sync_standby: other_site}\n": "", "site: west": "site: 'rack 4'", "site: north": "site: e2"}, []),
        (TWO_SITES, {}, []),
        (TWO_SITES, {"first: east": "first: eats"}, ["19: groups.pg.sites.first: unknown site eats (did you mean east?)"]),
        (TWO_SITES, {"      east:": "      eats:"}, ["5: coordination.consul.sites.eats: no node is in this site (did you mean east?)"]),
        (TWO_SITES, {'12:8480", site: west': '12:8480", site: wset'}, ["12: nodes.w2.site: unknown site wset (did you mean west?)"]),
        (TWO_SITES, {'12:8480", site: west': '12:8480"'}, ["12: nodes.w2: the node has no site"]),
        (TWO_SITES, {" {first: east}": ""}, ["19: groups.pg.sites: the key first is required"]),
        (TWO_SITES, {", w1: {}, w2: {}": ""}, ["17: groups.pg.members: site west has no member"]),
        (TWO_SITES, {"w1: {}, w2: {}": "w1: {nofailover: true}"}, ["17: groups.pg.members: site west has only"]),
        (TWO_SITES, {"    sites: {first: east}\n": ""}, ["14: groups.pg: the group has nodes in both sites"]),
        (TWO_SITES, {"    sites: {first: east}\n": "", ", w1: {}, w2: {}": ""}, []),
        (TWO_SITES, {"    sites: {first: east}\n": "", **SENTINEL}, []),
        (TWO_SITES, {"durability: sync": "lease: {ttl: 20s}"}, ["18: groups.pg.lease.ttl: with two sites"]),
        (TWO_SITES, {"durability: sync": "lease: {ttl: 15s}"}, []),
        (TWO_SITES, {"peer_key_file: /k, ": ""}, ["4: coordination.consul.sites: two sites need api.peer_key_file"]),
        (TWO_SITES, {"198.51.100.11:8500": "192.0.2.11:8500"}, ["6: coordination.consul.sites.west.url: http://192.0.2.11:8500 is also"]),
        (TWO_SITES, {"token_file: /t": "url: http://a:1"}, ["3: coordination.consul.url: this key has no effect"]),
        (TWO_SITES, {"token: hidden": "cert: /c"}, ["6: coordination.consul.sites.west.cert: this key requires an https URL"]),
        (TWO_SITES, {"token_file: /t": "ca: /ca", "http:": "https:"}, []),
        (TWO_SITES, {"first: east": "first: east, failover_delay: 1m"}, ["19: groups.pg.sites.failover_delay: this key applies only"]),
        (TWO_SITES, {"e2: {}, ": "", "sync\n": "sync\n    sync_timeout: never\n"}, ["19: groups.pg.sync_timeout: never needs two"]),
        (TWO_SITES, {"groups:": GATE.replace("ON", "e1")}, ["14: gates.go.needs: no node of west runs check up"]),
        (TWO_SITES, {"      west: {url": "      #"}, ["4: coordination.consul.sites: expected at least 2"]),
    ],
)
@pytest.mark.parametrize("kind", ["consul", "etcd"])
def test_site_errors_are_reported_with_line_and_key(problems, text: str, changes: dict[str, str], expected: list[str], kind: str) -> None:
    text = edited(text, changes)
    if kind == "etcd":
        text = text.replace("consul:", "etcd:").replace("token_file: /t", "prefix: p").replace("token: hidden", "prefix: q")
        expected = [line.replace("consul", "etcd") for line in expected]
    errors = problems(text)
    assert kind == "consul" or "consul" not in " ".join(errors).lower().replace("consul or etcd", "")
    assert len(errors) == len(expected), errors
    assert [line[: len(prefix)] for line, prefix in zip(errors, expected, strict=True)] == expected


def test_empty_sites_key_selects_the_defaults() -> None:
    group = group_spec_of(parse(edited(THREE_SITES, {" {sync_standby: other_site}": ""}), "f", {}), "pg")
    assert group.sites is not None
    assert (group.sites.failover_delay_s, group.site_of("n1")) == (60, "north")


@pytest.mark.parametrize(("node", "url", "token_file"), [("e2", "http://192.0.2.11:8500", "/t"), ("w1", "http://198.51.100.11:8500", None)])
def test_checks_and_routing_inherit_the_consul_of_the_nodes_site(node: str, url: str, token_file: str | None) -> None:
    text = f"{TWO_SITES}    follows_leader: [{{consul_service: {{name: a}}}}]\nchecks: {{c: {{type: consul}}}}\n"
    tree: Any = effective_configuration(seen_from(parse(text, "f", {}), node))
    check = tree["checks"]["c"]
    routing = tree["groups"]["pg"]["follows_leader"][0]["consul_service"]
    assert (check["url"], check.get("token_file"), routing["url"], routing.get("token_file")) == (url, token_file, [url], token_file)


@pytest.mark.parametrize("text", [TWO_SITES, THREE_SITES])
def test_shown_site_configuration_is_valid_and_hides_the_token(text: str) -> None:
    printed = json.dumps(effective_configuration(parse(text, "f", {})))
    assert "hidden" not in printed
    assert group_spec_of(parse(printed, "f", {}), "pg") == group_spec_of(parse(text, "f", {}), "pg")


@pytest.mark.parametrize(("text", "expected"), [(TWO_SITES, ("w1",)), (THREE_SITES, ("e1", "w1"))])
def test_gate_uses_only_nodes_that_share_the_local_nodes_coordinator(text: str, expected: tuple[str, ...]) -> None:
    configuration = parse(edited(text, {"groups:": GATE.replace("ON", "e1, w1")}), "f", {})
    (gate,) = gate_specs(configuration, nodes_sharing_coordinator(configuration, "w2"))
    assert [component.nodes for component in components_of(gate.requirement)] == [expected]
