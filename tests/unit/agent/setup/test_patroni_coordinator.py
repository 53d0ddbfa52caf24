"""Tests importing Patroni's etcd sections. test_patroni.py covers its Consul section."""

from pathlib import Path

import pytest

from agent.setup.coordinator import CoordinatorOptions
from tests.unit.agent.setup.imports import imported, refusal
from tests.unit.agent.setup.test_patroni import patroni_file

TWO = ["http://192.0.2.1:2379", "http://192.0.2.2:4001"]


@pytest.mark.parametrize(
    ("section", "url", "warnings"),
    [
        ("etcd3: {hosts: '192.0.2.1:2379, 192.0.2.2:4001'}", TWO, set()),
        ("etcd3: {hosts: [192.0.2.1, 'http://192.0.2.2:4001/'], host: ignored}", TWO, set()),
        ("etcd3: {hosts: ['[2001:db8::1]', b], protocol: HTTPS, port: 1}", ["https://[2001:db8::1]:1", "https://b:1"], set()),
        ("etcd3: {host: '0.0.0.0:2379'}", "http://127.0.0.1:2379", {"etcd3.host"}),
        ("etcd3: {url: 'https://etcd.example.test', hosts: ignored}", "https://etcd.example.test:2379", {"etcd3.url"}),
        ("etcd3: {host: 192.0.2.1, use_proxies: true}", TWO[0], {"etcd3.use_proxies"}),
        ("{etcd: {hosts: '192.0.2.1,192.0.2.2:4001'}, etcd3: {host: ignored}}", TWO, {"etcd"}),
    ],
)
def test_etcd_servers_are_kept(tmp_path: Path, section: str, url: object, warnings: set[str]) -> None:
    result = imported(tmp_path, patroni_file(overrides=section))
    assert (result.keys["coordination"], result.problems) == ({"etcd": {"url": url}}, ())
    assert {setting for setting in result.warnings if setting.startswith("etcd")} == warnings
    assert result.keys["checks"]["etcd"]["type"] == "etcd"


@pytest.mark.parametrize("login", ["host: a, protocol: https, username: patroni, password: 'p@ss:ü'", "url: 'https://patroni:p%40ss:ü@a'"])
def test_etcd_tls_and_login_are_kept(tmp_path: Path, login: str) -> None:
    result = imported(tmp_path, patroni_file(overrides=f"etcd3: {{{login}, cacert: /ca.pem, cert: /both.pem}}"))
    etcd = result.keys["coordination"]["etcd"]
    tls = {"ca": "/ca.pem", "cert": "/both.pem", "key": "/both.pem"}
    assert etcd == {"url": "https://a:2379", "user": "patroni", "password_file": f"{tmp_path}/etcd.password", **tls}
    assert (result.password(etcd), result.problems) == ("p@ss:ü", ())


def test_each_members_etcd_server_is_listed(tmp_path: Path) -> None:
    result = imported(tmp_path, *(patroni_file(n, f"etcd3: {{host: '192.0.2.1{n}:2379'}}") for n in (1, 2)))
    assert result.keys["coordination"]["etcd"]["url"] == ["http://192.0.2.11:2379", "http://192.0.2.12:2379"]


@pytest.mark.parametrize(("key", "value"), [("srv", "example.test"), ("proxy", "http://127.0.0.1:23790")])
def test_servers_behind_srv_records_or_a_proxy_must_be_named(tmp_path: Path, key: str, value: str) -> None:
    file = patroni_file(overrides=f"etcd3: {{{key}: '{value}', cacert: /ca.pem}}")
    result = imported(tmp_path, file)
    assert (f"etcd3.{key}" in result.remarks, len(result.draft.problems)) == (True, 1)
    result = imported(tmp_path, file, coordinator=CoordinatorOptions("etcd", etcd_urls=("https://a:2379",)))
    assert (result.keys["coordination"], result.draft.problems) == ({"etcd": {"url": "https://a:2379", "ca": "/ca.pem"}}, {})


@pytest.mark.parametrize(
    ("keys", "setting"),
    [
        ("hosts: [{a: 1}]", "hosts"),
        ("hosts: '<etcd>:2379'", "hosts"),
        ("host: 'a:http'", "host"),
        ("url: 'http://u:hunter2@a:2379/v2'", "url"),
        ("url: 'unix://a'", "url"),
        ("host: a, protocol: grpc", "protocol"),
    ],
)
def test_unusable_etcd_address_is_refused(tmp_path: Path, keys: str, setting: str) -> None:
    problem = refusal(tmp_path, patroni_file(overrides=f"etcd3: {{{keys}}}"))
    assert problem.startswith(f"file0: etcd3.{setting}: ")
    assert "hunter2" not in problem


def test_members_with_different_coordinators_are_refused(tmp_path: Path) -> None:
    assert "--coordinator" in refusal(tmp_path, patroni_file(1, "consul: {host: a}"), patroni_file(2, "etcd3: {host: a}"))
