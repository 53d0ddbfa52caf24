import pytest

from agent.configuration.model import Configuration, Group, Hook
from agent.configuration.routing import commands_of, hook_roles, validate_routing, vips_of
from agent.decision.command import HookRole

UP = ("/usr/local/bin/up",)
DOWN = ("/usr/local/bin/down", "now")


def group(*entries: dict[str, object]) -> Group:
    return Group.model_validate({"engine": "postgres", "members": {"pg1": {}}, "follows_leader": entries})


def routing_errors(*entries: dict[str, object]) -> list[str]:
    configuration = Configuration.model_validate(
        {
            "coordination": {"local": {"path": "/x"}},
            "nodes": {"pg1": {"address": "192.0.2.11", "api": "[2001:db8::11]:8480"}, "pg2": {"address": "named.example.test"}},
        }
    ).model_copy(update={"groups": {"pg-main": group(*entries)}})
    return [problem.sentence for problem in validate_routing(configuration)]


def test_vips_and_hooks_are_extracted_from_the_group() -> None:
    both = group({"vip": {"address": "192.0.2.100/24"}}, {"hook": {"on_elected": UP}}, {"vip": {"address": "2001:DB8::64/64"}})
    assert [vip.address for vip in vips_of(both)] == ["192.0.2.100/24", "2001:db8::64/64"]
    assert hook_roles(both) == {HookRole.ELECTED}
    assert hook_roles(group()) == frozenset()
    assert commands_of(Hook(on_elected=UP, on_defeated=DOWN)) == ((HookRole.ELECTED, UP), (HookRole.DEFEATED, DOWN))


@pytest.mark.parametrize("address", ["192.0.2.100/24", "192.0.2.100/32", "192.0.2.0/31", "192.0.2.255/32", "2001:db8::64/64", "fe80::1/64"])
def test_valid_vip_address_is_accepted(address: str) -> None:
    assert routing_errors({"vip": {"address": address}}) == []


@pytest.mark.parametrize(
    ("address", "sentence"),
    [
        ("192.0.2.11/24", "192.0.2.11 is already the address of node pg1"),
        ("2001:db8::11/64", "2001:db8::11 is already the address of node pg1"),
        ("2001:db8::/64", "2001:db8:: is the network address, not a host address"),
        ("0.0.0.0/8", "0.0.0.0 is a loopback, multicast or unspecified address and cannot be a VIP"),
    ],
)
def test_unusable_vip_address_is_rejected(address: str, sentence: str) -> None:
    assert sentence in routing_errors({"vip": {"address": address}})


def test_duplicate_vip_and_too_many_vips_are_rejected() -> None:
    entry: dict[str, object] = {"vip": {"address": "192.0.2.100/24"}}
    assert len(routing_errors(entry, entry)) == 2
    assert "at most 16" in routing_errors(*({"vip": {"address": f"192.0.2.{n}/24"}} for n in range(100, 117)))[0]


def test_two_vips_cannot_share_a_route_or_track_file() -> None:
    route = {"to": "default", "via": "192.0.2.1"}
    file = {"mode": "keepalived", "track_file": "/run/vip"}
    assert routing_errors(
        {"vip": {"address": "192.0.2.100/24", "routes": [route]}}, {"vip": {"address": "192.0.2.101/24", "routes": [route]}}
    ) == ["another VIP already has this route; give one of them a different metric or table"]
    assert routing_errors({"vip": {**file, "address": "192.0.2.100/24"}}, {"vip": {**file, "address": "192.0.2.101/24"}}) == [
        "another VIP already uses this file; each VIP needs its own"
    ]


def test_each_address_of_a_multi_address_vip_is_validated() -> None:
    assert routing_errors({"vip": {"address": ["192.0.2.100/24", "192.0.2.11/24", "2001:db8::/64"]}}) == [
        "192.0.2.11 is already the address of node pg1",
        "2001:db8:: is the network address, not a host address",
    ]
