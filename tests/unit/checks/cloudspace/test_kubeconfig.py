import json
import os
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trustme
import yaml
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import SecretStr
from yarl import URL

from agent.toolkit.clients.kubernetes import Access, CredentialCommand, in_cluster
from agent.toolkit.security.tls import Tls
from checks.base import Level, RunLog, Status
from checks.cloudspace.check import CloudspaceCheck, CloudspaceOptions
from checks.cloudspace.kubeconfig import SIZE_LIMIT_BYTES, parse_kubeconfig, read_kubeconfig
from checks.cloudspace.provider_spot import read_notices
from checks.network import ProbeFailed
from tests.servers.kubernetes import kubeconfig

PATH = Path("/etc/quorate/east.kubeconfig")
SERVER = "https://192.0.2.1:6443"
TOKEN = SecretStr("hunter2")
SEEDED = settings(derandomize=True, database=None)
PLAIN: dict[str, Any] = kubeconfig(SERVER, {"token": "hunter2"})
TEXT = yaml.safe_dump(PLAIN)


def parse(user: dict[str, object] | None = None, context: str | None = None, **cluster: object) -> Access:
    document = kubeconfig(str(cluster.pop("server", SERVER)), {"token": "hunter2"} if user is None else user, **cluster)
    return parse_kubeconfig(yaml.safe_dump(document).encode(), PATH, context)


def with_entry(key: str, entry: object) -> bytes:
    return yaml.safe_dump({**PLAIN, key: [entry, *PLAIN[key]]}).encode()


SAME_MEANING = {
    "plain": TEXT.encode(),
    "CRLF": TEXT.replace("\n", "\r\n").encode(),
    "byte order mark": TEXT.encode("utf-8-sig"),
    "UTF-16": TEXT.replace("\n", "\r\n").encode("utf-16"),
    "blank lines": ("\n" + TEXT.replace("\n", "  \n\n")).encode(),
    "JSON": json.dumps(PLAIN, indent=2).encode(),
    "document markers": f"---\n{TEXT}---\n".encode(),
    "second document": f"{TEXT}---\ncurrent-context: other\n".encode(),
    "nulls": yaml.safe_dump(kubeconfig(SERVER, {"token": "hunter2", "tokenFile": None}, **{"insecure-skip-tls-verify": None})).encode(),
    "date as a name": TEXT.replace("here", "'2026-01-01'").encode(),
    "number as a name": TEXT.replace("here", "'010'").encode(),
    "other YAML types": f"{TEXT}unused: [2026-01-01, 1.5, 12:30]".encode(),
    "incomplete other cluster": with_entry("clusters", {"name": "other", "cluster": {}}),
    "incomplete other context": with_entry("contexts", {"name": "other", "context": None}),
    "incomplete other user": with_entry("users", {"user": {"exec": {}}}),
    "empty entry": with_entry("users", None),
    "repeated entry": with_entry("users", PLAIN["users"][0]),
    "slash and query": TEXT.replace(SERVER, f"{SERVER}/?a=b").encode(),
    "no scheme": TEXT.replace("https://", "").encode(),
}


@pytest.mark.parametrize("form", SAME_MEANING)
def test_equivalent_kubeconfigs_parse_to_the_same_access(form: str) -> None:
    assert parse_kubeconfig(SAME_MEANING[form], PATH) == Access(SERVER, token=TOKEN)


@pytest.mark.parametrize(
    ("user", "expected"),
    [
        ({}, Access(SERVER)),
        ({"token": "old", "tokenFile": "t"}, Access(SERVER, token_file=PATH.parent / "t")),
        ({"token": "hunter2", "exec": {"command": "login"}}, Access(SERVER, token=TOKEN)),
        (
            {"client-certificate": "me.pem", "client-certificate-data": "YQ==", "client-key": "me.key", "exec": {"command": "login"}},
            Access(SERVER, Tls(cert=b"a", key=PATH.parent / "me.key")),
        ),
        (
            {"exec": {"command": "aws", "args": ["eks", "1"], "apiVersion": "v"}},
            Access(SERVER, command=CredentialCommand(("aws", "eks", "1"), "v")),
        ),
        (
            {"auth-provider": {"name": "oidc", "config": {"id-token": "hunter2"}}},
            Access(SERVER, token=TOKEN, source="the kubeconfig's id-token, which quorate does not refresh"),
        ),
        (
            {"as": "ro", "as-uid": "7", "as-user-extra": {"a/b": ["c"]}},
            Access(SERVER, impersonation=(("Impersonate-User", "ro"), ("Impersonate-Uid", "7"), ("Impersonate-Extra-a%2Fb", "c"))),
        ),
    ],
)
def test_user_credentials_are_parsed_with_the_expected_precedence(user: dict[str, object], expected: Access) -> None:
    access = parse(user)
    assert access == expected
    assert "hunter2" not in repr(access)


def test_cluster_settings_are_parsed() -> None:
    cluster = {"certificate-authority": "ca.pem", "insecure-skip-tls-verify": True, "server": "https://[2001:db8::1]:1/k8s/c-1/"}
    assert parse(None, None, **cluster) == Access("https://[2001:db8::1]:1/k8s/c-1", Tls(PATH.parent / "ca.pem", verify=False), TOKEN)


def test_context_without_a_user_is_accepted() -> None:
    """As with `kubectl proxy`."""
    assert parse_kubeconfig(TEXT.replace("    user: me\n", "").encode(), PATH) == Access(SERVER)


def test_a_plugin_gets_its_environment_and_the_clusters_extension() -> None:
    plugin = {"command": "./bin/login", "apiVersion": "v", "args": None, "env": [{"name": "A", "value": "b"}], "provideClusterInfo": True}
    config = {"audience": "east", "port": 443, "cache": True}
    extensions = [{"name": "other", "extension": {}}, {"name": "client.authentication.k8s.io/exec", "extension": config}]
    expected = CredentialCommand((str(PATH.parent / "bin/login"),), "v", {"A": "b"}, {"server": SERVER, "config": config})
    assert parse({"exec": plugin}, extensions=extensions).command == expected


@pytest.mark.parametrize(("name", "status"), [("127.0.0.3", Status.HEALTHY), ("k.example.test", Status.HEALTHY), ("", Status.UNHEALTHY)])
async def test_tls_server_name_is_verified_but_not_connected_to(name: str, status: Status, tmp_path: Path) -> None:
    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.3", "k.example.test").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")

    async def respond(_: web.BaseRequest) -> web.Response:
        return web.Response()

    server = RawTestServer(respond)
    await server.start_server(ssl=context)
    async with server:
        cluster = {"certificate-authority": "ca.pem", "tls-server-name": name}
        (tmp_path / "config").write_text(json.dumps(kubeconfig(str(server.make_url("")), {}, **cluster)))
        check = CloudspaceCheck(Level.LIVENESS, CloudspaceOptions(cloudspace="east", kubeconfig=tmp_path / "config"))
        assert (await check.probe(30.0, RunLog())).status is status


@pytest.mark.parametrize(
    ("user", "cluster", "problem"),
    [
        ({}, {"proxy-url": "http://192.0.2.9"}, "sets proxy-url"),
        ({"auth-provider": {"name": "gcp"}}, {}, "auth-provider gcp, which is not supported"),
        ({"auth-provider": {"name": "oidc", "config": {"refresh-token": "hunter2"}}}, {}, "oidc without an id-token"),
        ({"client-certificate-data": "hunter2!"}, {}, "client-certificate-data that is not valid base64"),
        ({"client-key-data": "YQ=="}, {}, "a client-key but no client-certificate"),
        ({}, {"certificate-authority-data": "DATA+OMITTED"}, "placeholder in certificate-authority-data"),
        ({"token": ["hunter2"]}, {}, r"invalid at users\.0\.user\.token: expected text;"),
        ({"tokenFile": "a\0b"}, {}, r"user\.tokenFile: expected one line"),
        ({"as": "a\r\nb: c"}, {}, r"user\.as: expected one line"),
        ({"exec": {}}, {}, r"user\.exec\.command: the key is missing"),
        ({}, {"server": "ftp://x"}, "invalid server"),
        ({}, {"server": "https://192.0.2.1:PORT"}, "invalid server"),
        ({}, {"server": "https://${HOST}:6443"}, "invalid server"),
        ({}, {"server": "https://me:hunter2@x"}, "user name or password in server"),
        ({}, {"tls-server-name": "a b"}, "invalid tls-server-name"),
    ],
)
def test_unusable_settings_are_reported_without_secrets(user: dict[str, object], cluster: dict[str, object], problem: str) -> None:
    with pytest.raises(ProbeFailed, match=f"^kubeconfig {PATH} .*{problem}") as caught:
        parse(user, None, **cluster)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"current-context": ""}, "has no current-context"),
        ({"current-context": "here\x1b"}, r"has no context 'here\\x1b'; it has here"),
        ({"clusters": []}, "has no cluster 'it'; it has none"),
        ({"users": None}, "has no user 'me'; it has none"),
        ({"users": [{"name": "me"}, *PLAIN["users"]]}, "has several users named 'me'"),
    ],
)
def test_missing_and_ambiguous_entries_are_reported(change: dict[str, object], problem: str) -> None:
    with pytest.raises(ProbeFailed, match=problem):
        parse_kubeconfig(yaml.safe_dump({**PLAIN, **change}).encode(), PATH)


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16-le"])
def test_non_utf8_kubeconfig_is_rejected_with_advice_to_save_it_as_utf8(encoding: str) -> None:
    with pytest.raises(ProbeFailed, match="at line 2; save it as UTF-8"):
        parse_kubeconfig(f"# east\n# Zürich\n{TEXT}".encode(encoding), PATH)


def test_context_option_selects_a_context_and_an_unknown_one_is_rejected() -> None:
    with pytest.raises(ProbeFailed, match="has no context 'there'"):
        parse(context="there")
    assert parse(context="here").url


def test_missing_or_oversized_file_is_reported(tmp_path: Path) -> None:
    with pytest.raises(ProbeFailed, match="cannot be read: No such file"):
        read_kubeconfig(tmp_path / "none")
    (tmp_path / "long").write_bytes(b"#" * (SIZE_LIMIT_BYTES + 1))
    with pytest.raises(ProbeFailed, match="is too large"):
        read_kubeconfig(tmp_path / "long")


def assert_usable_or_explained(text: bytes) -> None:
    try:
        access = parse_kubeconfig(text, PATH)
    except ProbeFailed as error:
        message = str(error)
    else:
        assert URL(access.url).raw_host
        json.dumps(access.command and access.command.cluster)
        return
    assert message.isprintable()
    assert "hunter2" not in message


@SEEDED
@given(
    st.integers(0, len(TEXT)), st.lists(st.sampled_from([*"[]{}:,-&*!%\"'\\ \n\t~|>\0é", "<<: ", "!!int ", "---", "&a ", "*a"]), max_size=8)
)
def test_damaged_kubeconfig_is_either_parsed_or_rejected_with_a_message(position: int, damage: list[str]) -> None:
    assert_usable_or_explained((TEXT[:position] + "".join(damage) + TEXT[position:]).encode())


KEYS = st.sampled_from(
    "server tls-server-name certificate-authority-data extensions token tokenFile client-key exec command env provideClusterInfo "  # noqa: SIM905
    "auth-provider name config as as-groups as-user-extra".split()
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text("a1.:/@[]%= \0é", max_size=8),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(KEYS, inner, max_size=2),
    max_leaves=4,
)


@SEEDED
@given(st.dictionaries(KEYS, VALUES, max_size=3))
def test_any_value_of_a_known_key_is_either_parsed_or_rejected_with_a_message(values: dict[str, object]) -> None:
    document = {**kubeconfig(SERVER, values), "clusters": [{"name": "it", "cluster": {"server": SERVER, **values}}]}
    assert_usable_or_explained(yaml.safe_dump(document).encode())


def test_there_is_no_in_cluster_access_outside_a_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    assert in_cluster() is None


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("clusters:\n\t- name: a\n", "at line 2; replace the tabs with spaces"),
        (json.dumps(PLAIN, indent="\t"), "at line 2; replace the tabs with spaces"),
        ('{\n "a": 1\n "b": 2\n}', "at line 3"),
        ("kind:\xa0Config\nusers: []\n", "at line 2; replace its non-breaking spaces"),
        (f"```yaml\n{TEXT}```\n", "at line 1; remove the Markdown code fence"),
    ],
)
def test_a_syntax_error_names_its_line_and_cause(text: str, problem: str) -> None:
    with pytest.raises(ProbeFailed, match=f"is not valid YAML {problem}$"):
        parse_kubeconfig(text.encode(), PATH)


@pytest.mark.parametrize("text", ["[" * 500_000, "a: 2026-13-45", "a: !!bool hunter2", "a: !!timestamp b"], ids=lambda text: text[:20])
def test_value_that_yaml_cannot_build_is_refused(text: str) -> None:
    with pytest.raises(ProbeFailed, match=r"is not valid YAML; it has an invalid date or tag, or is nested too deeply$"):
        parse_kubeconfig(text.encode(), PATH)


@pytest.mark.parametrize("token", ["010", "1.10", "12:30", "2026-01-01"])
def test_text_that_yaml_would_change_must_be_in_quotes(token: str) -> None:
    with pytest.raises(ProbeFailed, match=r"users\.0\.user\.token: expected text; put a number or a date in quotes$"):
        parse_kubeconfig(TEXT.replace("hunter2", token).encode(), PATH)
    assert parse_kubeconfig(TEXT.replace("hunter2", f"'{token}'").encode(), PATH).token == SecretStr(token)


@pytest.mark.extended
def test_ordinary_aliases_and_thousands_of_entries_are_read() -> None:
    users = "".join(f"- {{name: u{number}, user: {{token: t{number}}}}}\n" for number in range(5000))
    text = "base: &base {server: 'https://192.0.2.1'}\nclusters: [{name: c, cluster: {<<: *base}}]\n"
    text += f"contexts: [{{name: x, context: {{cluster: c, user: u4999}}}}]\nusers:\n{users}"
    access = parse_kubeconfig(text.encode(), PATH, "x")
    assert (access.url, access.token) == ("https://192.0.2.1", SecretStr("t4999"))


@pytest.mark.parametrize("read", [read_kubeconfig, read_notices])
def test_a_named_pipe_in_place_of_a_file_does_not_block(read: Callable[[Path], object], tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ProbeFailed, match="not a regular file"):
        read(tmp_path / "pipe")
