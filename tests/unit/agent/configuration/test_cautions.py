from __future__ import annotations

import pytest

from agent.configuration.cautions import configuration_warnings, value_warnings
from agent.configuration.document import read_document
from agent.configuration.loader import parse


def test_a_file_without_anything_dear_has_none(base: str) -> None:
    assert configuration_warnings(parse(base, "f", {})) == ()


@pytest.mark.parametrize("fence", ["[]", "[seal]", "[seal, kernel]"])
def test_a_group_that_does_without_the_watchdog(base: str, fence: str) -> None:
    (caution,) = configuration_warnings(parse(base + f"    fence: {fence}\n", "f", {}))
    assert caution.startswith("group pg-main: fence does not include watchdog")


def test_agents_on_the_network_that_take_no_orders(base: str) -> None:
    text = base.replace("api: 127.0.0.1", "api: 192.0.2.1")
    (caution,) = configuration_warnings(parse(text, "f", {}))
    assert caution.startswith("api.tokens_file")
    assert configuration_warnings(parse(f"{text}api: {{tokens_file: /etc/quorate/tokens.yaml}}\n", "f", {})) == ()


def test_those_of_the_device_and_of_failsafe_are_among_them(base: str) -> None:
    text = base.replace("local: {path: /var/lib/quorate/coordination.sqlite}", "consul: {}").replace(
        "8481}", "8481, watchdog: {timeout: 60s}}"
    )
    assert [caution.split(":")[0] for caution in configuration_warnings(parse(text, "f", {}))] == ["node pg1", "group pg-main"]


def test_among_several_hosts_none_may_be_called_this_host(base: str) -> None:
    """`address` defaults to 127.0.0.1, so a standby would try to replicate from itself."""
    keys = "api: {tokens_file: /t, peer_key_file: /k}\n"
    far = keys + base.replace("local: {path: /var/lib/quorate/coordination.sqlite}", "consul: {}")
    assert configuration_warnings(parse(far, "f", {})) == (), "all on one host, for trying things out"
    far = far.replace("127.0.0.1:8481", "192.0.2.1:8480").replace("{api: 127.0.0.1:8482}", "{api: '[::1]:8480', address: 192.0.2.2}")
    assert configuration_warnings(parse(far, "f", {})) == (
        "group pg-main: nodes.pg1.address is 127.0.0.1, which other hosts cannot use to reach pg1",
        "group pg-main: nodes.pg2.api is ::1, which other hosts cannot use to reach pg2",
    )
    right = far.replace("192.0.2.1:8480}", "192.0.2.1:8480, address: pg1.example.test}").replace("'[::1]", "'[2001:db8::2]")
    assert configuration_warnings(parse(right, "f", {})) == ()


def test_health_that_is_not_asked(base: str) -> None:
    """A check does not run while its requirement is unhealthy, so a hung Traefik would keep the VIP."""
    checks = "checks: {ready: {type: tcp, address: '127.0.0.1:80', requires: [up]}, up: {type: tcp, address: '127.0.0.1:80'}}\n"
    group = "  edge: {engine: service, members: {pg1: {}, pg2: {}}, service: {runs: everywhere, health: [ready]}}\n"
    (caution,) = configuration_warnings(parse(checks + base + group, "f", {}))
    assert caution.startswith("group edge: health lists ready but not up, which it requires")
    assert configuration_warnings(parse(checks + base + group.replace("[ready]", "[ready, up]"), "f", {})) == ()


def test_a_password_that_loses_a_dollar_sign() -> None:
    """`pa$$word` from a password manager is read as `pa$word`. In a path or a command, `$$` causes no warning."""
    document = read_document("a:\n  password: pa$$word\n  token: pa$word\n  exec: [echo, $$]\n", {})
    (caution,) = value_warnings(document)
    assert caution.startswith("line 2: a.password: `$$`")
    assert "pa$" not in caution


PAIR = """\
coordination: {local: {path: /c}}
nodes: {n1: {}}
checks:
  east: {type: cloudspace, cloudspace: east, kubeconfig: /k/east, provider: {type: kubernetes, pools: {runners: {min: 4}}}}
  west: {type: cloudspace, cloudspace: west, kubeconfig: /k/west}
gates: {ha: {needs: [east, east/runners, west/any]}}
ha: {primary: east, secondary: west, gate: ha}
"""


def test_a_gate_that_needs_a_pool_that_nobody_configured() -> None:
    assert configuration_warnings(parse(PAIR, "f", {})) == ()
    (caution,) = configuration_warnings(parse(PAIR.replace("east/runners", "east/runnners"), "f", {}))
    assert caution.startswith("gate ha: check east has no pool runnners (did you mean runners?)")


def test_two_cloudspaces_that_are_one() -> None:
    (caution,) = configuration_warnings(parse(PAIR.replace("/k/west", "/k/east"), "f", {}))
    assert caution.startswith("ha: east and west")
    assert "kubeconfig is /k/east" in caution
