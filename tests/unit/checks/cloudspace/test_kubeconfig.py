from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from pydantic import SecretStr

from checks.cloudspace.kubeconfig import SIZE_LIMIT_BYTES, Access, in_cluster, parse_kubeconfig, read_kubeconfig
from checks.cloudspace.provider_spot import read_notices
from checks.network import ProbeFailed
from checks.secret_file import secret_of
from checks.tls_trust import Trust
from tests.servers.kubernetes import kubeconfig

PATH = Path("/etc/quorate/east.kubeconfig")


def parse(user: dict[str, object] | None = None, context: str | None = None, **cluster: object) -> Access:
    text = yaml.safe_dump({**kubeconfig("https://192.0.2.1:6443/", user or {"token": "hunter2"}, **cluster), "preferences": {}})
    return parse_kubeconfig(text.encode(), PATH, context)


def test_an_ordinary_one() -> None:
    access = parse(**{"certificate-authority": "ca.pem"})
    assert (access.url, access.at, access.trust.ca) == ("https://192.0.2.1:6443", None, PATH.parent / "ca.pem")
    assert access.token is not None
    assert access.token.get_secret_value() == "hunter2"
    assert "hunter2" not in repr(access)


def test_what_stands_inside_counts_more_than_files_and_a_tokens_file_more_than_the_token() -> None:
    """As for kubectl."""
    user = {"client-certificate-data": "YQ==", "client-certificate": "me.pem", "client-key-data": "Yg==", "tokenFile": "t", "token": "old"}
    access = parse(user, **{"insecure-skip-tls-verify": True})
    assert (access.trust.cert, access.trust.cert_data, access.trust.key_data, access.trust.verify) == (None, b"a", b"b", False)
    assert (access.token, access.token_file) == (None, PATH.parent / "t")


def test_a_command_is_found_as_kubectl_finds_it() -> None:
    asked = {"command": "./bin/login", "args": None, "env": [{"name": "PROFILE", "value": "ops"}], "provideClusterInfo": True}
    command = parse({"exec": asked}).command
    assert command is not None
    assert command.command == (str(PATH.parent / "bin/login"),)
    assert command.environment == {"PROFILE": "ops"}
    assert command.cluster is not None
    assert command.cluster["server"] == "https://192.0.2.1:6443/"
    plain = parse({"exec": {"command": "aws", "args": ["eks", "get-token"]}}).command
    assert plain is not None
    assert plain.command == ("aws", "eks", "get-token")


@pytest.mark.parametrize(
    ("user", "cluster", "sentence"),
    [
        ({}, {"proxy-url": "http://192.0.2.9"}, "proxy-url"),
        ({"auth-provider": {"name": "gcp"}}, {}, "use exec, a certificate or a token"),
        ({"client-certificate-data": "hunter2!"}, {}, "has client-certificate-data that is not valid base64"),
        ({"token": ["hunter2"]}, {}, r"is invalid at users\.0\.user\.token$"),
        ({}, {"server": "ftp://x"}, "invalid server"),
    ],
)
def test_what_cannot_be_used(user: dict[str, object], cluster: dict[str, object], sentence: str) -> None:
    made = kubeconfig("https://x", user)
    made["clusters"][0]["cluster"].update(cluster)  # type: ignore[index]
    with pytest.raises(ProbeFailed, match=sentence) as caught:
        parse_kubeconfig(yaml.safe_dump(made).encode(), PATH)
    assert "hunter2" not in str(caught.value)
    assert str(PATH) in str(caught.value)


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        ({"current-context": ""}, "has no current-context"),
        ({"current-context": "there"}, "has no context there; it has here"),
        ({"clusters": []}, "has no cluster it, which context here refers to"),
        ({"users": None}, "has no user me for context here"),
        ({"contexts": None}, "has no context here; it has none"),
    ],
)
def test_names_that_lead_nowhere(change: dict[str, object], sentence: str) -> None:
    with pytest.raises(ProbeFailed, match=sentence):
        parse_kubeconfig(yaml.safe_dump({**kubeconfig("https://x", {}), **change}).encode(), PATH)


def test_another_context_may_be_named() -> None:
    with pytest.raises(ProbeFailed, match="has no context there"):
        parse(context="there")
    assert parse(context="here").url


def test_files_that_are_none(tmp_path: Path) -> None:
    with pytest.raises(ProbeFailed, match="cannot be read: No such file"):
        read_kubeconfig(tmp_path / "none")
    (tmp_path / "long").write_bytes(b"#" * (SIZE_LIMIT_BYTES + 1))
    with pytest.raises(ProbeFailed, match="is too large"):
        read_kubeconfig(tmp_path / "long")


@given(st.one_of(st.binary(max_size=80), st.text(alphabet="[]{}:,-&*! \n\tab1~|>", max_size=80).map(str.encode)))
def test_garbage_is_no_kubeconfig(text: bytes) -> None:
    with pytest.raises(ProbeFailed, match=r"is invalid|is not valid YAML|is empty"):
        parse_kubeconfig(text, PATH)


def test_outside_of_a_pod_there_is_no_account(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KUBERNETES_SERVICE_HOST", raising=False)
    with pytest.raises(ProbeFailed, match="set `kubeconfig`"):
        in_cluster()


def test_a_tab_is_named_by_its_line() -> None:
    with pytest.raises(ProbeFailed, match="at line 2; replace the tab"):
        parse_kubeconfig(b"clusters:\n\t- name: a\n", PATH)


MERGES = "m0: &m0 {a: 1}\n" + "".join(f"m{n + 1}: &m{n + 1} {{<<: [{f'*m{n}, ' * 9}]}}\n" for n in range(12))


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (MERGES, "aliases that expand to more than 20000 values"),
        ("a: &a [*a]", "aliases that expand to more than 20000 values"),
        (f"a: &a {'x' * 500_000}\nb: [{'*a, ' * 100}]", "aliases that expand to more than 20000 values"),
        ("[" * 500_000, "nested deeper than 20 levels"),
        ("[" + "a," * 200_000 + "]", "more than 100000 values"),
    ],
    ids=["merges", "recursion", "long-text", "depth", "values"],
)
def test_a_document_that_expands_too_far_is_refused(text: str, problem: str) -> None:
    with pytest.raises(ProbeFailed, match=problem):
        parse_kubeconfig(text.encode(), PATH)


def test_ordinary_aliases_and_thousands_of_entries_are_read() -> None:
    users = "".join(f"- {{name: u{number}, user: {{token: t{number}}}}}\n" for number in range(5000))
    text = "base: &base {server: 'https://192.0.2.1'}\nclusters: [{name: c, cluster: {<<: *base}}]\n"
    text += f"contexts: [{{name: x, context: {{cluster: c, user: u4999}}}}]\nusers:\n{users}"
    access = parse_kubeconfig(text.encode(), PATH, "x")
    assert (access.url, access.token) == ("https://192.0.2.1", SecretStr("t4999"))


@pytest.mark.parametrize(
    ("read", "problem"),
    [
        (read_kubeconfig, "not a regular file"),
        (read_notices, "not a regular file"),
        (lambda path: Trust(ca=path).context(), "not a regular file"),
        (lambda path: Trust(cert=path).context(), "not a regular file"),
        (lambda path: secret_of("token_file", None, path), "is empty"),
    ],
)
def test_a_named_pipe_in_place_of_a_file_does_not_block(read: Callable[[Path], object], problem: str, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ProbeFailed, match=problem):
        read(tmp_path / "pipe")
