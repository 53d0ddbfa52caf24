"""The `client` section of a group."""

from __future__ import annotations

from typing import Annotated
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field

from agent.configuration.section import Section
from agent.toolkit.hosts import is_host
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.security.tls_options import TlsOptions
from checks.network import parse_host
lazy from actions.workload.postgres import servers_of


def _validate_dsn(dsn: str) -> str:
    servers_of(dsn)
    return dsn


def _validate_url(url: str) -> str:
    try:
        parts = urlsplit(url)
        is_valid = url.startswith(("http://", "https://")) and is_host(parts.hostname or "") and parts.port != 0 and url.isprintable()
    except ValueError:
        is_valid = False
    if not is_valid or "@" in parts.netloc:
        raise ValueError("expected a URL without credentials, such as http://app.example.test/health")
    return url


Url = Annotated[str, Field(max_length=2048), AfterValidator(_validate_url)]


class Client(Section):
    """The connection that applications use, through a VIP, a DNS name, a proxy or a list of hosts."""

    dsn: Annotated[str, Field(max_length=4096), AfterValidator(_validate_dsn)] | None = Field(default=None, repr=False)
    """Postgres: libpq connection string. For a drill, the role must be able to create or use the table quorate_drill."""
    query: Annotated[str, Field(min_length=1, max_length=16 << 10, pattern=r"^[^\x00]*$")] | None = None
    """Postgres: a query that must run without an error, in a read-only transaction and within 2 s. Its result is ignored."""
    host: Annotated[str, Field(max_length=253), AfterValidator(parse_host)] | None = None
    """Redis: host name or IP address."""
    port: Annotated[int, Field(ge=1, le=65535)] | None = None
    """Redis: TCP port. Default: 6379."""
    user: Annotated[str, Field(min_length=1, max_length=256)] | None = None
    """Redis: ACL user. A drill needs +sadd +srem +sscan +del and the key quorate:drill. Default: the default user."""
    password_file: AbsolutePath | None = None
    """Postgres and Redis: file that contains only the password."""
    url: Url | None = None
    """Service: URL for GET requests. A status below 400 counts as a success."""
    tls: TlsOptions | None = None
    """Redis and service: TLS settings. For Redis, this key enables TLS."""
