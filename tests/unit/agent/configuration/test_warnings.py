from __future__ import annotations

import pytest

from agent.configuration.document import read_document
from agent.configuration.loader import parse
from agent.configuration.warnings import configuration_warnings, value_warnings


def test_safe_configuration_has_no_warnings(base: str) -> None:
    assert configuration_warnings(parse(base, "f", {})) == ()


@pytest.mark.parametrize("fence", ["[]", "[seal]", "[seal, kernel]"])
def test_fence_without_watchdog_is_a_warning(base: str, fence: str) -> None:
    (warning,) = configuration_warnings(parse(base + f"    fence: {fence}\n", "f", {}))
    assert warning.startswith("group pg-main: fence does not include watchdog")


def test_network_api_without_tokens_file_is_a_warning(base: str) -> None:
    text = base.replace("api: 127.0.0.1", "api: 192.0.2.1")
    (warning,) = configuration_warnings(parse(text, "f", {}))
    assert warning.startswith("api.tokens_file")
    assert configuration_warnings(parse(f"{text}api: {{tokens_file: /etc/quorate/tokens.yaml}}\n", "f", {})) == ()


def test_watchdog_device_and_failsafe_warnings_are_included(base: str) -> None:
    text = base.replace("local: {path: /var/lib/quorate/coordination.sqlite}", "consul: {}").replace(
        "8481}", "8481, watchdog: {timeout: 60s}}"
    )
    assert [warning.split(":")[0] for warning in configuration_warnings(parse(text, "f", {}))] == ["node pg1", "group pg-main"]


def test_loopback_address_in_a_multi_host_group_is_a_warning(base: str) -> None:
    """`address` defaults to 127.0.0.1, so a standby would try to replicate from itself."""
    keys = "api: {tokens_file: /t, peer_key_file: /k}\n"
    config = keys + base.replace("local: {path: /var/lib/quorate/coordination.sqlite}", "consul: {}")
    assert configuration_warnings(parse(config, "f", {})) == (), "all on one host, for trying things out"
    config = config.replace("127.0.0.1:8481", "192.0.2.1:8480").replace("{api: 127.0.0.1:8482}", "{api: '[::1]:8480', address: 192.0.2.2}")
    assert configuration_warnings(parse(config, "f", {})) == (
        "group pg-main: nodes.pg1.address is 127.0.0.1, which other hosts cannot use to reach pg1",
        "group pg-main: nodes.pg2.api is ::1, which other hosts cannot use to reach pg2",
    )
    corrected = config.replace("192.0.2.1:8480}", "192.0.2.1:8480, address: pg1.example.test}").replace("'[::1]", "'[2001:db8::2]")
    assert configuration_warnings(parse(corrected, "f", {})) == ()


def test_health_check_whose_requirement_is_not_listed_is_a_warning(base: str) -> None:
    """A check does not run while its requirement is unhealthy, so a hung Traefik would keep the VIP."""
    checks = "checks: {ready: {type: tcp, address: '127.0.0.1:80', requires: [up]}, up: {type: tcp, address: '127.0.0.1:80'}}\n"
    group = "  edge: {engine: service, members: {pg1: {}, pg2: {}}, service: {runs: everywhere, health: [ready]}}\n"
    (warning,) = configuration_warnings(parse(checks + base + group, "f", {}))
    assert warning.startswith("group edge: health lists ready but not up, which it requires")
    assert configuration_warnings(parse(checks + base + group.replace("[ready]", "[ready, up]"), "f", {})) == ()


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
  east: {type: cloudspace, cloudspace: east, kubeconfig: /k/east, provider: {type: kubernetes, pools: {runners: {min: 4}}}}
  west: {type: cloudspace, cloudspace: west, kubeconfig: /k/west}
gates: {ha: {needs: [east, east/runners, west/any]}}
ha: {primary: east, secondary: west, gate: ha}
"""


def test_gate_that_needs_an_unknown_node_pool_is_a_warning() -> None:
    assert configuration_warnings(parse(HA_PAIR, "f", {})) == ()
    (warning,) = configuration_warnings(parse(HA_PAIR.replace("east/runners", "east/runnners"), "f", {}))
    assert warning.startswith("gate ha: check east has no pool runnners (did you mean runners?)")


def test_ha_pair_with_the_same_kubeconfig_is_a_warning() -> None:
    (warning,) = configuration_warnings(parse(HA_PAIR.replace("/k/west", "/k/east"), "f", {}))
    assert warning.startswith("ha: east and west")
    assert "kubeconfig is /k/east" in warning
