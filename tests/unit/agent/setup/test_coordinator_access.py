"""The prefix and the certificates that `quorate init` gives an installation. tests/lab/installation has the real servers."""

import os
import pwd
import shutil
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any

import pytest
import yaml
from cryptography import x509

from agent.cli.main import run
from agent.setup import credentials
from agent.setup.own_files import MARKER
from tests.lab.network import ROOT
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.setup.test_coordinator import THREE, init

SERVERS = {"consul": f"{THREE} --consul-config out/consul.hcl", "etcd": f"{THREE} --etcd-config out/etcd"}
SERVER_FILES = {"consul": Path("out/consul.hcl"), "etcd": Path("out/etcd/pg2.env")}
CONFIGURATION = Path("out/quorate.yaml")
each_kind = pytest.mark.parametrize("kind", SERVERS)


@pytest.fixture(autouse=True)
def on_an_empty_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("CONSUL_HTTP_ADDR", raising=False)
    for kind in SERVERS:
        monkeypatch.setitem(credentials.INSTALLED_SETTINGS, kind, tmp_path / f"installed-{kind}")
        monkeypatch.setitem(credentials.SERVER_DIRS, kind, tmp_path / "server")


def connection() -> dict[str, Any]:
    (keys,) = yaml.safe_load(CONFIGURATION.read_text())["coordination"].values()
    return keys


def files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path("out").rglob("*") if path.is_file()}


def certificate(path: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(Path(path).read_bytes())


def install_certificate(kind: str, monkeypatch: pytest.MonkeyPatch) -> int:
    monkeypatch.setattr(pwd, "getpwnam", lambda _: pwd.struct_passwd((kind, "", os.geteuid(), os.getegid(), "", "/", "")))
    return run(["coordinator", "certificate", kind, "--directory", "out"])


def test_two_installations_get_different_prefixes_below_the_default() -> None:
    prefixes = set()
    for _ in range(2):
        shutil.rmtree("out", ignore_errors=True)
        assert init("--etcd a:2379 --etcd-policy user.sh") == 0
        prefixes.add(connection()["prefix"])
        assert f"readwrite {connection()['prefix']}/\n" in Path("user.sh").read_text()
    assert [prefix.partition("/")[0] for prefix in prefixes] == ["quorate"] * 2


@each_kind
@pytest.mark.parametrize("second", ["with the same options", "without the servers", "without quorate.yaml"])
def test_second_run_changes_nothing(kind: str, second: str) -> None:
    assert init(SERVERS[kind]) == 0
    before = files()
    if second == "without quorate.yaml":
        CONFIGURATION.unlink()
    assert (init(THREE if second == "without the servers" else SERVERS[kind]), files()) == (0, before)


@each_kind
@pytest.mark.parametrize("remains", ["everything", "the installed file and the secrets"])
def test_installation_of_an_earlier_release_stays_open_and_keeps_the_default_prefix(kind, remains, capsys) -> None:
    assert init(f"{THREE} --coordinator {kind}") == 0
    Path("out/coordinator.prefix").unlink()
    CONFIGURATION.write_text(f"{MARKER}\ncoordination: {{{kind}: {{}}}}\n")
    server_file = SERVER_FILES[kind] if remains == "everything" else credentials.INSTALLED_SETTINGS[kind]
    server_file.parent.mkdir(exist_ok=True)
    server_file.write_text(f"{MARKER}\n")
    if remains != "everything":
        CONFIGURATION.unlink()
    assert (init(SERVERS[kind]), [*connection()]) == (0, ["url"])
    assert not [path for path, content in files().items() if b"https" in content or b"CERTIFICATE" in content]
    assert "close-an-open-coordinator" in capsys.readouterr().err


def test_copy_of_a_host_does_not_pass_its_secrets_to_other_hosts(capsys) -> None:
    assert init(SERVERS["etcd"]) == 0
    CONFIGURATION.write_text(CONFIGURATION.read_text().replace("192.0.2.", "198.51.100."))
    before = files()
    assert init(SERVERS["etcd"]) == 64
    assert "belongs to an installation on other hosts" in capsys.readouterr().err
    assert files() == before


def test_servers_that_are_added_by_a_second_run_are_closed() -> None:
    assert (init(THREE), init(SERVERS["consul"]), connection()["url"]) == (0, 0, "https://127.0.0.1:8501")


def test_answered_prefix_is_used_and_kept() -> None:
    Path("answers.yaml").write_text("coordination: {consul: {prefix: shop}}")
    assert (init("--answers answers.yaml"), init(""), connection()["prefix"]) == (0, 0, "shop")


def test_other_servers_do_not_get_the_certificate() -> None:
    assert (init(SERVERS["etcd"]), init("--etcd other:2379"), connection().keys()) == (0, 0, {"url", "prefix"})


def test_another_ca_in_the_answers_writes_nothing() -> None:
    Path("answers.yaml").write_text("coordination: {etcd: {ca: /etc/ssl/own.pem}}")
    assert (init(f"{SERVERS['etcd']} --answers answers.yaml"), Path("out").exists()) == (64, False)


@pytest.mark.parametrize("content", [None, "", "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"])
def test_lost_key_is_not_replaced_by_another_ca(content: str | None, capsys) -> None:
    assert init(SERVERS["etcd"]) == 0
    key = Path("out", credentials.CA_KEY)
    key.unlink() if content is None else key.write_text(content, encoding="ascii")
    before = files()
    assert (init(SERVERS["etcd"]), files()) == (78, before)
    assert "copy it from another host" in capsys.readouterr().err


@each_kind
def test_server_on_a_new_address_gets_a_lasting_certificate_that_no_other_user_can_read(kind, monkeypatch) -> None:
    assert init(SERVERS[kind]) == 0
    moved = SERVER_FILES[kind].read_text().replace("192.0.2.12", "[2001:db8::22]")
    credentials.INSTALLED_SETTINGS[kind].write_text(moved)
    for name in (credentials.CA, credentials.CA_KEY):  # as after a copy through Windows
        Path("out", name).write_bytes(b"\xef\xbb\xbf" + Path("out", name).read_bytes().replace(b"\n", b"\r\n"))
    assert install_certificate(kind, monkeypatch) == 0
    ca, server, client = map(certificate, ("server/coordinator-ca.pem", "server/coordinator-server.pem", connection()["cert"]))
    for issued in (ca, server, client):
        issued.verify_directly_issued_by(ca)
        assert issued.not_valid_after_utc > datetime.now(UTC) + timedelta(days=3653)
        assert issued.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME) == []
    addresses = server.extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.IPAddress)
    assert (ip_address("2001:db8::22") in addresses) is (kind == "etcd")
    secret = [path for path in (*Path("server").iterdir(), *files()) if b"PRIVATE" in (text := path.read_bytes()) or b"encrypt =" in text]
    assert {path.stat().st_mode & 0o777 for path in secret} == {0o600}


@pytest.mark.parametrize("name", [credentials.CA, credentials.GOSSIP])
def test_root_copies_no_other_file_to_the_servers_user(name: str, monkeypatch) -> None:
    assert init(SERVERS["consul"]) == 0
    Path("out", name).unlink()
    Path("out", name).symlink_to("peer.key")
    assert (install_certificate("consul", monkeypatch), Path("server").exists()) == (78, False)


@pytest.mark.parametrize("host", ["", "a b", "bücher.example"])
def test_unusable_server_name_writes_nothing(host: str) -> None:
    Path("out").mkdir()
    assert (run(["coordinator", "credentials", "--directory", "out", "--server", host]), files()) == (64, {})


def test_consuls_tool_reaches_only_the_agent_on_this_host_and_keeps_its_arguments(tmp_path: Path) -> None:
    assert init(f"{SERVERS['consul']} --consul 192.0.2.12:8500") == 0
    command = [sys.executable, "-m", "agent", "coordinator", "run", "--config", str(tmp_path / CONFIGURATION)]
    script = 'echo "$CONSUL_HTTP_ADDR" "$@"; exit 7'
    result = subprocess.run(
        [*command, "sh", "-c", script, "-", "--help"], check=False, capture_output=True, text=True, cwd=ROOT, timeout=WAIT_LIMIT_S
    )
    assert (result.returncode, result.stdout) == (7, "https://127.0.0.1:8501 --help\n")
