import json
from collections.abc import Callable

import pytest

from actions.redis.hold.holder import MAX_REPLICAS
from agent.configuration.engine_section import postgres_of
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.instant import NANOSECONDS
from agent.watchdog.deadline import MAX_DEADLINE_AHEAD_NS
from agent.watchdog.protocol import MAX_ADDRESSES, MAX_FENCE_BUDGET_S, MAX_GROUPS

Problems = Callable[[str], tuple[str, ...]]


def test_member_keys_override_group_keys_individually(base: str) -> None:
    text = base.replace("{socket_dir: /run/postgresql}", "{socket_dir: /run/postgresql, port: 5, stop_timeout: 9s, monitor: {user: eye}}")
    group = parse(text.replace("{port: 5433, data_dir: /srv/pg1}", "{data_dir: /srv/pg1}"), "f", {}).groups["pg-main"]
    first = postgres_of(group, "pg1")
    second = postgres_of(group, "pg2")
    assert (first.port, second.port) == (5, 5434)
    assert (str(first.data_dir), str(second.data_dir)) == ("/srv/pg1", "/srv/pg2")
    assert first.stop_timeout == second.stop_timeout == 9.0
    assert first.monitor.user == "eye"


def test_members_may_define_all_engine_keys_themselves(base: str) -> None:
    text = base.replace("    postgres: {socket_dir: /run/postgresql}\n", "").replace("data_dir:", "socket_dir: /run/x, data_dir:")
    assert str(postgres_of(parse(text, "f", {}).groups["pg-main"], "pg2").socket_dir) == "/run/x"


def test_engine_section_of_a_non_member_is_an_error(configuration: Configuration) -> None:
    with pytest.raises(ConfigurationError, match=r"pg9 is not a member .* pg1, pg2"):
        postgres_of(configuration.groups["pg-main"], "pg9")


def test_two_instances_may_share_a_port_only_on_different_addresses(base: str, problems: Problems) -> None:
    assert problems(base.replace("8482}", "8482, address: 192.0.2.2}").replace("5434", "5433")) == ()
    assert len(problems(base.replace("5434", "5433"))) == 1


def redis_groups(groups: int = 1, members: int = 1, **keys: object) -> str:
    nodes = {f"n{number}": {"address": f"192.0.2.{number}", "api": f"192.0.2.{number}:8480"} for number in range(1, members + 1)}
    sections = {
        f"g{number}": {
            "engine": "redis",
            "members": [*nodes],
            "redis": {"port": 7000 + number, "data_dir": f"/{number}", "config_file": f"/{number}.conf"},
            **keys,
        }
        for number in range(groups)
    }
    return json.dumps({"coordination": {"etcd": {"url": "http://192.0.2.1:2379"}}, "nodes": nodes, "groups": sections})


@pytest.mark.parametrize(
    ("limit", "text_with"),
    [
        pytest.param(MAX_GROUPS, lambda count: redis_groups(groups=count), id="groups"),
        pytest.param(MAX_REPLICAS + 1, lambda count: redis_groups(members=count, durability="sync"), id="replicas"),
        pytest.param(int(MAX_FENCE_BUDGET_S), lambda seconds: redis_groups(lease={"fence_budget": f"{seconds}s"}), id="fence_budget"),
        pytest.param(
            MAX_DEADLINE_AHEAD_NS // NANOSECONDS, lambda seconds: redis_groups(lease={"ttl": f"{seconds}s"}, cooldown="1h"), id="ttl"
        ),
        pytest.param(
            MAX_ADDRESSES,
            lambda count: redis_groups(follows_leader=[{"vip": {"address": f"192.0.2.{100 + number}/24"}} for number in range(count)]),
            id="VIPs",
        ),
    ],
)
def test_what_would_be_refused_at_run_time_is_invalid(limit: int, text_with: Callable[[int], str], problems: Problems) -> None:
    assert problems(text_with(limit)) == ()
    (problem,) = problems(text_with(limit + 1))
    assert "at most" in problem


def test_a_group_may_use_a_node_of_another_group(base: str, problems: Problems) -> None:
    second = (
        base[base.index("  pg-main:") :]
        .replace("pg-main", "pg-other")
        .replace("5433", "6433")
        .replace("5434", "6434")
        .replace("/srv/", "/srv/o")
    )
    assert problems(base + second) == ()
    assert len(problems(base + second.replace("6433", "5433"))) == 1


def test_diamond_of_check_requirements_is_not_a_cycle(base: str, problems: Problems) -> None:
    def check(requires: str) -> str:
        return f"{{type: tcp, address: 127.0.0.1:1, requires: [{requires}]}}"

    diamond = f"checks:\n  a: {check('b, c')}\n  b: {check('d')}\n  c: {check('d')}\n  d: {check('')}\n"
    assert problems(base + diamond) == ()
    cycle = diamond.replace(f"d: {check('')}", f"d: {check('a')}")
    assert [line for line in problems(base + cycle) if "circular" in line] != []


def test_shortest_supported_lease_is_accepted_and_shorter_ones_rejected(base: str, problems: Problems) -> None:
    group = "engine: postgres\n    lease: {{ttl: {}, renew: {}, fence_budget: {}}}"
    assert problems(base.replace("engine: postgres", group.format("500ms", "200ms", "100ms"))) == ()
    for too_short in (("499ms", "200ms", "100ms"), ("500ms", "250ms", "100ms"), ("500ms", "200ms", "99ms")):
        assert len(problems(base.replace("engine: postgres", group.format(*too_short)))) == 1, too_short


def test_kernel_fence_is_accepted_with_ip_addresses(base: str, problems: Problems) -> None:
    """The example bad/kernel_fence_by_name covers host names."""
    assert problems(base.replace("engine: postgres", "engine: postgres\n    fence: [seal, kernel, watchdog]")) == ()


def test_empty_fence_list_is_accepted(base: str, problems: Problems) -> None:
    assert problems(base.replace("engine: postgres", "engine: postgres\n    fence: []")) == ()


SERVICE = """\
coordination: {local: {path: /c}}
nodes: {a: {}, b: {api: "127.0.0.1:8481"}}
checks: {edge: {type: tcp, address: "127.0.0.1:80", on: [a]}}
groups:
  g:
    engine: service
    members: {a: {}, b: {}}
    service: {runs: everywhere, health: [edge]}
"""


def test_service_health_checks_must_run_on_every_member(problems: Problems) -> None:
    assert problems(SERVICE) == ("8: groups.g.service.health: check edge does not run on b; add the node to the check's `on`",)
    assert problems(SERVICE.replace(", on: [a]", "")) == ()
    (unknown,) = problems(SERVICE.replace("health: [edge]", "health: [edges]"))
    assert unknown.startswith("8: groups.g.service.health: unknown check edges")


@pytest.mark.parametrize(("key", "value"), [("durability", "sync"), ("on_diverged", "hold")])
def test_replication_keys_need_an_engine_with_data(problems: Problems, key: str, value: str) -> None:
    (error,) = problems(SERVICE.replace(", on: [a]", "").replace("    members:", f"    {key}: {value}\n    members:"))
    assert error.startswith(f"7: groups.g.{key}: engine service does not replicate data")


def test_kernel_fence_needs_a_leader_only_service_with_a_port(problems: Problems) -> None:
    with_kernel_fence = SERVICE.replace(", on: [a]", "").replace("    members:", "    fence: [watchdog, kernel]\n    members:")
    assert {error.partition(" needs a port")[0] for error in problems(with_kernel_fence)} == {"7: groups.g.fence: the kernel fence"}
    assert (
        problems(
            with_kernel_fence.replace("runs: everywhere", "runs: leader, port: 80, unit: x.service").replace(
                "a: {}, b: {}}\n    s", "a: {}}\n    s"
            )
        )
        == ()
    )
