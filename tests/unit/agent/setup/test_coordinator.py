"""Which coordinator `quorate init` chooses, and its files for etcd. tests/integration/setup/test_etcd_servers.py starts real servers."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.cli.main import run
from tests.unit.agent.setup.test_patroni import patroni_file

THREE = "--member pg2=192.0.2.12 --witness w=192.0.2.13"
PATRONIS_ETCD = "etcd3: {hosts: 'a,b', username: patroni, password: hunter2}"
ACCESS_KEYS = ("prefix", "ca", "cert", "tls_server_name")
CONSUL = {"consul": {"url": "http://127.0.0.1:8500"}}


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("CONSUL_HTTP_ADDR", raising=False)


def init(options: str, section: str = "{}") -> int:
    Path("patroni.yml").write_text(patroni_file(overrides=section))
    return run(["init", "--from", "patroni.yml", "--yes", "--output", "out/quorate.yaml", *options.split()])


def coordination() -> Any:
    """Return the coordinator and its URLs. test_coordinator_access.py tests the other keys."""
    section = yaml.safe_load(Path("out/quorate.yaml").read_text())["coordination"]
    return {kind: {key: value for key, value in keys.items() if key not in ACCESS_KEYS} for kind, keys in section.items()}


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", CONSUL),
        ("--coordinator etcd", {"etcd": {"url": "http://127.0.0.1:2379"}}),
        ("--etcd a:2379 --etcd http://b:2379", {"etcd": {"url": ["http://a:2379", "http://b:2379"]}}),
    ],
)
def test_consul_is_the_default(options: str, expected: object) -> None:
    assert (init(options), coordination()) == (0, expected)


@pytest.mark.parametrize(
    "options", ["--coordinator consul", "--consul 127.0.0.1:8500", f"{THREE} --consul-config consul.hcl", "--answers answers.yaml"]
)
def test_asking_for_consul_drops_the_imported_etcd_and_its_password(options: str) -> None:
    Path("answers.yaml").write_text(yaml.safe_dump({"coordination": CONSUL}))
    expected = {"consul": {"url": "https://127.0.0.1:8501"}} if "--consul-config" in options else CONSUL
    assert (init(options, PATRONIS_ETCD), coordination(), Path("out/etcd.password").exists()) == (0, expected, False)


def test_consuls_environment_variable_does_not_replace_etcd(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONSUL_HTTP_ADDR", "192.0.2.9:8500")
    assert (init("", PATRONIS_ETCD), [*coordination()]) == (0, ["etcd"])
    assert (init("--etcd a:2379"), [*coordination()]) == (0, ["etcd"])
    assert (init("--coordinator consul"), coordination()) == (0, {"consul": {"url": "http://192.0.2.9:8500"}})


@pytest.mark.parametrize(("kind", "section"), [("consul", PATRONIS_ETCD), ("etcd", "{}")])
def test_second_run_keeps_the_coordinator(kind: str, section: str) -> None:
    assert (init(f"--coordinator {kind}"), init("", section), [*coordination()]) == (0, 0, [kind])


@pytest.mark.parametrize(
    ("options", "servers", "hosts"),
    [
        (THREE, ["pg1", "pg2", "w"], ["127.0.0.1", "192.0.2.11", "192.0.2.12", "192.0.2.13"]),
        (f"--member pg3=2001:db8::3 {THREE}", ["pg1", "pg2", "pg3"], ["192.0.2.11", "[2001:db8::3]", "192.0.2.12"]),
    ],
    ids=["every node has a server", "one has none"],
)
def test_agents_list_every_etcd_server(options: str, servers: list[str], hosts: list[str]) -> None:
    assert init(f"{options} --etcd-config etcd") == 0
    assert sorted(file.stem for file in Path("etcd").iterdir()) == servers
    assert coordination() == {"etcd": {"url": [f"https://{host}:2379" for host in hosts]}}


@pytest.mark.parametrize(
    "options",
    [
        "--etcd a:2379 --consul b:8500",
        "--coordinator consul --etcd-policy user.sh",
        "--coordinator etcd --consul-policy policy.hcl",
        "--etcd-policy user.sh --answers answers.yaml",
        "--etcd-config etcd",
        "--etcd-config etcd --member pg2=pg2.example.test --witness w=192.0.2.13",
        f"--etcd-config answers.yaml {THREE}",
    ],
)
def test_unusable_options_write_nothing(options: str) -> None:
    Path("answers.yaml").write_text(yaml.safe_dump({"coordination": CONSUL}))
    assert (init(options), sorted(path.name for path in Path().iterdir())) == (64, ["answers.yaml", "patroni.yml"])
