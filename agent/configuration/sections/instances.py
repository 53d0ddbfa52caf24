"""Connection and control settings of a member's instance. Each engine has a model, read from the group's section of that name.

To add an engine, add its model here, an entry in INSTANCES, a section in `model.Group` and its parts in `agent/engines/parts.py`.
"""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from agent.configuration.address import docker_address
from agent.configuration.model import Host, HostPort, Text
from agent.configuration.section import Name, Secret, Section
from agent.toolkit.option_types import AbsolutePath, Duration, DurationOrZero, normalise
from agent.toolkit.security.tls_options import PostgresTls, TlsOptions

Port = Annotated[int, Field(ge=1, le=65535)]


class Instance(Section):
    """Settings common to all engines: the group's engine section merged with one member's overrides."""

    port: Port | None = None
    """TCP port for clients."""
    published_port: Port | None = None
    """Port that other hosts connect to, if it differs from `port` (for example a container's published port)."""

    @property
    def external_port(self) -> int | None:
        """The port that clients and other nodes connect to."""
        return self.published_port or self.port

    @property
    def exclusive_directory(self) -> Path | None:
        """The directory that no other instance may use, or None if the instance has none."""
        return None

    @property
    def fenced_port(self) -> int | None:
        """The port that the kernel fence blocks for clients while this node is not the leader, or None if there is none."""
        return self.port

    @property
    def has_data(self) -> bool:
        """Whether the engine replicates data, so that a member can be behind another."""
        return True

    @property
    def health_checks(self) -> tuple[str, ...]:
        """The checks that decide whether the instance is healthy enough to lead."""
        return ()

    @property
    def preempt_after_s(self) -> float | None:
        """The delay before a failback to a member with a higher priority, or None if there is no failback."""
        return None


class Login(Section):
    """Credentials of one database role."""

    user: Text
    """Role or user name."""
    password: Secret | None = None
    """Password. Prefer password_file."""
    password_file: AbsolutePath | None = None
    """File that contains only the password."""

    @model_validator(mode="after")
    def _check_one_password(self) -> Self:
        if self.password is not None and self.password_file is not None:
            raise ValueError("password and password_file are mutually exclusive")
        return self


class DurabilityExceptions(Section):
    """Settings that weaken durability on purpose. They do not make the group unhealthy."""

    roles: Annotated[tuple[Text, ...], Field(max_length=400)] = ()
    """Roles that may have their own synchronous_commit."""
    databases: Annotated[tuple[Text, ...], Field(max_length=400)] = ()
    """Databases that may have their own synchronous_commit."""
    settings: tuple[Literal["synchronous_commit", "fsync", "full_page_writes"], ...] = ()
    """Settings that may have an unsafe value for the whole server."""


class Postgres(Instance):
    """Settings of one Postgres instance: the group's `postgres` section merged with the member's overrides."""

    data_dir: AbsolutePath
    """Data directory (PGDATA)."""
    config_file: AbsolutePath | None = None
    """Path of postgresql.conf, if it is outside data_dir (as on Debian)."""
    bin_dir: AbsolutePath | None = None
    """Directory of pg_ctl, pg_rewind and pg_basebackup. Default: search PATH."""
    socket_dir: AbsolutePath
    """Directory of the Unix socket."""
    port: Port = 5432
    """TCP port for clients, standbys and monitoring."""
    os_user: Text | None = None
    """System user that runs the server. Default: the agent's user."""
    control: Literal["pg_ctl"] = "pg_ctl"
    """Method of starting and stopping Postgres."""
    database: Text = "postgres"
    """Database to connect to."""
    tls: PostgresTls | None = None
    """TLS between nodes. By default libpq uses TLS if the server offers it, without verification."""
    admin: Login = Login(user="postgres")
    """Superuser credentials, used over the Unix socket."""
    monitor: Login = Login(user="quorate")
    """Credentials with which all nodes monitor this instance over the network."""
    replication: Login = Login(user="replicator")
    """Credentials for streaming replication and base backups."""
    rewind: Login | None = None
    """Credentials with which pg_rewind connects to the primary. Default: the `admin` user, over the network."""
    keep_slots: tuple[Annotated[str, Field(pattern=r"^[a-z0-9_]{1,63}$")], ...] = ()
    """Physical replication slots that the primary creates if they are missing. Every physical slot survives a failover."""
    logical_slots: Literal["ignore", "failover"] = "ignore"
    """failover: logical slots with the option `failover` survive a failover. Needs Postgres 17 or later, and `durability: sync`."""
    parameters: Annotated[dict[str, str | int | bool], Field(max_length=400)] = Field(default={})
    """Postgres settings, which a reload applies. A member's entries are added to those of the group."""
    pg_hba: Annotated[tuple[Annotated[str, Field(max_length=1000)], ...], Field(max_length=1000)] = ()
    """Rules at the top of pg_hba.conf, after quorate's own logins. A member's list replaces that of the group."""
    admit_nodes: bool = False
    """Keep rules at the top of pg_hba.conf that admit quorate's roles from the group's nodes. `pg_hba` implies it."""
    durability_exceptions: DurabilityExceptions = DurabilityExceptions()
    """Roles, databases and settings that weaken durability on purpose."""
    start_timeout: Duration = 60.0
    """Maximum time for Postgres to start."""
    stop_timeout: Duration = 5.0
    """Maximum time for a clean shutdown, after which Postgres is stopped by force."""
    rejoin_timeout: Duration = 3600.0
    """A rewind or base backup that makes no progress for this long is aborted and restarted."""

    @property
    def exclusive_directory(self) -> Path:
        return self.data_dir


class RedisTls(TlsOptions):
    """TLS settings for quorate's connections to Redis. Replication uses Redis' own settings (tls-replication and others)."""


class DiscoveryTls(Section):
    """TLS settings of the Sentinel port."""

    cert: AbsolutePath
    """Server certificate and chain, in PEM format."""
    key: AbsolutePath
    """Private key, in PEM format."""
    client_ca: AbsolutePath | None = None
    """Require client certificates signed by this CA."""


def _validate_listen_address(text: str) -> str:
    return normalise(ip_address, text, "expected an IP address of the host, without a port", is_valid="%" not in text)


class Discovery(Login):
    """A port on which the agents tell clients where the primary is, as Sentinel does. A password is required only if one is set here."""

    master: Annotated[str, Field(pattern=r"^[A-Za-z0-9._:-]{1,128}$")]
    """The master's name that clients ask for."""
    port: Port = 26379
    """TCP port. Groups with different master names can share it."""
    listen: Annotated[str, AfterValidator(_validate_listen_address)] | None = None
    """IP address to listen on. Default: all, including a VIP."""
    announce: Literal["vip", "member"] = "vip"
    """The address that clients are told. vip: the group's first VIP, if it has one. member: that of the primary's node."""
    user: Text = "default"
    """User name with which clients log in to this port."""
    tls: DiscoveryTls | None = None
    """TLS settings. Default: plain TCP."""
    max_connections: Annotated[int, Field(ge=1, le=10_000)] = 1000
    """Further clients are refused."""


class Redis(Instance):
    """Settings of one Redis (7.0 or later) or Valkey instance: the group's `redis` section merged with the member's overrides."""

    data_dir: AbsolutePath
    """Redis' `dir`. No other program may use it as its working directory."""
    config_file: AbsolutePath
    """Path of redis.conf. quorate keeps a `replicaof` line in it, so that Redis always starts as a replica."""
    bin_dir: AbsolutePath | None = None
    """Directory of the server executable. Default: search PATH."""
    socket: AbsolutePath | None = None
    """Redis' `unixsocket`, used by the local agent. Default: connect to 127.0.0.1 on `port`."""
    port: Port = 6379
    """TCP port for clients, replicas and monitoring."""
    tls: RedisTls | None = None
    """TLS settings, if the port uses TLS."""
    os_user: Text | None = None
    """System user that runs the server. Default: the agent's user."""
    control: Literal["redis-server", "valkey-server"] | None = None
    """Server executable. Default: redis-server, or valkey-server if only that is installed."""
    admin: Login = Login(user="default")
    """ACL user with all permissions, used by the local agent."""
    monitor: Login = Login(user="default")
    """ACL user with which all nodes monitor this instance. Needs +info +config|get +setrange and the key quorate:probe."""
    replication: Login = Login(user="default")
    """ACL user for replication. Needs +psync +sync +replconf +ping. Without a password, the server's own masterauth applies."""
    min_replicas_to_write: Annotated[int, Field(ge=0, le=100)] | None = None
    """Redis rejects writes unless this many replicas responded within the lease ttl (at least 2 s). Default: as in redis.conf."""
    start_timeout: Duration = 60.0
    """A start fails if loading makes no progress for this long."""
    stop_timeout: Duration = 5.0
    """Maximum time for a clean shutdown. After it, Redis is stopped by force once a replica has all data."""
    rejoin_timeout: Duration = 3600.0
    """A full resynchronisation that makes no progress for this long is restarted."""
    discovery: Discovery | None = None
    """Answer the clients that find the primary through Sentinel. Default: no Sentinel port."""

    @property
    def exclusive_directory(self) -> Path:
        return self.data_dir


class Service(Instance):
    """Settings of a service with one active instance: the group's `service` section merged with the member's overrides."""

    runs: Literal["everywhere", "leader"]
    """Where the service runs. everywhere: on all members, and only client routing moves. leader: only on the leader."""
    unit: Annotated[str, Field(pattern=r"^[A-Za-z0-9:_.@-]+\.service$", max_length=255)] | None = None
    """systemd unit, without automatic restart if `runs` is leader. Alternatives: container, program, or start and stop."""
    container: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]+$", max_length=255)] | None = None
    """Existing Docker container. If `runs` is leader, it must have the restart policy `no` and must not use --rm."""
    docker_host: Annotated[Text, AfterValidator(docker_address)] = "unix:///var/run/docker.sock"
    """Address of this node's Docker Engine: unix:///path, tcp://HOST:PORT or context://NAME."""
    program: tuple[Text, ...] | None = None
    """Program that quorate runs in `directory`: absolute path and arguments. No shell is used."""
    start: tuple[Text, ...] | None = None
    """Command that starts the service and exits. All service processes must have `directory` as their working directory."""
    stop: tuple[Text, ...] | None = None
    """Command that stops the service and exits."""
    directory: AbsolutePath | None = None
    """Working directory of all service processes and of no others. Fencing finds and kills the processes by this directory."""
    os_user: Text | None = None
    """System user that runs the service. Default: the agent's user."""
    port: Port | None = None
    """TCP port for clients. If `runs` is leader, other nodes probe it to see whether the instance is active."""
    health: tuple[Name, ...] = ()
    """Names of checks. The leader releases the lease when one of them is unhealthy and another member is healthy."""
    failover_after: DurationOrZero = 0.0
    """How long the leader must be unhealthy without a break before it releases the lease. Other members are ineligible at once."""
    rest: Duration = 60.0
    """If `runs` is leader: how long a member is ineligible after it was unhealthy, since a stopped instance cannot be checked."""
    preempt: bool = False
    """Fail back automatically to a member with a higher priority."""
    preempt_after: Duration = 30.0
    """How long that member must be healthy before the failback."""
    start_timeout: Duration = 30.0
    """Maximum time for the service to start."""
    stop_timeout: Duration = 10.0
    """Maximum time for a clean shutdown, after which the service is stopped by force."""

    @model_validator(mode="after")
    def _check_control_method(self) -> Self:
        methods = [self.unit is not None, self.program is not None, self.container is not None, self.start is not None]
        if sum(methods) > 1:
            raise ValueError("expected only one of unit, program, container, and start with stop")
        if (self.start is None) != (self.stop is None):
            raise ValueError("start and stop must be set together")
        if self.runs == "leader" and not any(methods):
            raise ValueError("a service that runs only on the leader needs unit, program, container, or start and stop")
        if self.directory is None and (self.program is not None or self.start is not None):
            raise ValueError("directory is required with program or start, because the processes are found by their working directory")
        return self

    @property
    def exclusive_directory(self) -> Path | None:
        return self.directory

    @property
    def fenced_port(self) -> int | None:
        """The port to block, or None for a container.

        Docker forwards a container's connections past the packet filter, so blocking its port would only look like a fence.
        """
        return self.probe_port if self.container is None else None

    @property
    def probe_port(self) -> int | None:
        """The port that other nodes probe to see whether the instance is active, or None if they ask its agent instead."""
        return self.port if self.runs == "leader" else None

    @property
    def has_data(self) -> bool:
        return False

    @property
    def health_checks(self) -> tuple[str, ...]:
        return self.health

    @property
    def preempt_after_s(self) -> float | None:
        return self.preempt_after if self.preempt else None


class RedisLogin(Login):
    """The login on the Redis servers of a Sentinel group."""

    user: Text = "default"
    """ACL user. docs/redis.md lists its permissions."""
    tls: TlsOptions | None = None
    """TLS settings. Default: those for the Sentinels."""


class Sentinel(Instance):
    """Settings of a Redis that Sentinel fails over. quorate queries the Sentinels for the primary and updates client routing."""

    sentinels: Annotated[tuple[HostPort, ...], Field(max_length=15)]
    """HOST:PORT of every Sentinel that monitors this master."""
    master: Text = "mymaster"
    """The master's name in sentinel.conf."""
    port: Port = 6379
    """TCP port of a member's Redis, as the Sentinels report it."""
    address: Host | None = None
    """A member's address as the Sentinels report it, if it differs from the node's address."""
    user: Text | None = None
    """User name for the Sentinels. Default: the default user."""
    password: Secret | None = None
    """Password. Prefer password_file."""
    password_file: AbsolutePath | None = None
    """File that contains only the password."""
    tls: TlsOptions | None = None
    """TLS settings. Default: plain TCP."""
    redis: RedisLogin = RedisLogin()
    """Login on the Redis servers, with which a switchover pauses writes. Default: the default user, without a password."""
    every: Duration = 1.0
    """Polling interval for each Sentinel. Events that they publish are handled immediately."""
    hold: Duration = 5.0
    """How long client routing stays in place after the Sentinels become unreachable."""

    @model_validator(mode="after")
    def _check_consistency(self) -> Self:
        if self.password is not None and self.password_file is not None:
            raise ValueError("password and password_file are mutually exclusive")
        if not self.sentinels:
            raise ValueError("sentinels is empty; list the HOST:PORT of each Sentinel")
        if len(set(self.sentinels)) < len(self.sentinels):
            raise ValueError("sentinels contains a duplicate address")
        if self.every * 2 >= self.hold:
            raise ValueError("`every` must be less than half of `hold`, so that one lost reply does not remove client routing")
        return self


INSTANCES: Mapping[str, type[Instance]] = {"postgres": Postgres, "redis": Redis, "service": Service, "sentinel": Sentinel}
"""The settings model of each engine."""
