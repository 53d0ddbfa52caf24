"""Tests importing sentinel.conf. tests/integration/setup/test_init.py uses a file that a real Sentinel rewrote."""

from pathlib import Path

import pytest

from tests.unit.agent.setup.imports import imported, refusal

FILE = """\
bind 192.0.2.21 127.0.0.1
port 26380
sentinel monitor Cache 192.0.2.31 6380 2
sentinel auth-pass Cache {x,~
sentinel known-replica Cache 192.0.2.32 6380
sentinel known-sentinel Cache 192.0.2.22 26379 d72f
"""


def test_complete_sentinel_conf_is_imported(tmp_path: Path) -> None:
    result = imported(tmp_path, FILE)
    assert result.group["members"] == {"redis-192-0-2-31": {}, "redis-192-0-2-32": {}}
    login = {"password_file": str(tmp_path / "cache-redis.password")}
    assert result.group["sentinel"] == {
        "sentinels": ["192.0.2.21:26380", "192.0.2.22:26379"],
        "master": "Cache",
        "port": 6380,
        "redis": login,
    }
    assert (result.remarks, result.problems) == ({"sentinel auth-pass", "checks"}, ())
    assert result.password(result.keys["checks"]["redis-192-0-2-32-cache-deep"]) == "{x,~"


@pytest.mark.parametrize(
    ("lines", "user", "password"),
    [
        ("requirepass MixedCase", None, "MixedCase"),
        ('requirepass "gr\\xc3\\xbcn \\"x\\""', None, 'grün "x"'),
        ("requirepass 'a\\b'", None, "a\\b"),
        ('requirepass ""', None, None),
        ("requirepass one\nuser default on #5e88 ~* +@all", None, "one"),
        ("user default on >one ~* +@all", None, "one"),
        ("user default on nopass ~* +@all\nuser other on >two +@all", None, None),
        ("user default off\nuser gone off >one\nuser watcher on >two +@all", "watcher", "two"),
        ("aclfile /etc/users.acl\nsentinel sentinel-user watcher\nsentinel sentinel-pass two", "watcher", "two"),
    ],
)
def test_sentinel_credentials_are_imported_from_requirepass_or_acl_users(
    tmp_path: Path, lines: str, user: str | None, password: str | None
) -> None:
    result = imported(tmp_path, FILE + lines)
    assert (result.group["sentinel"].get("user"), result.draft.secrets.get("sentinel.password")) == (user, password)
    assert not result.warnings


@pytest.mark.parametrize(
    ("line", "setting"),
    [("aclfile /a", "aclfile"), ("user default on #5e88", "user"), ("include /b", "include"), ("tls-ca-cert-dir /c", "tls-ca-cert-dir")],
)
def test_unimported_setting_that_may_be_needed_to_connect_is_a_warning(tmp_path: Path, line: str, setting: str) -> None:
    assert imported(tmp_path, FILE + line).warnings == {setting}


def test_tls_files_are_imported_and_an_unknown_bind_address_is_a_warning(tmp_path: Path) -> None:
    text = "tls-port 26380\ntls-ca-cert-file /CA\ntls-cert-file /c\ntls-key-file /k\nsentinel monitor m redis.example.test 6379 1"
    result = imported(tmp_path, text)
    assert (result.group["sentinel"]["tls"], result.warnings) == ({"ca": "/CA", "cert": "/c", "key": "/k"}, {"bind"})
    assert imported(tmp_path, text + "\ntls-auth-clients no").group["sentinel"]["tls"] == {"ca": "/CA"}


def test_servers_on_one_host_become_separate_nodes_whichever_is_the_master(tmp_path: Path) -> None:
    files = (
        f"port {sentinel_port}\nsentinel monitor m 127.0.0.1 {master} 2\nsentinel known-replica m 127.0.0.1 {replica}"
        for sentinel_port, master, replica in ((26379, 6379, 6380), (26380, 6380, 6379))
    )
    result = imported(tmp_path, *files)
    assert ([member["port"] for member in result.group["members"].values()], result.problems) == ([6379, 6380], ())


def test_local_address_option_applies_only_to_the_first_sentinel_conf(tmp_path: Path) -> None:
    text = "sentinel monitor m 192.0.2.11 6379 2\nsentinel known-replica m 192.0.2.12 6379\n"
    result = imported(
        tmp_path, text, text + "port 1", text + "sentinel announce-ip 192.0.2.13\nsentinel announce-port 2", address="192.0.2.11"
    )
    assert result.addresses == {"here": "192.0.2.11", "redis-192-0-2-12": "192.0.2.12"}
    assert result.group["sentinel"]["sentinels"] == ["192.0.2.11:26379", "192.0.2.13:2"]


def test_masters_whose_names_differ_only_in_case_get_separate_groups(tmp_path: Path) -> None:
    groups = imported(tmp_path, FILE + "sentinel monitor cache 192.0.2.31 6381 2").keys["groups"]
    assert {name: group["sentinel"]["master"] for name, group in groups.items()} == {"cache": "Cache", "cache-2": "cache"}


@pytest.mark.parametrize(
    ("line", "prefix"),
    [
        ("sentinel monitor m 192.0.2.1", "line 7: expected sentinel monitor NAME ADDRESS PORT QUORUM"),
        ("sentinel known-replica m 192.0.2.1 6379", "a `sentinel monitor` line is missing"),
        ("requirepass", "line 7: requirepass takes exactly one value"),
        ('requirepass "open', "line 7: a quote is not closed"),
        ('requirepass "a\\nb"', "the value for sentinel.password must be one line"),
        ('requirepass "\\xfc"', "an escape sequence in a value is not valid UTF-8"),
    ],
)
def test_unusable_sentinel_conf_is_rejected_with_its_cause(tmp_path: Path, line: str, prefix: str) -> None:
    assert refusal(tmp_path, FILE + line).startswith(f"file0: {prefix}")


def test_replacing_sentinel_keeps_its_name_port_login_and_hosts(tmp_path: Path) -> None:
    tls = "tls-port 26381\ntls-cert-file /c\ntls-key-file /k\ntls-ca-cert-file /ca\nsentinel client-reconfig-script Cache /x\n"
    result = imported(tmp_path, f"{FILE}{tls}requirepass other\n", replaces_sentinel=True)
    section = result.group["redis"]
    assert (result.problems, result.group["engine"], "consul" in result.keys["coordination"]) == ((), "redis", True)
    assert [result.addresses[name] for name in result.group["witnesses"]] == ["192.0.2.21", "192.0.2.22"]
    discovery = section["discovery"]
    assert (discovery["master"], discovery["port"], discovery["tls"]) == ("Cache", 26381, {"cert": "/c", "key": "/k", "client_ca": "/ca"})
    assert (result.password(discovery), result.password(section["replication"])) == ("other", "{x,~")
    assert result.warnings == {"discovery.listen", "data_dir and config_file", "sentinel client-reconfig-script"}


@pytest.mark.parametrize(
    ("bind", "listen", "is_warned"), [("127.0.0.1 -::1", "127.0.0.1", False), ("127.0.0.1 192.0.2.21", None, True), ("* -::*", None, False)]
)
def test_replacing_sentinel_never_opens_its_port_silently(tmp_path: Path, bind: str, listen: str | None, is_warned: bool) -> None:
    result = imported(tmp_path, FILE.replace("192.0.2.21 127.0.0.1", bind), replaces_sentinel=True)
    assert (result.group["redis"]["discovery"].get("listen"), "discovery.listen" in result.warnings) == (listen, is_warned)
