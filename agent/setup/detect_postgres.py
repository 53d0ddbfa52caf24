"""Detects a running Postgres on this host, and its standbys. Read-only."""

from __future__ import annotations

import contextlib
import os
import pwd
import re
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import psycopg

from agent.configuration.section import NAME_PATTERN
from agent.setup.import_result import ImportResult, Keys, name_for_host
from agent.setup.postgres_safety import put_synchronous
from agent.toolkit.clients.postgres_sessions import WRITING, setup_sql
from agent.toolkit.errors import QuorateError
from agent.watchdog.process_access import inspect

PROC = Path("/proc")
QUERY_TIMEOUT_S = 5
GROUP = "pg-main"
SUPERUSER = "postgres"


class ServerUnavailable(QuorateError):
    """The requested server is not running on this host, or rejects the connection."""


@dataclass(frozen=True, slots=True)
class RunningPostgres:
    """A running Postgres, as described by its postmaster process and postmaster.pid."""

    data_dir: Path
    bin_dir: Path | None
    port: int
    socket_dir: str
    owner_uid: int
    password: str | None = field(default=None, repr=False)
    """The superuser's password, if another tool's configuration file provides it."""


def running_postgres() -> tuple[RunningPostgres, ...]:
    """Return the Postgres servers on this host. A postmaster is a process whose working directory has a postmaster.pid with its pid."""
    servers = {}
    for process in PROC.iterdir():
        if process.name.isdecimal():
            with contextlib.suppress(OSError, ValueError, IndexError):
                data_dir = Path(inspect(int(process.name), "cwd", os.readlink))  # readlink also works for a deleted directory
                lines = (data_dir / "postmaster.pid").read_text().splitlines()
                if lines[0] == process.name:
                    program = Path(inspect(int(process.name), "exe", os.readlink))
                    sockets = str(data_dir / lines[4]) if lines[4] else "localhost"
                    servers[data_dir] = RunningPostgres(data_dir, program.parent, int(lines[3]), sockets, process.stat().st_uid)
    return tuple(servers[data_dir] for data_dir in sorted(servers))


@contextlib.contextmanager
def session(server: RunningPostgres, database: str = "postgres") -> Iterator[psycopg.Connection]:
    """Connect as a superuser over the Unix socket, trying `postgres` and then the system user's name. Raises ServerUnavailable."""
    original_euid = os.geteuid()
    first_error = ""
    for user in dict.fromkeys((SUPERUSER, pwd.getpwuid(server.owner_uid).pw_name)):
        try:
            if original_euid == 0:
                os.seteuid(server.owner_uid)  # for peer authentication, which checks the client's uid
            connection = psycopg.connect(
                host=server.socket_dir,
                port=server.port,
                user=user,
                password=server.password,
                dbname=database,
                connect_timeout=QUERY_TIMEOUT_S,
                autocommit=True,
                client_encoding="UTF8",  # else a database in SQL_ASCII, the default with the C locale, returns bytes
            )
        except psycopg.Error as error:
            first_error = first_error or " ".join(str(error).split())
            continue
        finally:
            os.seteuid(original_euid)
        with connection:
            connection.execute(setup_sql({**WRITING, "statement_timeout": f"{QUERY_TIMEOUT_S}s"}, connection.info.server_version).encode())
            try:
                yield connection
            except psycopg.Error as error:
                raise ServerUnavailable(f"Postgres in {server.data_dir} returned an error: {' '.join(str(error).split())}") from None
        return
    raise ServerUnavailable(f"Postgres in {server.data_dir} refused the connection via {server.socket_dir}: {first_error}")


def server_paths(server: RunningPostgres) -> Keys:
    """Return the keys for the server's data, socket, program and configuration paths. Raises ServerUnavailable."""
    with session(server) as connection:
        ((config_file,),) = connection.execute("SHOW config_file").fetchall()
    keys: Keys = {"data_dir": str(server.data_dir), "socket_dir": server.socket_dir}
    if server.bin_dir is not None:
        keys["bin_dir"] = str(server.bin_dir)
    if Path(config_file).parent != server.data_dir:
        keys["config_file"] = config_file
    return keys


def read_replication(server: RunningPostgres, group: str) -> ImportResult:
    """Import `durability: sync` if the server replicates synchronously. Raises ServerUnavailable."""
    with session(server) as connection:
        ((names,),) = connection.execute("SHOW synchronous_standby_names").fetchall()
    reading = ImportResult()
    if names:
        put_synchronous(reading, group, "synchronous_standby_names")
    return reading


def read_postgres(server: RunningPostgres, node: str, address: str | None) -> ImportResult:
    """Import the primary and the standbys that stream from it.

    Raises ServerUnavailable, also if the server is a standby, because only the primary knows all members.
    """
    with session(server) as connection:
        row = connection.execute(
            "SELECT pg_is_in_recovery(), current_setting('listen_addresses'),"
            " current_setting('wal_log_hints') = 'on' OR current_setting('data_checksums') = 'on'"
        ).fetchone()
        assert row is not None
        is_standby, listen_addresses, can_rewind = row
        if is_standby:
            leader = connection.execute("SELECT sender_host FROM pg_stat_wal_receiver").fetchone()
            raise ServerUnavailable(
                f"the local Postgres is a standby of {leader[0] if leader else 'another server'}; run `quorate init` on the primary's host"
            )
        standbys = connection.execute(
            "SELECT DISTINCT application_name, host(client_addr) FROM pg_stat_replication"
            " WHERE state = 'streaming' AND client_addr IS NOT NULL AND application_name NOT IN ('pg_basebackup', 'pg_receivewal')"
        ).fetchall()
    reading = read_replication(server, GROUP)
    keys: Keys = {**server_paths(server), "port": server.port}
    reading.put(("groups", GROUP, "engine"), "postgres")
    local_address = address or local_address_towards(standbys[0][1] if standbys else None)
    for name, host in ((node, local_address), *((_name_of_standby(*standby), standby[1]) for standby in standbys)):
        reading.put(("groups", GROUP, "members", reading.new_entry("nodes", name, {"address": host})), dict(keys))
    if listen_addresses in ("localhost", "127.0.0.1", ""):
        reading.remark(
            "listen_addresses", "other hosts cannot reach this Postgres. Run ALTER SYSTEM SET listen_addresses = '*' and restart it"
        )
    if not can_rewind:
        reading.remark(
            "wal_log_hints",
            "off, and data checksums are disabled, so a diverged member is reinitialised from a base backup instead of rewound",
        )
    if standbys:
        reading.remark("standbys", "assumed to use the same paths as the primary; override them under `members` if they differ")
    return reading


def _name_of_standby(application: str, address: str) -> str:
    """Return the standby's application_name if that is usable as a node name, or else a name derived from its address.

    Many standbys share a default name, such as walreceiver or 15/main.
    """
    is_usable = re.fullmatch(NAME_PATTERN, application) and application not in ("walreceiver", "main")
    return application if is_usable else name_for_host(address)


def local_address_towards(peer: str | None) -> str:
    """Return the local address that this host uses to reach `peer`. No packet is sent. Raises ServerUnavailable."""
    try:
        family, kind, _, _, target = socket.getaddrinfo(peer or "192.0.2.1", 9, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as udp_socket:
            udp_socket.connect(target)
            return str(udp_socket.getsockname()[0])
    except OSError:
        raise ServerUnavailable("cannot determine the address of this host; set it with --address") from None
