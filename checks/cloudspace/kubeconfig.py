"""Reads a cluster's address and credentials from a kubeconfig, with kubectl's rules of precedence.

Only the selected context, its cluster and its user are validated. File names are relative to the kubeconfig's directory. Every problem
becomes one message that names the file and never quotes a secret.

lightkube is not used for this: it ignores tls-server-name, rejects v1 credential plugins and writes inline keys to disk.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

import yaml
from pydantic import AfterValidator, BaseModel, ConfigDict, Field, JsonValue, SecretStr, ValidationError, model_validator
from yarl import URL

from agent.toolkit.clients.kubernetes import Access, CredentialCommand
from agent.toolkit.files import open_regular
from agent.toolkit.hosts import is_host
from agent.toolkit.security.tls import Pem, Tls
from agent.toolkit.text import clean
from checks.network import ProbeFailed, Reason, join_some

SIZE_LIMIT_BYTES = 1 << 20
_EXEC_EXTENSION = "client.authentication.k8s.io/exec"
_SYNTAX_ADVICE = {"```": "remove the Markdown code fence", "\t": "replace the tabs with spaces", "\xa0": "replace its non-breaking spaces"}


class InvalidKubeconfigError(Exception):
    """The message continues "kubeconfig PATH", and never quotes a secret."""


def _printable(text: str) -> str:
    if not text.isprintable():
        raise ValueError("expected one line without control characters")
    return text


_Line = Annotated[str, AfterValidator(_printable)]


class _Section(BaseModel):
    model_config = ConfigDict(frozen=True, defer_build=True, alias_generator=lambda name: name.replace("_", "-"))

    @model_validator(mode="before")
    @classmethod
    def _omit_nulls(cls, keys: object) -> object:
        """For kubectl, null means "not set"."""
        return {key: value for key, value in keys.items() if value is not None} if isinstance(keys, dict) else keys


class _Extension(_Section):
    name: str = ""
    extension: JsonValue = None


class _Cluster(_Section):
    server: _Line
    certificate_authority: _Line = ""
    certificate_authority_data: str = ""
    insecure_skip_tls_verify: bool = False
    tls_server_name: str = ""
    proxy_url: str = ""
    extensions: tuple[_Extension, ...] = ()


class _Variable(_Section):
    name: str
    value: str = ""


class _Exec(_Section):
    command: _Line
    api_version: str = Field(default="client.authentication.k8s.io/v1", alias="apiVersion")
    args: tuple[str, ...] = ()
    env: tuple[_Variable, ...] = ()
    provide_cluster_info: bool = Field(default=False, alias="provideClusterInfo")


class _AuthProvider(_Section):
    name: str = ""
    config: dict[str, Any] = {}


class _User(_Section):
    client_certificate: _Line = ""
    client_certificate_data: str = ""
    client_key: _Line = ""
    client_key_data: str = ""
    token: str = ""
    token_file: _Line = Field(default="", alias="tokenFile")
    exec: _Exec | None = None
    auth_provider: _AuthProvider | None = None
    as_user: _Line = Field(default="", alias="as")
    as_uid: _Line = ""
    as_groups: tuple[_Line, ...] = ()
    as_user_extra: dict[str, tuple[_Line, ...]] = {}


class _Context(_Section):
    cluster: str
    user: str = ""


class _Entry(_Section):
    """An item of one of the three lists. Its content is validated only if it is selected."""

    name: str = ""
    cluster: Any = {}
    context: Any = {}
    user: Any = {}


class _Kubeconfig(_Section):
    clusters: tuple[_Entry | None, ...] = ()
    contexts: tuple[_Entry | None, ...] = ()
    users: tuple[_Entry | None, ...] = ()
    current_context: str = ""


def read_kubeconfig(path: Path, context: str | None = None) -> Access:
    """Return the cluster address and credentials of the named kubeconfig context, or of the current context.

    Raises ProbeFailed(LOCAL).
    """
    try:
        with open_regular(path) as file:
            text = file.read(SIZE_LIMIT_BYTES + 1)
    except OSError as error:
        raise ProbeFailed(Reason.LOCAL, f"kubeconfig {path} cannot be read: {error.strerror}") from None
    return parse_kubeconfig(text, path, context)


def parse_kubeconfig(text: bytes, path: Path, context: str | None = None) -> Access:
    """Like `read_kubeconfig`, for the contents of the file at `path`."""
    try:
        return _access(path.parent, *_select(text, context))
    except InvalidKubeconfigError as error:
        raise ProbeFailed(Reason.LOCAL, f"kubeconfig {path} {error}") from None


def _select(text: bytes, context_name: str | None) -> tuple[_Cluster, _User]:
    if len(text) > SIZE_LIMIT_BYTES:
        raise InvalidKubeconfigError(f"is too large (limit: {SIZE_LIMIT_BYTES >> 20} MiB)")
    document = _first_document(text)
    if document is None:
        raise InvalidKubeconfigError("is empty")
    config = _validated(_Kubeconfig, document)
    name = context_name or config.current_context
    if not name:
        raise InvalidKubeconfigError("has no current-context; select one with `context`")
    context = _find_entry(_Context, config.contexts, "context", name)
    cluster = _find_entry(_Cluster, config.clusters, "cluster", context.cluster)
    return cluster, _find_entry(_User, config.users, "user", context.user) if context.user else _User()


def _first_document(text: bytes) -> object:
    """Parse the YAML. PyYAML's own description of an error is not used, because it may quote a secret."""
    try:
        return next(yaml.safe_load_all(text), None)
    except yaml.MarkedYAMLError as error:
        location = f" at line {error.problem_mark.line + 1}" if error.problem_mark else ""
        advice = next((f"; {advice}" for sign, advice in _SYNTAX_ADVICE.items() if sign.encode() in text), "")
        raise InvalidKubeconfigError(f"is not valid YAML{location}{advice}") from None
    except yaml.reader.ReaderError as error:
        line = text.count(b"\n", 0, error.position) + 1
        raise InvalidKubeconfigError(f"has a control character or invalid UTF-8 at line {line}; save it as UTF-8") from None
    except ValueError, LookupError, AttributeError, RecursionError:  # PyYAML lets these through
        raise InvalidKubeconfigError("is not valid YAML; it has an invalid date or tag, or is nested too deeply") from None


def _find_entry[SectionT: _Section](model: type[SectionT], entries: tuple[_Entry | None, ...], kind: str, name: str) -> SectionT:
    matches = [(index, entry) for index, entry in enumerate(entries) if entry is not None and entry.name == name]
    if not matches:
        names = join_some(entry.name for entry in entries if entry is not None and entry.name)
        raise InvalidKubeconfigError(f"has no {kind} {clean(repr(name))}; it has {names or 'none'}")
    index, entry = matches[0]
    if any(other != entry for _, other in matches):
        raise InvalidKubeconfigError(f"has several {kind}s named {clean(repr(name))}; remove all but one")
    return _validated(model, getattr(entry, kind), f"{kind}s", index, kind)


def _validated[SectionT: _Section](model: type[SectionT], value: object, *location: str | int) -> SectionT:
    try:
        return model.model_validate(value)
    except ValidationError as error:
        first = error.errors(include_input=False)[0]
        where = clean(".".join(str(step) for step in (*location, *first["loc"])))
        expected = {
            "missing": "the key is missing",
            "string_type": "expected text; put a number or a date in quotes",
            "tuple_type": "expected a list",
            "model_type": "expected a mapping",
        }.get(first["type"], first["msg"].removeprefix("Value error, ").replace("Input should be", "expected"))
        raise InvalidKubeconfigError(f"is invalid{f' at {where}' if where else ''}: {expected}") from None


def _access(directory: Path, cluster: _Cluster, user: _User) -> Access:
    if cluster.proxy_url:
        raise InvalidKubeconfigError("sets proxy-url, which is not supported; use an address that this host can reach directly")
    tls = _tls(directory, cluster, user)
    token = user.token.strip()
    source = "the kubeconfig"
    if user.auth_provider is not None and not token and not user.token_file:
        token = _id_token(user.auth_provider)
        source = "the kubeconfig's id-token, which quorate does not refresh"
    has_own_credentials = bool(token or user.token_file or tls.cert)
    return Access(
        url=_server_url(cluster.server),
        tls=tls,
        token=SecretStr(token) if token and not user.token_file else None,
        token_file=directory / user.token_file if user.token_file else None,
        command=None if user.exec is None or has_own_credentials else _command(directory, cluster, user.exec),
        impersonation=tuple((name, value) for name, value in _impersonation(user) if value),
        source=source,
    )


def _server_url(server: str) -> str:
    try:
        url = URL(server if "://" in server else f"https://{server}")
        is_valid = url.scheme in {"http", "https"} and _is_host(url.raw_host or "") and url.port != 0
    except ValueError, IndexError:
        is_valid = False
    if not is_valid:
        raise InvalidKubeconfigError("has an invalid server; expected a URL such as https://192.0.2.1:6443")
    if url.user or url.password:
        raise InvalidKubeconfigError("has a user name or password in server, which is not supported; use a token or a certificate")
    return f"{url.scheme}://{url.raw_authority.rpartition('@')[2]}{url.raw_path.rstrip('/')}"


def _is_host(name: str) -> bool:
    return name.isascii() and is_host(name) and all(len(label) < 64 for label in name.split("."))


def _tls(directory: Path, cluster: _Cluster, user: _User) -> Tls:
    if cluster.tls_server_name and not _is_host(cluster.tls_server_name):
        raise InvalidKubeconfigError("has an invalid tls-server-name; expected a host name or an IP address")
    cert = _pem(directory, "client-certificate", user.client_certificate, user.client_certificate_data)
    key = _pem(directory, "client-key", user.client_key, user.client_key_data)
    if key is not None and cert is None:
        raise InvalidKubeconfigError("has a client-key but no client-certificate")
    ca = _pem(directory, "certificate-authority", cluster.certificate_authority, cluster.certificate_authority_data)
    return Tls(ca, not cluster.insecure_skip_tls_verify, cert, key, cluster.tls_server_name or None)


def _pem(directory: Path, key: str, file: str, data: str) -> Pem | None:
    """Return the inline data, or else the path of the file, or None if there is neither."""
    if not data:
        return directory / file if file else None
    if data in {"DATA+OMITTED", "REDACTED"}:
        raise InvalidKubeconfigError(f"has a placeholder in {key}-data; export it with `kubectl config view --raw`")
    try:
        return base64.b64decode("".join(data.split()), validate=True)
    except ValueError:
        raise InvalidKubeconfigError(f"has {key}-data that is not valid base64") from None


def _id_token(provider: _AuthProvider) -> str:
    token = provider.config.get("id-token")
    if provider.name != "oidc":
        problem = f"uses the auth-provider {clean(provider.name)}, which is not supported"
    elif not isinstance(token, str) or not token.strip():
        problem = "uses the auth-provider oidc without an id-token, and quorate does not log in to the issuer"
    else:
        return token.strip()
    raise InvalidKubeconfigError(f"{problem}; use exec, a certificate or a token")


def _impersonation(user: _User) -> Iterator[tuple[str, str]]:
    yield "Impersonate-User", user.as_user
    yield "Impersonate-Uid", user.as_uid
    yield from (("Impersonate-Group", group) for group in user.as_groups)
    for key, values in user.as_user_extra.items():
        yield from ((f"Impersonate-Extra-{quote(key, safe='')}", value) for value in values)


def _command(directory: Path, cluster: _Cluster, plugin: _Exec) -> CredentialCommand:
    program = str(directory / plugin.command) if "/" in plugin.command else plugin.command
    description = {
        "server": cluster.server,
        "insecure-skip-tls-verify": cluster.insecure_skip_tls_verify,
        "tls-server-name": cluster.tls_server_name,
        "certificate-authority-data": "".join(cluster.certificate_authority_data.split()),
        "config": next((item.extension for item in cluster.extensions if item.name == _EXEC_EXTENSION), None),
    }
    return CredentialCommand(
        command=(program, *plugin.args),
        api_version=plugin.api_version,
        environment={item.name: item.value for item in plugin.env},
        cluster={key: value for key, value in description.items() if value} if plugin.provide_cluster_info else None,
    )
