import pytest

from agent.configuration.model import Group
from agent.routing.vip_builder import build_vips
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.extras import install_command
from tests.unit.without_package import call_without


def types_and_names(*vips: dict[str, object]) -> list[tuple[str, str]]:
    """Return the class name and the name of each VIP and route that is built for these entries."""
    return [(type(item).__name__, item.name) for item in build_vips("pg-main", group(*vips), "pg1")]


def group(*vips: dict[str, object]) -> Group:
    return Group.model_validate({"engine": "postgres", "members": {"pg1": {}}, "follows_leader": [{"vip": vip} for vip in vips]})


def test_each_address_gets_its_own_vip_and_routes_come_after_their_source() -> None:
    addresses = ("192.0.2.100/24", "2001:db8::64/64")
    routes = ({"to": "default", "via": "fe80::1"}, {"to": "198.51.100.0/24", "via": "192.0.2.1", "table": 100})
    assert types_and_names({"address": addresses, "routes": routes}) == [
        ("NetlinkVip", "vip 192.0.2.100"),
        ("NetlinkVip", "vip 2001:db8::64"),
        ("GatewayRoute", "route default via fe80::1"),
        ("GatewayRoute", "route 198.51.100.0/24 via 192.0.2.1 table 100"),
    ]
    assert types_and_names({"mode": "keepalived", "address": addresses, "track_file": "/run/quorate/vip"}) == [
        ("KeepalivedVip", "vip 192.0.2.100"),
        ("KeepalivedVip", "vip 2001:db8::64"),
    ]
    command = ("/usr/local/bin/vip",)
    assert types_and_names({"mode": "exec", "address": "192.0.2.100/32", "up": command, "down": command, "check": command}) == [
        ("ExecVip", "vip 192.0.2.100")
    ]
    elastic_ip = {"provider": "aws", "region": "eu-central-1", "instances": {"pg1": "i-00000001"}}
    routed = {**elastic_ip, "route_tables": ("rtb-00000001",)}
    assert types_and_names({"address": "192.0.2.100/32", "cloud": routed}) == [("NetlinkVip", "vip 192.0.2.100")]
    assert types_and_names({"address": "192.0.2.100/32", "cloud": elastic_ip}) == types_and_names() == []


def expect_an_error_only_for_routes():
    assert types_and_names({"address": "192.0.2.100/24"}) == [("NetlinkVip", "vip 192.0.2.100")]
    with pytest.raises(ConfigurationError) as caught:
        types_and_names({"address": "192.0.2.100/24", "routes": ({"to": "default", "via": "192.0.2.1"},)})
    expected = f"groups.pg-main.follows_leader: routes require the Python package pyroute2. Install it with {install_command('net')}"
    assert caught.value.problems == (expected,)


def test_only_routes_need_pyroute2():
    call_without("pyroute2", expect_an_error_only_for_routes)
