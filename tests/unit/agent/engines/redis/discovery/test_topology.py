from dataclasses import replace

import pytest

from agent.configuration.discovery import discovery_of
from agent.configuration.loader import parse
from agent.decision.view import Observation, ServiceState, ServiceView
from agent.engines.redis.discovery.builder import clients_per_port, layout_of
from agent.engines.redis.discovery.topology import Address, Layout, topology_of
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.reporting.samples import NOW, leading_view

SERVERS = {"pg1": Address("192.0.2.11", 6379), "pg2": Address("192.0.2.12", 6379)}
LAYOUT = Layout(SERVERS, SERVERS, {})
FILE = """
coordination: {consul: {url: "http://127.0.0.1:8500"}}
api: {peer_key_file: /etc/quorate/peer.key}
nodes:
  a: {address: 192.0.2.11, api: "192.0.2.11:8480"}
  b: {address: 192.0.2.12, api: "192.0.2.12:8480"}
  c: {address: 192.0.2.13, api: "192.0.2.13:8480"}
groups:
  cache:
    engine: redis
    members: {a: {}, b: {port: 6380}}
    witnesses: [c]
    follows_leader: [{vip: {address: 192.0.2.100/24}}]
    redis: {data_dir: /srv/a, config_file: /srv/a.conf, discovery: {master: one}}
"""
SECOND_GROUP = "  jobs: {engine: redis, members: {a: {}}, redis: {port: 7000, data_dir: /srv/b, config_file: /srv/b.conf, discovery: %s}}"


def test_leader_names_itself_only_while_its_lease_is_valid() -> None:
    view = leading_view()
    assert topology_of(view, LAYOUT, NOW).primary == SERVERS["pg1"]
    later = NOW.after(60)
    assert topology_of(replace(view, service=replace(view.service, polled_at=later)), LAYOUT, later).primary is None


@pytest.mark.parametrize(
    ("heartbeat_age_s", "state", "probe", "is_named"),
    [
        (0.1, ServiceState.PRIMARY, None, True),
        (0.1, ServiceState.STANDBY, True, False),
        (60, ServiceState.PRIMARY, True, True),
        (60, ServiceState.PRIMARY, False, False),
    ],
    ids=["reported", "not promoted yet", "coordinator down", "partitioned"],
)
def test_other_node_names_only_a_primary_that_it_can_confirm(heartbeat_age_s, state, probe, is_named) -> None:
    view = leading_view()
    leader = replace(view.members["pg1"], state=state, heartbeat_at=NOW.after(-heartbeat_age_s))
    observation = Observation("pg1", 3, probe, NOW, NOW, "")
    service = ServiceView(ServiceState.STANDBY, polled_at=NOW)
    view = replace(view, node="pg2", service=service, held_lease=None, observation=observation, members={**view.members, "pg1": leader})
    assert topology_of(view, LAYOUT, NOW).primary == (SERVERS["pg1"] if is_named else None)


def test_address_is_fixed_only_if_every_member_would_have_it() -> None:
    vip = Address("192.0.2.100", 6379)
    layouts = (replace(LAYOUT, as_primary=dict.fromkeys(SERVERS, vip)), LAYOUT)
    assert [topology_of(leading_view(), layout, NOW).fixed_address for layout in layouts] == [vip, None]


@pytest.mark.parametrize(("announce", "host"), [("vip", "192.0.2.100"), ("member", "192.0.2.12")])
def test_witness_announces_the_vip_unless_the_member_is_asked_for(announce: str, host: str) -> None:
    configuration = parse(FILE.replace("master: one", f"master: one, announce: {announce}"), "f", {})
    group = configuration.groups["cache"]
    layout = layout_of(configuration, group, "c", discovery_of(group, "c"))
    assert layout.as_primary["b"] == (host, 6380)
    assert layout.other_agents == {"a": ("192.0.2.11", 26379), "b": ("192.0.2.12", 26379)}


def test_groups_share_a_port_only_with_different_names_and_the_same_login() -> None:
    assert discovery_of(parse(FILE + SECOND_GROUP % "{master: two}", "f", {}).groups["jobs"], "a").port == 26379
    for settings, cause in (("{master: one}", "same master name"), ("{master: two, password: x}", "another `password`")):
        with pytest.raises(ConfigurationError, match=rf"^f:15: groups\.jobs\.redis\.discovery: .*{cause}"):
            parse(FILE + SECOND_GROUP % settings, "f", {})


def test_sentinel_ports_share_the_open_files_that_the_agent_does_not_need() -> None:
    assert [clients_per_port(1024, 1), clients_per_port(1024, 2), clients_per_port(256, 1)] == [512, 256, 32]
