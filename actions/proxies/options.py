"""Option types shared by the client routing entries of `follows_leader`. Each type's own options are defined beside its class.

A file that contains a secret is read on every use.
"""

from __future__ import annotations

from typing import Annotated, Self
from urllib.parse import urlsplit

from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    SecretStr,
    model_validator,
)

from agent.toolkit.option_types import AbsolutePath, Duration
from agent.toolkit.security.tls_options import TlsOptions


def _validate_socket(value: str) -> str:
    host, _, port = value.rpartition(":")
    if not value.startswith("/") and not (host and port.isascii() and port.isdigit() and 1 <= int(port) <= 65535):
        raise ValueError("expected HOST:PORT or the path of a socket, such as 192.0.2.13:9999 or /run/haproxy/admin.sock")
    return value


def _validate_command(command: tuple[str, ...]) -> tuple[str, ...]:
    if command and not command[0].startswith("/"):
        raise ValueError("expected the absolute path of the program as the first argument")
    return command


def _validate_base_url(text: str) -> str:
    try:
        parts = urlsplit(text)
        is_url = parts.scheme in {"http", "https"} and bool(parts.hostname) and (parts.port or 80) > 0
    except ValueError:
        is_url = False
    if not is_url or parts.username or parts.query or parts.fragment:
        raise ValueError("expected a URL with only a scheme, host and port, without credentials")
    return text.rstrip("/")


Port = Annotated[int, Field(ge=1, le=65535)]
Socket = Annotated[str, AfterValidator(_validate_socket)]
"""Where a server listens: `host:port`, `[v6]:port`, or the path of a Unix socket."""
BaseUrl = Annotated[str, AfterValidator(_validate_base_url)]
Command = Annotated[
    tuple[Annotated[str, Field(min_length=1, max_length=4096)], ...], Field(min_length=1), AfterValidator(_validate_command)
]
"""A program and its arguments. No shell is used."""
Identifier = Annotated[str, Field(pattern=r"^[A-Za-z0-9_.:-]+$")]
"""A name in another system. It contains no character that could end a command or a path."""
KeyPrefix = Annotated[str, Field(pattern=r"^[A-Za-z0-9_.-]+(/[A-Za-z0-9_.-]+)*$")]
"""A prefix of Consul keys."""


class EndpointOptions(BaseModel):
    """The options common to all proxy types."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)

    timeout: Duration = 2.0
    """The timeout for each server. One that does not respond in time is retried at the next poll."""
    site: str | None = None
    """Only a leader in this site updates it. Default: every leader."""


class ConsulAccess(TlsOptions):
    """The options for connecting to Consul. The configuration loader fills in their defaults from `coordination.consul`."""

    url: BaseUrl | Annotated[tuple[BaseUrl, ...], Field(min_length=1)] = "http://127.0.0.1:8500"
    """The URL of a Consul agent or server, or a list. Default: that of `coordination.consul`, with its token and TLS settings."""
    token: SecretStr | None = None
    """The ACL token. Prefer token_file."""
    token_file: AbsolutePath | None = None
    """A file whose first line is the ACL token. It is read on every use. config/consul/signposts.hcl lists the required permissions."""

    @model_validator(mode="after")
    def _check_single_token(self) -> Self:
        if self.token is not None and self.token_file is not None:
            raise ValueError("token and token_file are mutually exclusive")
        return self


class ConsulConfig(EndpointOptions, ConsulAccess):
    """The options of a proxy type that is updated through Consul."""
