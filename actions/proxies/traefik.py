"""Route clients to the leader through Traefik: one service of its dynamic configuration has the leader as its only server.

Two of Traefik's providers are supported: keys in Consul (`traefik_consul`), for every Traefik that reads them, or a file (`traefik_file`)
on the leader's own host, for clients that connect there. Routers, middlewares and everything else are left to the operator. Established TCP
connections survive any configuration change, so clients leave an old leader only when it is fenced.

Traefik rereads everything under its root in Consul whenever a key changes, and discards all of it if one key is unknown. The keys of one
change are therefore written in one transaction, and the epoch is stored outside that root.

One invalid file or key makes Traefik keep its old configuration, so a route is current only once Traefik's API shows it.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from enum import StrEnum
from pathlib import Path
from typing import Annotated, ClassVar, Self

from pydantic import AfterValidator, AliasChoices, AliasPath, BaseModel, Field, JsonValue, TypeAdapter, model_validator

from actions.base import Guard
from actions.consul_client import UNUSED_INDEX, ConsulRoutingClient
from actions.endpoint import EndpointState, Leader, LeaderEndpoint
from actions.proxies.common import MarkedFile, UpdateMark, check_epoch, port_of, read_all, retry_cas
from actions.proxies.options import BaseUrl, ConsulConfig, EndpointOptions, KeyPrefix, Port
from actions.proxies.traefik_api import Service, TraefikApi
from agent.toolkit.clients.consul_api import Operation, kv_operation
from agent.toolkit.hosts import with_port
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.security.tls_options import TlsOptions


class Protocol(StrEnum):
    """The protocol between Traefik and the leader."""

    HTTP = "http"
    HTTPS = "https"
    TCP = "tcp"


class RouteOptions(EndpointOptions):
    """The options common to both Traefik providers."""

    service: Annotated[str, Field(pattern=r"^[A-Za-z0-9_.-]+$")]
    """The Traefik service whose only server is the leader. Routers refer to it by this name."""
    protocol: Protocol = Protocol.TCP
    """The protocol between Traefik and the leader: tcp, http or https."""
    port: Port | None = None
    """The leader's port. Defaults to the port of the group's service."""
    api: BaseUrl | tuple[BaseUrl, ...] = ()
    """The URL of Traefik's API, or a list with one for every Traefik that clients use. Without it, the route cannot be verified."""
    api_tls: TlsOptions = Field(default_factory=TlsOptions)
    """TLS settings for the API."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines for the requests to the API, such as Authorization."""


def _section(protocol: Protocol) -> str:
    """Return the section of Traefik's configuration that contains the service."""
    return "tcp" if protocol is Protocol.TCP else "http"


def _address_field(protocol: Protocol) -> str:
    """Return the name of the field that holds a server's address."""
    return "address" if protocol is Protocol.TCP else "url"


# ------------------------------------------------------------------ what Traefik has loaded


class _Server(BaseModel):
    target: str = Field(default="", validation_alias=AliasChoices("address", "url"))


class _LoadedService(Service):
    targets: tuple[_Server, ...] = Field(default=(), validation_alias=AliasPath("loadBalancer", "servers"))


_LOADED_SERVICE = TypeAdapter(_LoadedService)


async def _verified(written: EndpointState, options: RouteOptions, provider: str, leader: Leader) -> EndpointState:
    """Return the state of the route in every Traefik. `written` is its state in the file or in Consul."""
    urls = (options.api,) if isinstance(options.api, str) else options.api
    if not written.is_current:  # an unusable API must not delay the update
        return written
    if not urls:
        return replace(written, warning="quorate cannot verify that Traefik has loaded the route. Set `api` to the URL of Traefik's API")
    loaded = await read_all(_read_loaded(url, options, provider, leader) for url in urls)
    return replace(loaded, epoch=written.epoch, is_pending=not loaded.is_current)


async def _read_loaded(url: str, options: RouteOptions, provider: str, leader: Leader) -> EndpointState:
    name = f"{options.service}@{provider}"
    api = TraefikApi(url, options.api_tls, options.headers_file, options.timeout)
    service = await api.read(_LOADED_SERVICE, f"{_section(options.protocol)}/services/{name}")
    targets = [] if service is None else [server.target for server in service.targets]
    sentence = f"Traefik at {url} routes {name} to {', '.join(targets) or 'nothing'}"
    if service is None or targets != [_server_address(options, leader)]:
        return EndpointState(is_current=False, sentence=f"{sentence}. If it does not load the update, see its log")
    problem = ""
    if service.is_disabled:
        problem = f"Traefik at {url} has disabled {name}{service.quoted_error}"
    elif service.is_down:
        problem = f"the health check of Traefik at {url} reports {leader.node} as DOWN"
    return EndpointState(is_current=True, sentence=sentence, problem=problem)


# ------------------------------------------------------------------ keys in Consul


class TraefikConsulOptions(RouteOptions, ConsulConfig):
    """Options for Traefik's Consul provider."""

    root: KeyPrefix = "traefik"
    """The value of Traefik's `providers.consul.rootKey`."""
    epoch_root: KeyPrefix = "quorate-signposts"
    """The key prefix under which the epoch is stored. It must be outside the keys that Traefik reads."""

    @model_validator(mode="after")
    def _check_epoch_root(self) -> Self:
        if self.epoch_root.startswith(self.root):  # Traefik reads every key with this prefix, even without a slash
            raise ValueError("expected an epoch_root that does not begin with root: Traefik would read it")
        return self


class TraefikConsulEndpoint(LeaderEndpoint[TraefikConsulOptions]):
    """Updates the Consul keys of one Traefik service, in one transaction with the epoch."""

    kind: ClassVar[str] = "traefik_consul"
    options_model: ClassVar[type[BaseModel]] = TraefikConsulOptions
    description: ClassVar[str] = "a Traefik service, through keys in Consul"
    example: ClassVar[str] = """\
- traefik_consul:               # a Traefik service, through Traefik's Consul provider
    service: pg-main
    protocol: tcp               # or http, https
    port: 5432
    api: ["http://192.0.2.21:8080"]   # the API of every Traefik that clients use; without it the route is not verified
    api_tls: {ca: /etc/quorate/traefik-ca.pem}   # TLS keys for the API, as for the http check
    headers_file: /etc/quorate/traefik.headers   # for the API, such as Authorization
    root: traefik               # Traefik's providers.consul.rootKey
    epoch_root: quorate-signposts   # where the epoch is stored; must be outside the keys that Traefik reads
    url: http://127.0.0.1:8500  # or a list; default: the URLs, token and TLS keys of coordination.consul
    token: secret               # prefer token_file
    token_file: /etc/quorate/consul-signposts.token
    ca: /etc/quorate/consul-ca.pem   # and the other TLS keys, as for the http check
    timeout: 2s
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: TraefikConsulOptions) -> None:
        super().__init__(options)
        self._client = ConsulRoutingClient(options, options.timeout)
        section = _section(options.protocol)
        service = options.service
        self._prefix = f"{options.root}/{section}/services/{service}/"
        self._epoch_key = f"{options.epoch_root}/{options.root}/{section}/{service}"

    @property
    def name(self) -> str:
        return f"traefik_consul {self._options.service}"

    async def read_state(self, leader: Leader) -> EndpointState:
        _, mark, keys = await self._read()
        target = ", ".join(sorted(value for name, value in keys.items() if self._is_address_key(name))) or "nothing"
        is_current = mark == UpdateMark.of(leader) and not any(self._needed_operations(keys, leader))
        written = EndpointState(
            is_current, None if mark is None else mark.epoch, f"Traefik service {self._options.service} points to {target}"
        )
        return await _verified(written, self._options, "consul", leader)

    async def update(self, leader: Leader, guard: Guard) -> None:
        await retry_cas(lambda: self._update_once(leader, guard), f"Consul key {self._epoch_key}")

    async def verify_access(self, candidate: Leader) -> None:
        address = _server_address(self._options, candidate).encode()
        await self._client.verify_write([kv_operation("cas", key, address, UNUSED_INDEX) for key in (self._epoch_key, self._server_key())])

    async def _update_once(self, leader: Leader, guard: Guard) -> None:
        index, mark, keys = await self._read()
        check_epoch(leader, mark, f"Consul key {self._epoch_key}")
        operations = tuple(self._needed_operations(keys, leader))
        if operations or mark != UpdateMark.of(leader):
            guard.permit()
            await self._client.write((kv_operation("cas", self._epoch_key, UpdateMark.of(leader).text.encode(), index), *operations))

    async def _read(self) -> tuple[int, UpdateMark | None, Mapping[str, str]]:
        """Read Traefik's keys from Consul in one transaction.

        Return the index of the key that stores the epoch, the update mark in that key, and the values of the service's keys by name.
        """
        epoch, entries = await self._client.read_keys(self._epoch_key, self._prefix)
        return epoch.index, UpdateMark.parse(epoch.value), {entry.name: entry.value for entry in entries}

    def _server_key(self) -> str:
        return f"{self._prefix}loadbalancer/servers/0/{_address_field(self._options.protocol)}"

    def _needed_operations(self, keys: Mapping[str, str], leader: Leader) -> Iterator[Operation]:
        """Yield the operations that make the leader the only server. Other settings of server 0 (`tls`) belong to the operator and stay."""
        address = _server_address(self._options, leader)
        for name in keys:
            if name != self._server_key() and self._is_extra_server_key(name):
                yield kv_operation("delete", name)
        if keys.get(self._server_key()) != address:
            yield kv_operation("set", self._server_key(), address.encode())

    def _key_parts(self, name: str) -> list[str]:
        """Return the key's path below the service, in lower case because Traefik ignores case."""
        return name.removeprefix(self._prefix).lower().split("/")

    def _is_address_key(self, name: str) -> bool:
        parts = self._key_parts(name)
        return parts[:2] == ["loadbalancer", "servers"] and parts[-1] == _address_field(self._options.protocol)

    def _is_extra_server_key(self, name: str) -> bool:
        parts = self._key_parts(name)
        return parts[:2] == ["loadbalancer", "servers"] and (parts[2:3] != ["0"] or self._is_address_key(name))


# ------------------------------------------------------------------ a file


def _validate_yaml_path(path: Path) -> Path:
    if path.suffix not in {".yaml", ".yml"}:
        raise ValueError("expected a path that ends in .yaml or .yml, so that Traefik reads the file as YAML")
    return path


YamlPath = Annotated[AbsolutePath, AfterValidator(_validate_yaml_path)]


class TraefikFileOptions(RouteOptions):
    """Options for Traefik's file provider, with a file on the leader's host (reached through a VIP) or in a shared directory."""

    path: YamlPath
    """A dedicated .yaml file in the directory that Traefik's file provider watches. It must contain nothing else."""
    load_balancer: Mapping[str, JsonValue] = {}
    """Additional load balancer settings for this service, such as healthCheck, as in Traefik's documentation."""


class TraefikFileEndpoint(LeaderEndpoint[TraefikFileOptions]):
    """Updates one file of Traefik's file provider, replacing it atomically."""

    kind: ClassVar[str] = "traefik_file"
    options_model: ClassVar[type[BaseModel]] = TraefikFileOptions
    description: ClassVar[str] = "a Traefik service, through a watched file"
    example: ClassVar[str] = """\
- traefik_file:                 # the same through a file on the leader's host, or in a directory that all hosts share
    service: pg-main
    protocol: tcp
    port: 5432
    path: /etc/traefik/dynamic/pg-main.yaml   # a dedicated file; it must contain nothing else
    api: http://127.0.0.1:8080  # or a list; without it the route is not verified
    api_tls: {ca: /etc/quorate/traefik-ca.pem}
    headers_file: /etc/quorate/traefik.headers
    load_balancer: {}           # additional load balancer settings for this service
    timeout: 2s
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: TraefikFileOptions) -> None:
        super().__init__(options)
        self._file = MarkedFile(options.path, "#", options.timeout)

    @property
    def name(self) -> str:
        return f"traefik_file {self._options.service}"

    async def read_state(self, leader: Leader) -> EndpointState:
        text, mark = await self._file.read()
        is_current = text == self._file.text(leader, self._body(leader))
        target = "nothing" if mark is None else f"{mark.node}{'' if is_current else ', or was changed since'}"
        written = EndpointState(
            is_current, None if mark is None else mark.epoch, f"Traefik service {self._options.service} points to {target}"
        )
        return await _verified(written, self._options, "file", leader)

    async def update(self, leader: Leader, guard: Guard) -> None:
        await self._file.update(leader, self._body(leader), guard)

    async def verify_access(self, candidate: Leader) -> None:
        port_of(candidate, self._options.port)
        await self._file.verify_access(candidate)

    def _body(self, leader: Leader) -> str:
        """Return the configuration as JSON, which is valid YAML."""
        options = self._options
        servers = [{_address_field(options.protocol): _server_address(options, leader)}]
        service = {"loadBalancer": {**options.load_balancer, "servers": servers}}
        return f"{json.dumps({_section(options.protocol): {'services': {options.service: service}}}, indent=2)}\n"


def _server_address(options: RouteOptions, leader: Leader) -> str:
    target = with_port(leader.address, port_of(leader, options.port))
    return target if options.protocol is Protocol.TCP else f"{options.protocol}://{target}"
