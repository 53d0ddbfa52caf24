"""How to reach and control one member's instance: a model for each engine, whose keys stand in the group's section of that name.

Adding an engine: its model here, its line in INSTANCES, its section in `model.Group`, its parts in `agent/engines/parts.py`.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, ClassVar, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from agent.configuration.address import docker_address
from agent.configuration.model import Host, HostPort, Text
from agent.configuration.section import Name, Secret, Section
from agent.toolkit.option_types import AbsolutePath, Duration

Port = Annotated[int, Field(ge=1, le=65535)]


class Instance(Section):
    """What every engine's instance has: the group's section with one member's own keys over it."""

    port: Port | None = None
    """TCP port of its clients."""
    published_port: Port | None = None
    """The port by which other hosts reach it, where that is another one: a container's published port."""
    why_not_sync: ClassVar[str] = ""
    """Why the engine cannot promise `durability: sync`, in one sentence; empty: it can."""

    @property
    def outer_port(self) -> int | None:
        """The port by which clients and the other nodes reach it."""
        return self.published_port or self.port

    @property
    def folder(self) -> Path | None:
        """The directory that no other instance may have; None: it has none."""
        return None

    @property
    def shut_port(self) -> int | None:
        """The port that is shut to clients where it does not lead; None: none."""
        return self.port

    @property
    def has_data(self) -> bool:
        """Whether a member can lack what another one has."""
        return True

    @property
    def judged_by(self) -> tuple[str, ...]:
        """Checks of the catalogue that say whether another member had better lead."""
        return ()

    @property
    def preempt_after_s(self) -> float | None:
        """After how long the lead goes back to a member of higher priority; None: it does not."""
        return None


class Login(Section):
    """How to log in as one role."""

    user: Text
    """The role's name."""
    password: Secret | None = None
    """Its password. Better: password_file."""
    password_file: AbsolutePath | None = None
    """File that holds the password and nothing else."""

    @model_validator(mode="after")
    def _one_password(self) -> Self:
        if self.password is not None and self.password_file is not None:
            raise ValueError("password and password_file exclude each other")
        return self


class PostgresTls(Section):
    """How the nodes reach one another's Postgres, in the way of libpq: receivers, copies, rewinds and observers."""

    mode: Literal["disable", "allow", "prefer", "require", "verify-ca", "verify-full"] = "verify-full"
    """libpq's sslmode. verify-full wants `address` of each node in its server's certificate."""
    ca: AbsolutePath | None = None
    """Authorities that may vouch for a server, PEM (sslrootcert)."""
    cert: AbsolutePath | None = None
    """Certificate to show, where the servers ask for one (sslcert)."""
    key: AbsolutePath | None = None
    """Its private key (sslkey)."""

    @property
    def parameters(self) -> dict[str, str]:
        """As words of a connection string."""
        files = {"sslrootcert": self.ca, "sslcert": self.cert, "sslkey": self.key}
        return {"sslmode": self.mode, **{name: str(file) for name, file in files.items() if file is not None}}


class Postgres(Instance):
    """How to reach and control one Postgres instance: the group's `postgres` section with one member's own keys over it."""

    data_dir: AbsolutePath
    """The cluster's directory."""
    config_file: AbsolutePath | None = None
    """postgresql.conf where it is not in data_dir (Debian)."""
    bin_dir: AbsolutePath | None = None
    """Folder of pg_ctl, pg_rewind, pg_basebackup; those on PATH if not given."""
    socket_dir: AbsolutePath
    """Folder of the local socket."""
    port: Port = 5432
    """TCP port, for standbys, observers and clients."""
    os_user: Text | None = None
    """The system user that runs it; the agent's own if not given."""
    control: Literal["pg_ctl"] = "pg_ctl"
    """What starts and stops it."""
    database: Text = "postgres"
    """Database to connect to."""
    tls: PostgresTls | None = None
    """TLS between the nodes; if not given, libpq uses it where a server offers it, and verifies nothing."""
    admin: Login = Login(user="postgres")
    """Superuser, over the local socket."""
    monitor: Login = Login(user="quorate")
    """Observers of all nodes, over the network."""
    replication: Login = Login(user="replicator")
    """Standbys' receivers and base copies."""
    rewind: Login | None = None
    """pg_rewind's login at the leader; `admin`'s user over the network if not given."""
    keep_slots: tuple[Annotated[str, Field(pattern=r"^[a-z0-9_]{1,63}$")], ...] = ()
    """Physical replication slots of servers outside the group: every member has them, so that a failover keeps them."""
    start_timeout: Duration = 60.0
    """A start that takes longer has failed."""
    stop_timeout: Duration = 5.0
    """A clean stop that takes longer is ended by force."""
    rejoin_timeout: Duration = 3600.0
    """A rewind or base copy that does not go on for so long is ended and begun anew."""

    @property
    def folder(self) -> Path:
        return self.data_dir


class RedisTls(Section):
    """How quorate reaches a Redis over TLS. Between the servers it is Redis' own settings that count (tls-replication and others)."""

    ca: AbsolutePath
    """Authorities that may vouch for a server, PEM."""
    cert: AbsolutePath | None = None
    """Certificate to show, where the servers ask for one."""
    key: AbsolutePath | None = None
    """Its private key, if it is not in the same file."""


class Redis(Instance):
    """How to reach and control one Redis (7.0 or later) or Valkey: the group's `redis` section with one member's own keys over it."""

    data_dir: AbsolutePath
    """Redis' own `dir`, which no other program works in."""
    config_file: AbsolutePath
    """Its redis.conf. quorate keeps a line `replicaof` in it, so that whoever starts it gets a replica."""
    bin_dir: AbsolutePath | None = None
    """Folder of the server's program; that on PATH if not given."""
    socket: AbsolutePath | None = None
    """Its `unixsocket`, for the agent of this host; 127.0.0.1 and the port if not given."""
    port: Port = 6379
    """TCP port, for replicas, observers and clients."""
    tls: RedisTls | None = None
    """For a port that speaks TLS."""
    os_user: Text | None = None
    """The system user that runs it; the agent's own if not given."""
    control: Literal["redis-server", "valkey-server"] | None = None
    """The server's program; if not given, redis-server, or valkey-server where only that is there."""
    admin: Login = Login(user="default")
    """An ACL user that may do everything, on its own host."""
    monitor: Login = Login(user="default")
    """Observers of all nodes: +info +config|get +setrange, and the key quorate:probe."""
    replication: Login = Login(user="default")
    """Replicas at their master: +psync +sync +replconf +ping. Without a password the server's own masterauth stands."""
    min_replicas_to_write: Annotated[int, Field(ge=0, le=100)] | None = None
    """So many replicas must have answered within the lease's ttl (2 s at least), or Redis itself refuses writes. Else redis.conf counts."""
    start_timeout: Duration = 60.0
    """A start has failed if loading makes no progress for this long."""
    stop_timeout: Duration = 5.0
    """A clean stop that takes longer is ended by force, once a replica has everything."""
    rejoin_timeout: Duration = 3600.0
    """A whole copy that takes longer is begun anew."""
    why_not_sync: ClassVar[str] = (
        "Redis acknowledges a write before any replica has it, so nothing here can promise that none is lost; "
        "expected async (clients that send WAIT lose fewer)"
    )

    @property
    def folder(self) -> Path:
        return self.data_dir


class Service(Instance):
    """Anything of which one instance is active: the group's `service` section with one member's own keys over it."""

    runs: Literal["everywhere", "leader"]
    """everywhere: it always runs on each member, and to lead is to have what follows the leader. leader: it runs on the leader alone."""
    unit: Annotated[str, Field(pattern=r"^[A-Za-z0-9:_.@-]+\.service$", max_length=255)] | None = None
    """Its systemd unit; where it runs on the leader alone, without a restart of its own. Or one of the next three."""
    container: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]+$", max_length=255)] | None = None
    """Its Docker container, which is there already; where it runs on the leader alone, with the restart policy `no` and without --rm."""
    docker_host: Annotated[Text, AfterValidator(docker_address)] = "unix:///var/run/docker.sock"
    """Where this node's Docker Engine answers: unix:///path or tcp://HOST:PORT."""
    program: tuple[Text, ...] | None = None
    """A program that quorate runs itself in `directory`: its absolute path and its arguments. No shell."""
    start: tuple[Text, ...] | None = None
    """Command that starts it and ends. All of its processes must work in `directory`."""
    stop: tuple[Text, ...] | None = None
    """Command that stops it and ends."""
    directory: AbsolutePath | None = None
    """Working directory of all of its processes and of nothing else: so they are found, and killed by a fence."""
    os_user: Text | None = None
    """The system user that it runs as; the agent's own if not given."""
    port: Port | None = None
    """TCP port of its clients. Where it runs on the leader alone, the other nodes see by it whether it is active."""
    health: tuple[Name, ...] = ()
    """Checks of the catalogue: a leader gives up at once when one of them is unhealthy and another member is well."""
    rest: Duration = 60.0
    """For runs: leader, whose health nobody can ask elsewhere: so long it is not chosen again after it was unwell."""
    preempt: bool = False
    """Whether the lead goes back to a member of higher priority."""
    preempt_after: Duration = 30.0
    """Once that one has been well for so long."""
    start_timeout: Duration = 30.0
    """A start that takes longer has failed."""
    stop_timeout: Duration = 10.0
    """A clean stop that takes longer is ended by force."""

    @model_validator(mode="after")
    def _one_way_to_run_it(self) -> Self:
        ways = [self.unit is not None, self.program is not None, self.container is not None, self.start is not None]
        if sum(ways) > 1:
            raise ValueError("expected only one of unit, program, container, and start with stop")
        if (self.start is None) != (self.stop is None):
            raise ValueError("expected start and stop together")
        if self.runs == "leader" and not any(ways):
            raise ValueError("expected unit, program, container, or start and stop: what runs on the leader alone has to be started there")
        if self.directory is None and (self.program is not None or self.start is not None):
            raise ValueError("expected directory: the working directory by which its processes are found")
        return self

    @property
    def folder(self) -> Path | None:
        return self.directory

    @property
    def shut_port(self) -> int | None:
        """Docker passes a container's clients on behind the packet filter's back: shutting its port would only look like a fence."""
        return self.asked_port if self.container is None else None

    @property
    def asked_port(self) -> int | None:
        """The port by which the other nodes see whether it is active; None: they ask its agent."""
        return self.port if self.runs == "leader" else None

    @property
    def has_data(self) -> bool:
        return False

    @property
    def judged_by(self) -> tuple[str, ...]:
        return self.health

    @property
    def preempt_after_s(self) -> float | None:
        return self.preempt_after if self.preempt else None


class SentinelTls(Section):
    """TLS towards the sentinels."""

    ca: AbsolutePath | None = None
    """Authorities that may vouch for them, PEM; the system's if not given."""
    verify: bool = True
    """Whether their certificates must be trusted."""
    cert: AbsolutePath | None = None
    """Certificate to show where they ask for one, PEM. Needs `key`."""
    key: AbsolutePath | None = None
    """Its key, PEM, without a passphrase."""

    @model_validator(mode="after")
    def _whole(self) -> Self:
        if (self.cert is None) != (self.key is None):
            raise ValueError("cert and key need each other")
        return self


class Sentinel(Instance):
    """A Redis that Sentinel fails over: quorate asks the sentinels who is master, and has everything else follow."""

    sentinels: Annotated[tuple[HostPort, ...], Field(max_length=15)]
    """HOST:PORT of every sentinel that watches this master."""
    master: Text = "mymaster"
    """The master's name in sentinel.conf."""
    port: Port = 6379
    """TCP port of a member's Redis, as the sentinels name it."""
    address: Host | None = None
    """A member's address as the sentinels name it, where that is not the one of its node."""
    user: Text | None = None
    """As whom the sentinels are asked; the default user if not given."""
    password: Secret | None = None
    """Its password. Better: password_file."""
    password_file: AbsolutePath | None = None
    """File that holds the password and nothing else."""
    tls: SentinelTls | None = None
    """Plain TCP if not given."""
    every: Duration = 1.0
    """How often each sentinel is asked. What they publish is heard at once."""
    hold: Duration = 5.0
    """How long what points to the master stands when the sentinels are not heard any more."""

    @model_validator(mode="after")
    def _fits_together(self) -> Self:
        if self.password is not None and self.password_file is not None:
            raise ValueError("password and password_file exclude each other")
        if not self.sentinels:
            raise ValueError("sentinels names none: expected HOST:PORT of each")
        if len(set(self.sentinels)) < len(self.sentinels):
            raise ValueError("a sentinel is given twice")
        if self.every * 2 >= self.hold:
            raise ValueError("expected every to be less than half of hold: one lost answer must not take the address away")
        return self


INSTANCES: Mapping[str, type[Instance]] = {"postgres": Postgres, "redis": Redis, "service": Service, "sentinel": Sentinel}
"""By engine."""
