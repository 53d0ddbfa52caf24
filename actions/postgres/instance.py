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
SLOT_PREFIX = "quorate_"
STREAM_PREFIX = "quorate/"
"""Of the name that a member's receiver bears at its upstream, and that commits wait for."""
MAX_NAME_BYTES = 63
ADMIN = Login("postgres")
REPLICATOR = Login("replicator")


@dataclass(frozen=True, slots=True)
class Upstream:
    """The server that a standby replicates from: a member's name and the address of its PostgreSQL."""

    node: str
    host: str
    port: int
    knows_streams: bool = True
    """Whether its agent knows a standby's stream by `stream_name`; one of an older version knows it by its node's name."""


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
    replication: Login = REPLICATOR
    rewind: Login | None = None
    """pg_rewind's login at the leader; None: admin's."""
    kept_slots: tuple[str, ...] = ()
    """Physical slots of servers outside the group, which every member keeps."""
    tls: Mapping[str, str] = field(default_factory=dict)
    """Words of a connection string (sslmode and others) for every other server."""
    stop_receiving_timeout_s: float = 5.0
    promote_timeout_s: float = 10.0
    sender_timeout_s: float | None = None
    """After how long without a reply an upstream ends its connection to this standby; None: its own wal_sender_timeout."""

    @property
    def passfile(self) -> Path:
        """Beside the data directory, mode 0600: the receiver's password. So it stands in no setting, no SQL text, no log and no backup."""
        return self.log_file.with_name(f"{self.data_dir.name}.quorate.pgpass")

    @property
    def local_conninfo(self) -> str:
        """Of the admin's session over the local socket, without a password."""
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
        """Of a connection over the network, without a password.

        Never under the node's own name: a base copy streams WAL, too. Postgres would take it for the standby that commits wait for.
        """
        more = {} if database is None else {"dbname": database}
        return self._over_network(upstream, login, {"application_name": f"{APPLICATION} of {self.node}", **more})

    def starting_conninfo(self, upstream: Upstream) -> str:
        """primary_conninfo for a standby whose history has not been compared with the upstream's. No commit waits for this name."""
        return make_conninfo(self.primary_conninfo(upstream), application_name=f"{APPLICATION} of {self.node}")

    def _over_network(self, upstream: Upstream, login: Login, more: Mapping[str, str]) -> str:
        return make_conninfo("", host=upstream.host, port=upstream.port, user=login.user, **LINK, **self.tls, **more)

    def primary_conninfo(self, upstream: Upstream) -> str:
        """The setting of a standby of `upstream`. The password is in the passfile, the stream's name in the server's environment.

        Streaming ignores the database; from Postgres 17 on, sync_replication_slots reads the upstream's logical slots through it.
        """
        more = {"dbname": self.database}
        if not upstream.knows_streams:
            more["application_name"] = self.node
        if self.sender_timeout_s is not None:
            more["options"] = f"-c wal_sender_timeout={round(self.sender_timeout_s * 1000)}"
        if self.replication.password is not None:
            more["passfile"] = str(self.passfile)
        return self._over_network(upstream, self.replication, more)


LINK = {"connect_timeout": 5, "keepalives_idle": 5, "keepalives_interval": 2, "keepalives_count": 3, "tcp_user_timeout": 10_000}
"""A dead peer is noticed within about 10 s even when nothing is sent. (wal_receiver_timeout, the user's, notices a silent one.)"""


def stream_name(node: str) -> str:
    """Under which name `node` receives, and its acknowledgement counts. It stands in no file: quorate starts each server with it.

    So a copy of a member's data, started by whomever, streams under another name, and no commit is released by it.
    """
    name = f"{STREAM_PREFIX}{node}"
    if len(name.encode()) <= MAX_NAME_BYTES:
        return name
    return f"{STREAM_PREFIX}{hashlib.blake2s(node.encode(), digest_size=16).hexdigest()}"


def slot_name(node: str) -> str:
    """The replication slot that `node` uses at its upstream: injective, of [a-z0-9_], at most 63 characters."""
    name = SLOT_PREFIX + node.replace("_", "__").replace("-", "_d")
    if len(name) <= MAX_NAME_BYTES:
        return name
    return f"{name[:46]}_{hashlib.blake2s(node.encode(), digest_size=8).hexdigest()}"


def sync_setting(names: tuple[str, ...]) -> str:
    """synchronous_standby_names that has ALL of `names` acknowledge; empty: nobody."""
    if not names:
        return ""
    quoted = ", ".join('"' + name.replace('"', '""') + '"' for name in names)
    return f"FIRST {len(names)} ({quoted})"


def parse_lsn(text: str) -> int:
    """Bytes since 0/0."""
    high, low = text.strip().split("/")
    return (int(high, 16) << 32) + int(low, 16)


def passfile_content(login: Login) -> bytes:
    """A libpq passfile that knows this login at every host. ActionError when the password cannot stand in one."""
    if "\n" in (login.password or "") or "\0" in (login.password or ""):
        raise ActionError(f"the password of {login.user} contains a line break, so libpq cannot read it from a password file")
    user, password = (part.replace("\\", "\\\\").replace(":", "\\:") for part in (login.user, login.password or ""))
    return f"*:*:*:{user}:{password}\n".encode()
