"""The section `coordination`: the connection to Consul or etcd, or the local file."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Annotated, ClassVar, Self

from pydantic import AfterValidator, Field

from agent.configuration.section import Secret, Section
from agent.toolkit.hosts import is_host
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.security.tls import Tls
from agent.toolkit.security.tls_options import TlsOptions


def server_url(url: str) -> str:
    """Return the URL without a trailing slash. Raises ValueError if it is not the base URL of a server."""
    matched = re.fullmatch(r"(https?)://(\[[0-9A-Fa-f:.]+\]|[^\s:\[\]/@?#]+)(?::([0-9]{1,5}))?/?", url, re.ASCII)
    if matched is None or not is_host(matched[2].strip("[]")) or not 1 <= int(matched[3] or 80) <= 65535:
        raise ValueError("expected http:// or https://, a host and a port, and nothing else")
    return url.removesuffix("/")


def key_prefix(prefix: str) -> str:
    """Return `prefix` if it is a valid key prefix. Raises ValueError otherwise."""
    if re.fullmatch(r"[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*", prefix, re.ASCII) is None:
        raise ValueError("expected letters, digits, dots, - and _, with single slashes between them only")
    return prefix


ServerUrl = Annotated[str, AfterValidator(server_url), Field(max_length=300)]
KeyPrefix = Annotated[str, AfterValidator(key_prefix), Field(max_length=200)]
SiteName = Annotated[str, Field(min_length=1, max_length=4096)]


class Connection(TlsOptions):
    """Connection to one cluster of coordinator servers."""

    kind: ClassVar[str]
    """Its key in the section `coordination`, which is also the name of its check type."""
    title: ClassVar[str]
    """Its name in messages."""
    secret_keys: ClassVar[tuple[str, str]]
    """The key of its secret, and that of the secret's file."""

    url: ServerUrl | tuple[ServerUrl, ...]

    @property
    def urls(self) -> tuple[str, ...]:
        return (self.url,) if isinstance(self.url, str) else self.url

    def overridden_by(self, site: Connection | None) -> Self:
        """Return this connection with the keys that a site sets for itself."""
        if site is None:
            return self
        overrides = {key: getattr(site, key) for key in site.model_fields_set}
        alternatives = (self.secret_keys, ("ca", "ca_file"))  # a site that sets one key of a pair inherits neither
        cleared = {key: None for keys in alternatives if overrides.keys() & keys for key in keys if key in type(self).model_fields}
        return self.model_copy(update={**cleared, **overrides, "sites": None})


class ConsulConnection(Connection):
    """Connection to one Consul cluster."""

    kind = "consul"
    title = "Consul"
    secret_keys = ("token", "token_file")

    url: ServerUrl | tuple[ServerUrl, ...] = "http://127.0.0.1:8500"
    """URL of a Consul agent or server. With a list, the next URL is tried when one does not respond."""
    token: Secret | None = None
    """ACL token. Prefer token_file."""
    token_file: AbsolutePath | None = None
    """File that contains the ACL token. Reloaded when it changes."""
    prefix: KeyPrefix = "quorate"
    """Prefix of all keys in the KV store, without a trailing slash."""
    ca_file: AbsolutePath | None = None
    """An earlier name of `ca`."""

    @property
    def client_tls(self) -> Tls:
        return replace(super().client_tls, ca=self.ca or self.ca_file)


class Consul(ConsulConnection):
    """Connection to Consul, which stores the leases and the shared state."""

    sites: Annotated[dict[SiteName, ConsulConnection], Field(min_length=2, max_length=2)] | None = None
    """For two sites that each have their own Consul cluster: the connection to each, by site. Missing keys are taken from this section."""

    def in_site(self, site: str | None) -> Self:
        """Return the connection that the nodes of this site use."""
        return self.overridden_by((self.sites or {}).get(site or ""))


class EtcdConnection(Connection):
    """Connection to one etcd cluster."""

    kind = "etcd"
    title = "etcd"
    secret_keys = ("password", "password_file")

    url: ServerUrl | tuple[ServerUrl, ...] = "http://127.0.0.1:2379"
    """Client URL of an etcd server. List all of them; the next URL is tried when one does not respond."""
    user: Annotated[str, Field(min_length=1, max_length=200)] | None = None
    """User name, if etcd's authentication is enabled."""
    password: Secret | None = None
    """The user's password. Prefer password_file."""
    password_file: AbsolutePath | None = None
    """File that contains the user's password. Reloaded when it changes."""
    prefix: KeyPrefix = "quorate"
    """Prefix of all keys, without a leading or trailing slash."""


class Etcd(EtcdConnection):
    """Connection to etcd, which stores the leases and the shared state."""

    sites: Annotated[dict[SiteName, EtcdConnection], Field(min_length=2, max_length=2)] | None = None
    """For two sites that each have their own etcd cluster: the connection to each, by site. Missing keys are taken from this section."""

    def in_site(self, site: str | None) -> Self:
        """Return the connection that the nodes of this site use."""
        return self.overridden_by((self.sites or {}).get(site or ""))


Cluster = Consul | Etcd
"""A coordinator for several hosts."""


class Local(Section):
    """A local file as the coordinator, for demos, tests or several instances on one host. Does not protect against host failure."""

    path: AbsolutePath
    """SQLite file shared by all agents on this host. Must not be on a network file system."""


class Coordination(Section):
    """The coordinator, which stores the leases and the shared state. Set exactly one of `consul`, `etcd` and `local`."""

    consul: Consul | None = None
    """Use Consul. More than one host requires this or etcd."""
    etcd: Etcd | None = None
    """Use etcd 3.4 or later."""
    local: Local | None = None
    """Use a local file. For a single host only."""

    @property
    def cluster(self) -> Cluster | None:
        """Consul or etcd, whichever is configured."""
        return self.consul or self.etcd

    @property
    def title(self) -> str:
        """The coordinator's name in messages."""
        return "the coordinator" if self.cluster is None else self.cluster.title
