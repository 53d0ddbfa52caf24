"""Read a cluster's address and credentials from a kubeconfig, or from the service account of the agent's pod.

Accepts what kubectl accepts: certificates and tokens, inline or in files (relative to the kubeconfig's directory), and exec plugins. Every
problem becomes one message that names the file and never quotes its contents.
"""

from __future__ import annotations

import base64
import binascii
import os
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import yaml
from pydantic import Field, SecretStr, TypeAdapter, ValidationError
from pydantic.dataclasses import dataclass as parsed
from yarl import URL

from agent.toolkit.files import open_regular
from checks.network import ProbeFailed, Reason
from checks.tls_trust import Trust

SIZE_LIMIT_BYTES = 1 << 20
MAX_DEPTH = 20
MAX_VALUES = 100_000
MAX_ALIASED_VALUES = 20_000
"""What all aliases together may expand to. A long text counts as one value for every 200 characters."""
SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


@dataclass(frozen=True, slots=True)
class CredentialCommand:
    """A command that prints an ExecCredential."""

    command: tuple[str, ...]
    api_version: str
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    cluster: Mapping[str, object] | None = field(default=None, repr=False)
    """What it is told of the cluster, if it wants to be."""


@dataclass(frozen=True, slots=True)
class Access:
    """The address of one cluster and the credentials for it."""

    url: str
    trust: InlineTrust
    at: str | None = None
    """The host that is asked, where `url` names another one for the sake of its certificate."""
    token: SecretStr | None = None
    token_file: Path | None = None
    command: CredentialCommand | None = None
    source: str = "the kubeconfig"
    """What has to be renewed when its credentials end."""

    @property
    def is_anonymous(self) -> bool:
        """Whether it says who asks at all."""
        has_certificate = self.trust.cert is not None or bool(self.trust.cert_data)
        return self.token is None and self.token_file is None and self.command is None and not has_certificate


@parsed(frozen=True)
class _Cluster:
    server: str
    ca_file: str = Field(default="", alias="certificate-authority")
    ca_data: str = Field(default="", alias="certificate-authority-data", repr=False)
    is_insecure: bool = Field(default=False, alias="insecure-skip-tls-verify")
    tls_server_name: str = Field(default="", alias="tls-server-name")
    proxy_url: str = Field(default="", alias="proxy-url")


@parsed(frozen=True)
class _Variable:
    name: str
    value: str = ""


@parsed(frozen=True)
class _Exec:
    command: str
    api_version: str = Field(default="client.authentication.k8s.io/v1", alias="apiVersion")
    args: tuple[str, ...] | None = None
    env: tuple[_Variable, ...] | None = None
    wants_cluster: bool = Field(default=False, alias="provideClusterInfo")


@parsed(frozen=True)
class _User:
    certificate_file: str = Field(default="", alias="client-certificate")
    certificate_data: str = Field(default="", alias="client-certificate-data", repr=False)
    key_file: str = Field(default="", alias="client-key")
    key_data: str = Field(default="", alias="client-key-data", repr=False)
    token: str = Field(default="", repr=False)
    token_file: str = Field(default="", alias="tokenFile")
    exec: _Exec | None = None
    auth_provider: object = Field(default=None, alias="auth-provider", repr=False)


@parsed(frozen=True)
class _Context:
    cluster: str
    user: str = ""


@parsed(frozen=True)
class _NamedCluster:
    name: str
    cluster: _Cluster


@parsed(frozen=True)
class _NamedUser:
    name: str
    user: _User | None = None


@parsed(frozen=True)
class _NamedContext:
    name: str
    context: _Context


@parsed(frozen=True)
class _Kubeconfig:
    clusters: tuple[_NamedCluster, ...] | None
    contexts: tuple[_NamedContext, ...] | None
    users: tuple[_NamedUser, ...] | None = None
    current_context: str = Field(default="", alias="current-context")


_KUBECONFIG = TypeAdapter(_Kubeconfig)


class _Loader(getattr(yaml, "CSafeLoader", yaml.SafeLoader)):  # type: ignore[misc]  # libyaml is optional
    """Keeps numbers as text. None is used, and converting one such as 1:1:1:... takes quadratic time."""


for _tag in ("int", "float"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_tag}", _Loader.construct_scalar)


def _refuse_oversized(text: bytes, path: Path) -> None:
    """Measure the document before it is built: nested aliases expand exponentially."""
    sizes: dict[str | None, int] = {}
    opened: list[tuple[str | None, int]] = []
    total = aliased = 0
    for event in yaml.parse(text, _Loader):
        if isinstance(event, yaml.AliasEvent):
            size = sizes.get(event.anchor, 0)
            total, aliased = total + size, aliased + size
        elif isinstance(event, yaml.ScalarEvent):
            sizes[event.anchor] = 1 + len(event.value) // 200
            total += sizes[event.anchor]
        elif isinstance(event, yaml.CollectionStartEvent):
            opened.append((event.anchor, total))
            sizes[event.anchor] = MAX_ALIASED_VALUES + 1  # an alias inside its own anchor never ends
            total += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, before = opened.pop()
            sizes[anchor] = total - before
        if len(opened) > MAX_DEPTH:
            raise _wrong(path, f"is nested deeper than {MAX_DEPTH} levels")
        if aliased > MAX_ALIASED_VALUES:
            raise _wrong(path, f"has YAML aliases that expand to more than {MAX_ALIASED_VALUES} values; remove them")
        if total > MAX_VALUES:
            raise _wrong(path, f"has more than {MAX_VALUES} values; use `kubectl config view --minify --raw` to extract one context")


def _has_tab(text: bytes, mark: yaml.Mark | None) -> bool:
    return mark is not None and b"\t" in b"".join(text.splitlines()[mark.line : mark.line + 1])


def read_kubeconfig(path: Path, context: str | None = None) -> Access:
    """What the context (that which is current, if none is named) leads to. ProbeFailed(LOCAL) says what is wrong with the file."""
    try:
        with open_regular(path) as file:
            text = file.read(SIZE_LIMIT_BYTES + 1)
    except OSError as error:
        raise _wrong(path, f"cannot be read: {error.strerror}") from None
    if len(text) > SIZE_LIMIT_BYTES:
        raise _wrong(path, f"is too large (limit: {SIZE_LIMIT_BYTES >> 20} MiB)")
    return parse_kubeconfig(text, path, context)


def parse_kubeconfig(text: bytes, path: Path, context: str | None = None) -> Access:
    """The same of its text; `path`: from where files in it are named."""
    if not text.strip():
        raise _wrong(path, "is empty")
    try:
        _refuse_oversized(text, path)
        whole = _KUBECONFIG.validate_python(yaml.load(text, _Loader))  # noqa: S506 - a safe loader
    except ValidationError as error:
        place = ".".join(str(step) for step in error.errors(include_input=False)[0]["loc"])
        raise _wrong(path, f"is invalid{f' at {place}' if place else ''}") from None
    except yaml.MarkedYAMLError as error:
        line = "" if error.problem_mark is None else f" at line {error.problem_mark.line + 1}"
        tab = "; replace the tab with spaces" if _has_tab(text, error.problem_mark) else ""
        raise _wrong(path, f"is not valid YAML{line}{tab}") from None
    except (yaml.YAMLError, ValueError, RecursionError):
        raise _wrong(path, "is not valid YAML") from None
    name = context or whole.current_context
    if not name:
        raise _wrong(path, "has no current-context; select one with `context`")
    contexts = {each.name: each.context for each in whole.contexts or ()}
    if name not in contexts:
        raise _wrong(path, f"has no context {name}; it has {_some(contexts)}")
    clusters = {each.name: each.cluster for each in whole.clusters or ()}
    cluster = clusters.get(contexts[name].cluster)
    if cluster is None:
        raise _wrong(path, f"has no cluster {contexts[name].cluster}, which context {name} refers to")
    users = {each.name: each.user or _User() for each in whole.users or ()}
    user = users.get(contexts[name].user)
    if user is None:
        raise _wrong(path, f"has no user {contexts[name].user or 'entry'} for context {name}")
    return _access(path, cluster, user)


def _access(path: Path, cluster: _Cluster, user: _User) -> Access:
    if cluster.proxy_url:
        raise _wrong(path, "sets proxy-url, which is not supported; use an address that this host can reach directly")
    if user.auth_provider is not None:
        raise _wrong(path, "uses auth-provider, which Kubernetes no longer supports; use exec, a certificate or a token")
    url = URL(cluster.server if "://" in cluster.server else f"https://{cluster.server}")
    if url.scheme not in {"http", "https"} or not url.host:
        raise _wrong(path, "has an invalid server; expected a URL such as https://192.0.2.1:6443")
    trust = InlineTrust(
        ca=_beside(path, "" if cluster.ca_data else cluster.ca_file),
        verify=not cluster.is_insecure,
        cert=_beside(path, "" if user.certificate_data else user.certificate_file),
        key=_beside(path, "" if user.key_data else user.key_file),
        ca_data=_decoded(path, "certificate-authority-data", cluster.ca_data),
        cert_data=_decoded(path, "client-certificate-data", user.certificate_data),
        key_data=_decoded(path, "client-key-data", user.key_data),
    )
    address = str(url.with_host(cluster.tls_server_name) if cluster.tls_server_name else url).rstrip("/")
    return Access(
        url=address,
        trust=trust,
        at=url.host if cluster.tls_server_name else None,
        token=SecretStr(user.token.strip()) if user.token.strip() and not user.token_file else None,
        token_file=_beside(path, user.token_file),
        command=None if user.exec is None else _command(path, cluster, user.exec),
    )


def _command(path: Path, cluster: _Cluster, given: _Exec) -> CredentialCommand:
    program = str(path.parent / given.command) if "/" in given.command else given.command  # as kubectl does
    told = {"server": cluster.server, "insecure-skip-tls-verify": cluster.is_insecure, "tls-server-name": cluster.tls_server_name}
    if cluster.ca_data:
        told["certificate-authority-data"] = cluster.ca_data
    return CredentialCommand(
        command=(program, *(given.args or ())),
        api_version=given.api_version,
        environment={each.name: each.value for each in given.env or ()},
        cluster=told if given.wants_cluster else None,
    )


def in_cluster() -> Access:
    """The service account of this pod. ProbeFailed(LOCAL) when the agent runs in none."""
    folder = SERVICE_ACCOUNT
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT", "443")
    if not host or not (folder / "token").exists():
        raise ProbeFailed(Reason.LOCAL, "the agent is not running in a pod with a service account; set `kubeconfig` or `url`")
    return Access(f"https://{f'[{host}]' if ':' in host else host}:{port}", InlineTrust(ca=folder / "ca.crt"), token_file=folder / "token")


def _beside(path: Path, name: str) -> Path | None:
    return path.parent / name if name else None


def _decoded(path: Path, key: str, text: str) -> bytes:
    try:
        return base64.b64decode("".join(text.split()), validate=True)
    except (ValueError, binascii.Error):
        raise _wrong(path, f"has {key} that is not valid base64") from None


def _some(names: Mapping[str, object]) -> str:
    return ", ".join(list(names)[:5]) + (", ..." if len(names) > 5 else "") if names else "none"


def _wrong(path: Path, what: str) -> ProbeFailed:
    return ProbeFailed(Reason.LOCAL, f"kubeconfig {path} {what}")


_IN_MEMORY = re.compile(r"/proc/self/fd/[0-9]+")


@dataclass(frozen=True, slots=True)
class InlineTrust(Trust):
    """TLS settings that may be inline in a kubeconfig. OpenSSL reads keys only from files, so they are passed as in-memory files.

    An empty field means that the value is in a file or is not set.
    """

    ca_data: bytes = field(default=b"", repr=False)
    cert_data: bytes = field(default=b"", repr=False)
    key_data: bytes = field(default=b"", repr=False)

    def context(self) -> ssl.SSLContext:
        """As Trust's."""
        if self.cert is None and not self.cert_data and (self.key is not None or self.key_data):
            raise ProbeFailed(Reason.TLS, "the kubeconfig has a client-key but no client-certificate")
        with ExitStack() as held:

            def file_of(path: Path | None, data: bytes) -> Path | None:
                return held.enter_context(_in_memory(data)) if data else path

            ca, cert, key = file_of(self.ca, self.ca_data), file_of(self.cert, self.cert_data), file_of(self.key, self.key_data)
            try:
                return Trust(ca, self.verify, cert, key).context()
            except ProbeFailed as failed:
                words = _IN_MEMORY.sub("the kubeconfig", failed.failure.sentence)
                raise ProbeFailed(failed.failure.reason, words) from None


@contextmanager
def _in_memory(data: bytes) -> Iterator[Path]:
    """A file that no disk ever sees."""
    handle = os.memfd_create("quorate")
    try:
        with os.fdopen(os.dup(handle), "wb") as file:
            file.write(data)
        yield Path(f"/proc/self/fd/{handle}")
    finally:
        os.close(handle)
