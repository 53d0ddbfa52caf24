"""The options of the proxy `pgbouncer`, which both the endpoint and its client read."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, Self

from pydantic import AfterValidator, Field, model_validator

from actions.proxies.options import EndpointOptions, Identifier, Port, Socket
from agent.toolkit.option_types import AbsolutePath, Duration
from agent.toolkit.security.tls_options import PostgresTls

MAX_PATIENCE_S = 5.0
PREPARED_PATTERN = r"^/[A-Za-z0-9_./-]*\{node\}[A-Za-z0-9_./-]*$"


def _validate_prepared(path: str) -> str:
    if not re.fullmatch(PREPARED_PATTERN, path):
        raise ValueError("expected an absolute path that contains {node}, such as /etc/pgbouncer/leader-{node}.ini")
    return path


def _validate_patience(patience_s: float) -> float:
    if patience_s > MAX_PATIENCE_S:
        raise ValueError(f"expected at most {MAX_PATIENCE_S:g}s, because all other clients wait meanwhile")
    return patience_s


class PgBouncerOptions(EndpointOptions):
    """Options for PgBouncer, controlled through its admin console. Set either `prepared` or `include`."""

    consoles: Annotated[tuple[Socket, ...], Field(min_length=1)]
    """Every PgBouncer that clients use: 192.0.2.13:6432, or the socket's path, /run/postgresql/.s.PGSQL.6432."""
    user: Identifier = "quorate"
    """One of PgBouncer's `admin_users`."""
    password_file: AbsolutePath | None = None
    """A file whose first line is the user's password. It is read on every use, so the password can be rotated."""
    tls: PostgresTls | None = None
    """TLS settings for the consoles. By default libpq uses TLS if it is offered, without verification."""
    databases: Annotated[tuple[Identifier, ...], Field(min_length=1)]
    """The PgBouncer databases that are routed to the leader."""
    prepared: Annotated[str, AfterValidator(_validate_prepared), Field(json_schema_extra={"pattern": PREPARED_PATTERN})] | None = None
    """The path, on PgBouncer's host, of its configuration file for each leader, such as /etc/pgbouncer/leader-{node}.ini."""
    include: AbsolutePath | None = None
    """For a PgBouncer on the leader's host: a file with the [databases] section, which its configuration includes with `%include`."""
    settings: Mapping[Identifier, Annotated[str, Field(pattern=r"^[^\r\n]*$")]] = {}
    """With `include`: additional settings for each database, such as `dbname=app pool_size=20`."""
    port: Port | None = None
    """The leader's port. Defaults to the port of the group's service."""
    patience: Annotated[Duration, AfterValidator(_validate_patience)] = 3.0
    """How long a running transaction may delay a switchover, or continue on the old leader after a failover. At most 5s."""

    @model_validator(mode="after")
    def _check_consistency(self) -> Self:
        if (self.prepared is None) == (self.include is None):
            raise ValueError("expected exactly one of prepared and include")
        if any(re.search(r"\bpassword\b", settings) for settings in self.settings.values()):
            raise ValueError("expected settings without a password; use PgBouncer's auth_file")
        if unknown := sorted(set(self.settings) - set(self.databases)):
            raise ValueError(f"settings has entries that are not in `databases`: {', '.join(unknown)}")
        return self
