from typing import Any

import pytest

from agent.configuration.effective import effective_configuration
from agent.configuration.loader import parse
from agent.toolkit.errors import ConfigurationError

FILE = """\
coordination:
  consul: {url: [https://a:8501, https://b:8501], token_file: /t, ca_file: /ca, cert: /c, key: /k, tls_server_name: server.dc1.consul}
nodes: {n1: {}}
checks: {c: {type: Consul, OWN}}
groups:
  g:
    engine: service
    members: {n1: {}}
    service: {runs: everywhere, health: [c]}
    follows_leader: [{consul_service: {name: a, OWN}}, {traefik_consul: {service: b, OWN}}, {dns: {provider: consul, name: c, OWN}}]
"""
TLS = {"ca": "/ca", "cert": "/c", "key": "/k", "tls_server_name": "server.dc1.consul"}


def entries(overrides: str, **environment: str) -> list[dict[str, Any]]:
    tree: Any = effective_configuration(parse(FILE.replace("OWN", overrides), "f", environment))
    return [tree["checks"]["c"], *(options for entry in tree["groups"]["g"]["follows_leader"] for options in entry.values())]


@pytest.mark.parametrize(
    ("overrides", "expected"),
    [
        ("", {**TLS, "token_file": "/t"}),
        ("token_file: /own, cert: /both", {"token_file": "/own", "ca": "/ca", "cert": "/both", "tls_server_name": "server.dc1.consul"}),
        ("token: own", TLS),
        ("url: https://b:8501/", TLS),
        ("url: https://other:8501", {}),
    ],
)
def test_consul_entries_inherit_the_coordinators_connection_settings(overrides: str, expected: dict[str, str]) -> None:
    assert [{key: entry[key] for key in (*TLS, "token_file") if key in entry} for entry in entries(overrides)] == [expected] * 4


def test_routing_inherits_all_urls_and_dns_prefers_the_token_variable() -> None:
    check, *routing = entries("", CONSUL_HTTP_TOKEN="x")
    assert check["url"] == "https://a:8501"
    assert [entry["url"] for entry in routing] == [["https://a:8501", "https://b:8501"]] * 3
    assert [entry.get("token_file") for entry in routing] == ["/t", "/t", None]


@pytest.mark.parametrize("invalid_keys", ["ca_file: relative", "ca_file: /ca, ca: /ca", "token: x"])
def test_an_error_in_the_coordinator_is_reported_once(invalid_keys: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        parse(FILE.replace("OWN", "").replace("ca_file: /ca", invalid_keys), "f", {})
    assert [problem.split(": ")[1].rpartition(".")[0] for problem in caught.value.problems] == ["coordination.consul"]


def test_etcd_check_inherits_the_url_and_tls_of_etcd_and_consuls_entries_inherit_nothing() -> None:
    text = FILE.replace("  consul: {url", "  etcd: {url").replace("token_file: /t, ca_file", "user: u, password_file: /p, ca")
    text = text.replace("checks: {", "checks: {e: {type: etcd}, ").replace(", OWN", "")
    tree: Any = effective_configuration(parse(text, "f", {}))
    assert {key: tree["checks"]["e"][key] for key in ("url", *TLS)} == {"url": "https://a:8501", **TLS}
    others = [tree["checks"]["c"], *(options for entry in tree["groups"]["g"]["follows_leader"] for options in entry.values())]
    assert [(entry["url"] in ("http://127.0.0.1:8500", ["http://127.0.0.1:8500"]), "cert" in entry) for entry in others] == [
        (True, False)
    ] * 4
