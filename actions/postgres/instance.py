"""The configuration of one PostgreSQL instance and its upstream as frozen values, and the names that quorate uses in PostgreSQL.

Nothing here touches a server or a file. Passwords appear in no repr.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from psycopg.conninfo import make_conninfo

from actions.base import ActionError
from actions.instance import Instance, Login

APPLICATION = "quorate"
"""The application_name of quorate's own sessions."""
REWIND_FUNCTIONS = (
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
)
"""The functions that pg_rewind calls on the primary."""
SLOT_PREFIX = "quorate_"
STREAM_PREFIX = "quorate/"
"""The prefix of the application_name with which a member streams from its upstream, and which commits wait for."""
STARTED_AS = "PG_QUORATE_STREAM"
"""A variable with the stream's name, which marks a server as started by the agent. A database container passes on only PG variables."""
MAX_NAME_BYTES = 63
ADMIN = Login("postgres")
MONITOR = Login("quorate")
REPLICATOR = Login("replicator")


@dataclass(frozen=True, slots=True)
class Upstream:
    """The server that a standby replicates from: a member's name and the address of its PostgreSQL."""

    node: str
    host: str
    port: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PostgresInstance(Instance):
    """The configuration of one PostgreSQL instance. `admin` must be a superuser and connects over the local socket."""

    group: str = "GROUP"
    """The group's name, for commands that a message suggests."""
    socket_dir: Path
    port: int
    config_file: Path | None = None
    bin_dir: Path | None = None
    database: str = "postgres"
    admin: Login = ADMIN
    monitor: Login = MONITOR
    replication: Login = REPLICATOR
    rewind: Login | None = None
    """The credentials with which pg_rewind connects to the leader, or None to use `admin`."""
    kept_slots: tuple[str, ...] = ()
    """Physical slots that the primary creates if they are missing."""
    other_members: tuple[str, ...] = ()
    keeps_logical_slots: bool = False
    """Whether logical replication slots are carried across a failover (`logical_slots: failover`)."""
    tls: Mapping[str, str] = field(default_factory=dict)
    """The connection parameters (sslmode and others) for connections to other servers."""
    is_strict: bool = False
    """Whether commits always wait for a standby (`sync_timeout: never`)."""
    stop_receiving_timeout_s: float = 5.0
    promote_timeout_s: float = 10.0
    sender_timeout_s: float | None = None
    """How long the upstream waits for this standby's reply before it disconnects, or None to use its own wal_sender_timeout."""

    @property
    def passfile(self) -> Path:
        """The WAL receiver's password file, beside the data directory with mode 0600.

        It keeps the password out of settings, SQL statements, logs and backups.
        """
        return self.log_file.with_name(f"{self.data_dir.name}.quorate.pgpass")

    @property
    def local_conninfo(self) -> str:
        """The connection string of the admin's session over the local socket, without a password."""
        return make_conninfo(
            "",
            host=str(self.socket_dir),
            port=self.port,
            user=self.admin.user,
            dbname=self.database,
            application_name=APPLICATION,
            gssencmode="disable",
        )

    def remote_conninfo(self, upstream: Upstream, login: Login, database: str | None) -> str:
        """Return the connection string for a connection over the network, without a password.

        It never uses the node's own name: a base backup streams WAL too, and Postgres would mistake it for the synchronous standby.
        """
        parameters = {} if database is None else {"dbname": database}
        return self._network_conninfo(upstream, login, {"application_name": f"{APPLICATION} of {self.node}", **parameters})

    def starting_conninfo(self, upstream: Upstream) -> str:
        """Return primary_conninfo for a standby whose history has not been compared with the upstream's. No commit waits for its name."""
        return make_conninfo(self.primary_conninfo(upstream), application_name=f"{APPLICATION} of {self.node}")

    def _network_conninfo(self, upstream: Upstream, login: Login, parameters: Mapping[str, str]) -> str:
        return make_conninfo("", host=upstream.host, port=upstream.port, user=login.user, **KEEPALIVE_PARAMETERS, **self.tls, **parameters)

    def primary_conninfo(self, upstream: Upstream) -> str:
        """Return primary_conninfo for a standby of `upstream`.

        The password is in the passfile, and the stream's name is on the server's command line. Streaming ignores the database, but from
        Postgres 17 on, sync_replication_slots reads the upstream's logical slots through it.
        """
        parameters = {"dbname": self.database}
        if self.sender_timeout_s is not None:
            parameters["options"] = f"-c wal_sender_timeout={round(self.sender_timeout_s * 1000)}"
        if self.replication.password is not None:
            parameters["passfile"] = str(self.passfile)
        return self._network_conninfo(upstream, self.replication, parameters)


KEEPALIVE_PARAMETERS = {
    "connect_timeout": 5,
    "keepalives_idle": 5,
    "keepalives_interval": 2,
    "keepalives_count": 3,
    "tcp_user_timeout": 10_000,
}
"""A dead peer is detected within about 10 s, even on an idle connection. The user's wal_receiver_timeout detects a hung one."""


def stream_name(node: str) -> str:
    """Return the application_name with which `node` streams, and under which it counts as a synchronous standby.

    The name is in no configuration file. quorate passes it to each server that it starts, as cluster_name, which of all the server's
    connections only the WAL receiver uses. So neither a subscription nor a copy of the data that is started in another way has it.
    """
    name = f"{STREAM_PREFIX}{node}"
    if len(name.encode()) <= MAX_NAME_BYTES:
        return name
    return f"{STREAM_PREFIX}{hashlib.blake2s(node.encode(), digest_size=16).hexdigest()}"


def slot_name(node: str) -> str:
    """Return the name of the slot that `node` uses on its upstream: unique to the node, of [a-z0-9_], and at most 63 characters."""
    name = SLOT_PREFIX + node.replace("_", "__").replace("-", "_d")
    if len(name) <= MAX_NAME_BYTES:
        return name
    return f"{name[:46]}_{hashlib.blake2s(node.encode(), digest_size=8).hexdigest()}"


def sync_setting(names: tuple[str, ...]) -> str:
    """Return the value of synchronous_standby_names that makes commits wait for all of `names`; empty if there are none."""
    if not names:
        return ""
    quoted = ", ".join('"' + name.replace('"', '""') + '"' for name in names)
    return f"FIRST {len(names)} ({quoted})"


def parse_lsn(text: str) -> int:
    """Convert an LSN such as 0/4102C18 to the number of bytes since 0/0."""
    high, low = text.strip().split("/")
    return (int(high, 16) << 32) + int(low, 16)


def passfile_content(login: Login) -> bytes:
    """Return a libpq password file with these credentials for every host. Raises ActionError if the password cannot be stored in one."""
    if "\n" in (login.password or "") or "\0" in (login.password or ""):
        raise ActionError(f"the password of {login.user} contains a line break, so libpq cannot read it from a password file")
    user, password = (part.replace("\\", "\\\\").replace(":", "\\:") for part in (login.user, login.password or ""))
    return f"*:*:*:{user}:{password}\n".encode()
