from __future__ import annotations

import sys

import pytest

from agent.configuration.model import Group
from agent.routing.vips_of_groups import build_vips
from agent.toolkit.errors import ConfigurationError


def names(*vips: dict[str, object]) -> list[tuple[str, str]]:
    """Return the class name and the name of each VIP and route that is built for these entries."""
    return [(type(route).__name__, route.name) for route in build_vips("pg-main", group(*vips), "pg1")]


def group(*vips: dict[str, object]) -> Group:
    return Group.model_validate({"engine": "postgres", "members": {"pg1": {}}, "follows_leader": [{"vip": vip} for vip in vips]})


def test_each_address_is_one_thing_and_routes_come_after_their_source() -> None:
    both = ("192.0.2.100/24", "2001:db8::64/64")
    routes = ({"to": "default", "via": "fe80::1"}, {"to": "198.51.100.0/24", "via": "192.0.2.1", "table": 100})
    assert names({"address": both, "routes": routes}) == [
        ("NetlinkVip", "vip 192.0.2.100"),
        ("NetlinkVip", "vip 2001:db8::64"),
        ("GatewayRoute", "route default via fe80::1"),
        ("GatewayRoute", "route 198.51.100.0/24 via 192.0.2.1 table 100"),
    ]
    assert names({"mode": "keepalived", "address": both, "track_file": "/run/quorate/vip"}) == [
        ("KeepalivedVip", "vip 192.0.2.100"),
        ("KeepalivedVip", "vip 2001:db8::64"),
    ]
    command = ("/usr/local/bin/vip",)
    assert names({"mode": "exec", "address": "192.0.2.100/32", "up": command, "down": command, "check": command}) == [
        ("ExecVip", "vip 192.0.2.100")
    ]
    assert names() == []


def test_a_vip_without_its_package_is_one_line(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pyroute2", None)
    for module in ("actions.vip.netlink", "actions.vip.address", "agent.routing.gateway_route"):
        monkeypatch.delitem(sys.modules, module, raising=False)
    with pytest.raises(ConfigurationError) as caught:
        names({"address": "192.0.2.100/24"})
    needed = "groups.pg-main.follows_leader: a vip requires the Python package pyroute2. Install it with pip install 'quorate[net]'"
    assert caught.value.problems == (needed,)
