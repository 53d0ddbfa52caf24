"""Tests the preconditions that `config check` finds in the file."""

import pytest

from agent.configuration.loader import parse
from agent.configuration.parsing.document import read_document
from agent.configuration.secrets import value_warnings
from tests.unit.agent.preconditions.running import failures

LOCAL = "local: {path: /var/lib/quorate/coordination.sqlite}"
KEYS = "api: {tokens_file: /t, peer_key_file: /k}\n"


async def risks(text: str) -> list[tuple[str, str]]:
    return [(result.name, result.subject) for result in await failures(parse(text, "f", {}), "", "configuration")]


@pytest.mark.parametrize(
    ("addition", "expected"),
    [
        ("", []),
        *((f"    fence: {fence}\n", [("watchdog_fence", "pg-main")]) for fence in ("[]", "[seal]", "[seal, kernel]")),
        ("preconditions: {accept: [{name: redis_logins, node: pg1, group: pg-main}]}\n", []),
        ("preconditions: {accept: [{name: peer_key, node: pg9}]}\n", [("accepted_names", "preconditions.accept[0].node")]),
        ("preconditions: {accept: [{name: peer_key, group: main}]}\n", [("accepted_names", "preconditions.accept[0].group")]),
        ("    fence: []\npreconditions: {accept: [{name: watchdog_fence, group: pg-main}]}\n", []),
    ],
)
async def test_a_risky_addition_is_reported(base: str, addition: str, expected: list[tuple[str, str]]) -> None:
    assert await risks(base + addition) == expected


async def test_a_misspelt_precondition_gets_a_suggestion(base: str) -> None:
    (result,) = await failures(parse(base + "preconditions: {accept: [{name: postgres_login}]}\n", "f", {}), "", "configuration")
    assert "did you mean postgres_logins?" in result.sentence


@pytest.mark.parametrize(
    ("parameters", "expected"),
    [
        ("{listen_addresses: 192.0.2.1}", [("listen_addresses", "pg-main/pg1"), ("listen_addresses", "pg-main/pg2")]),
        ("{listen_addresses: '*'}", []),
        ("{fsync: false}", [("durable_parameters", "groups.pg-main.postgres.parameters.fsync")]),
    ],
)
async def test_risky_parameters_are_reported(base: str, parameters: str, expected: list[tuple[str, str]]) -> None:
    assert await risks(base.replace("{socket_dir: /run/postgresql}", f"{{socket_dir: /run, parameters: {parameters}}}")) == expected


async def test_network_api_needs_tokens(base: str) -> None:
    text = base.replace("api: 127.0.0.1", "api: 192.0.2.1")
    assert (await risks(text), await risks(text + KEYS)) == ([("api_tokens", "")], [])


async def test_default_failsafe_with_consul_needs_a_peer_key(base: str) -> None:
    text = base.replace(LOCAL, "consul: {}")
    assert await risks(text) == [("peer_key", "pg-main")]
    assert (await risks(text + KEYS), await risks(text + "    lease: {failsafe: false}\n")) == ([], [])


@pytest.mark.parametrize(("device", "count"), [("{}", 0), ("{timeout: 4s}", 0), ("{timeout: 5s}", 1)])
async def test_watchdog_device_must_reset_the_host_within_the_lease(base: str, device: str, count: int) -> None:
    text = base.replace("8481}", f"8481, watchdog: {device}}}") + "    lease: {ttl: 5s, fence_budget: 500ms, renew: 1s}\n"
    assert await risks(text) == [("watchdog_device_timeout", "pg-main/pg1")] * count


async def test_loopback_address_in_a_multi_host_group_is_reported(base: str) -> None:
    """`address` defaults to 127.0.0.1, so a standby would try to replicate from itself."""
    config = KEYS + base.replace(LOCAL, "consul: {}")
    config = config.replace("127.0.0.1:8481", "192.0.2.1:8480").replace("{api: 127.0.0.1:8482}", "{api: '[::1]:8480', address: 192.0.2.2}")
    assert await risks(config) == [("node_addresses", "pg-main/pg1.address"), ("node_addresses", "pg-main/pg2.api")]
    corrected = config.replace("192.0.2.1:8480}", "192.0.2.1:8480, address: pg1.example.test}").replace("'[::1]", "'[2001:db8::2]")
    assert await risks(corrected) == []


async def test_health_check_whose_requirement_is_not_listed_is_reported(base: str) -> None:
    """A check does not run while its requirement is unhealthy, so a hung Traefik would keep the VIP."""
    checks = "checks: {ready: {type: tcp, address: '127.0.0.1:80', requires: [up]}, up: {type: tcp, address: '127.0.0.1:80'}}\n"
    group = "  edge: {engine: service, members: {pg1: {}, pg2: {}}, service: {runs: everywhere, health: [ready]}}\n"
    assert await risks(checks + base + group) == [("health_requirements", "edge/ready/up")]
    assert await risks(checks + base + group.replace("[ready]", "[ready, up]")) == []


def test_double_dollar_in_a_password_is_a_warning() -> None:
    """`pa$$word` from a password manager is read as `pa$word`. In a path or a command, `$$` causes no warning."""
    document = read_document("a:\n  password: pa$$word\n  token: pa$word\n  exec: [echo, $$]\n", {})
    (warning,) = value_warnings(document)
    assert warning.startswith("line 2: a.password: `$$`")
    assert "pa$" not in warning


HA_PAIR = """\
coordination: {local: {path: /c}}
nodes: {n1: {}}
checks:
  east: {type: cloudspace, level: deep, cloudspace: east, kubeconfig: /k/east, provider: {type: kubernetes, pools: {runners: {min: 4}}}}
  west: {type: cloudspace, cloudspace: west, kubeconfig: /k/west}
gates: {ha: {needs: [east, east/runners, west/any]}}
ha: {primary: east, secondary: west, gate: ha}
"""


async def test_unknown_node_pool_and_a_pair_with_one_kubeconfig_are_reported() -> None:
    assert await risks(HA_PAIR) == []
    assert await risks(HA_PAIR.replace("east/runners", "east/runnners")) == [("gate_pools", "ha/east/runnners")]
    assert await risks(HA_PAIR.replace("/k/west", "/k/east")) == [("distinct_clusters", "kubeconfig")]
