"""The `objectives` and `drills` sections of a group."""

from __future__ import annotations

from typing import Annotated
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field

from agent.configuration.section import Name, Section
from agent.configuration.sections.objective import Percentage
from agent.configuration.sections.schedules import Scheduled
from agent.decision.group import Durability
from agent.toolkit.hosts import is_host
from agent.toolkit.option_types import AbsolutePath, Duration, DurationOrZero
from agent.toolkit.security.tls_options import TlsOptions
from checks.network import parse_host

ASYNC_RPO_S = 5.0


def _validate_dsn(dsn: str) -> str:
    from actions.workload.postgres import servers_of  # noqa: PLC0415 - import psycopg only if the file has this key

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


class FailoverObjectives(Section):
    """Objectives for a failover or switchover."""

    rto: Duration = 30.0
    """Recovery time objective: the longest acceptable time without writes."""
    rpo: DurationOrZero | None = None
    """Recovery point objective: the longest acceptable period of lost writes. Default: 0s if `durability` is sync, otherwise 5s."""

    def rpo_s(self, durability: Durability) -> float:
        if self.rpo is not None:
            return self.rpo
        return 0.0 if durability is Durability.SYNC else ASYNC_RPO_S


class RestoreObjectives(Section):
    """Objectives for a restore from a backup."""

    rto: Duration = 900.0
    """Recovery time objective: the longest acceptable duration of a restore."""
    rpo: Duration = 300.0
    """Recovery point objective: the longest acceptable time until a write is in the repository."""


class Objectives(Section):
    """The objectives with which `quorate uptime`, drills and the backup check compare their measurements."""

    availability: Percentage | None = None
    """Share of the time in which the group must accept writes, such as 99.9%. Default: none."""
    failover: FailoverObjectives = FailoverObjectives()
    """Objectives for a failover or switchover."""
    restore: RestoreObjectives = RestoreObjectives()
    """Objectives for a restore from a backup."""


class DrillClient(Section):
    """The address that applications use (a VIP, a DNS name or a proxy). The switchover and kill drills measure through it."""

    dsn: Annotated[str, Field(max_length=4096), AfterValidator(_validate_dsn)] | None = Field(default=None, repr=False)
    """Postgres: libpq connection string. The role must be able to create the table quorate_drill, or to use an existing one."""
    host: Annotated[str, Field(max_length=253), AfterValidator(parse_host)] | None = None
    """Redis: host name or IP address."""
    port: Annotated[int, Field(ge=1, le=65535)] | None = None
    """Redis: TCP port. Default: 6379."""
    user: Annotated[str, Field(min_length=1, max_length=256)] | None = None
    """Redis: ACL user. Needs +sadd +srem +sscan +del and the key quorate:drill. Default: the default user."""
    password_file: AbsolutePath | None = None
    """Postgres and Redis: file that contains only the password."""
    url: Url | None = None
    """Service: URL for GET requests. A status below 400 counts as a success."""
    tls: TlsOptions | None = None
    """Redis and service: TLS settings. For Redis, this key enables TLS."""


class SwitchoverDrill(Scheduled):
    """Switch over to another member, and measure the outage as a client."""


class KillDrill(Scheduled):
    """Kill the leader's service, and measure the outage and the lost writes as a client."""

    allow_data_loss: bool = False
    """Allow the drill although replication is asynchronous, so that real writes can be lost."""


class RestoreDrill(Scheduled):
    """Restore the newest backup into a temporary directory, and verify it."""

    dir: AbsolutePath | None = None
    """Directory for the restored copy. Default: the parent of the data directory; for Redis, the data directory."""
    database: Annotated[str, Field(min_length=1, max_length=63)] = "postgres"
    """Postgres: the database in which `sql` runs."""
    sql: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """Postgres: a query that must return true on the restored copy."""


class Drills(Section):
    """Drills, which run by command or on a schedule."""

    client: DrillClient | None = None
    """The address that applications use. Default for Postgres and Redis: the members, so that client routing is not tested."""
    only_while: Name | None = None
    """A gate that must be open for a drill to start."""
    switchover: SwitchoverDrill = SwitchoverDrill()
    """The switchover drill."""
    kill: KillDrill = KillDrill()
    """The kill drill."""
    restore: RestoreDrill = RestoreDrill()
    """The restore drill. Requires `backups`."""
