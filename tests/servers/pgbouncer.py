"""A real PgBouncer on loopback, for tests, in front of throwaway Postgres servers. Under root it runs as the same user as Postgres.

with PgBouncerServer(binary, {"pg1": primary.port, "pg2": standby.port}) as pgbouncer:
    pgbouncer.start()
"""

from collections.abc import Mapping
from pathlib import Path

import psycopg

from agent.demo.throwaway_postgres import OS_USER, PASSWORDS, chown_to_os_user, free_port
from tests.install.debian import for_all_users
from tests.servers.one_process import OneProcess

DATABASE = "my-app"
CONFIG = """\
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir = {folder}
auth_type = scram-sha-256
auth_file = {folder}/users.txt
admin_users = quorate
stats_users = postgres
pool_mode = {mode}
server_login_retry = 1
"""


class PgBouncerServer(OneProcess):
    """A PgBouncer instance with one configuration for each leader (`leader-NODE.ini`) and one that includes `leader.ini`.

    `ports` may be changed before the start.
    """

    def __init__(self, binary: Path, ports: Mapping[str, int], *, mode: str = "transaction", including: bool = False) -> None:
        super().__init__("pgbouncer")
        self.port = free_port()
        self.ports = ports
        self.settings = ""
        """Additional lines for the [pgbouncer] section."""
        self._binary = for_all_users(binary)
        self._mode = mode
        self._including = including
        self._write(self.include.name, "")
        chown_to_os_user(self.directory)

    def _write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.write_text(text)
        chown_to_os_user(path)
        return path

    @property
    def include(self) -> Path:
        return self.directory / "leader.ini"

    @property
    def prepared(self) -> str:
        return str(self.directory / "leader-{node}.ini")

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def socket(self) -> str:
        return str(self.directory / f".s.PGSQL.{self.port}")

    def start(self) -> None:
        """Start PgBouncer, and wait until it is ready."""
        self.run(self._binary, self._write_configurations(), user=OS_USER)
        self.wait_for_startup(self._is_ready)

    def _write_configurations(self) -> Path:
        """Write all configuration files and return the one to start with."""
        self._write("users.txt", "".join(f'"{user}" "{PASSWORDS[user]}"\n' for user in ("quorate", "postgres")))
        base = self._write("base.ini", CONFIG.format(port=self.port, folder=self.directory, mode=self._mode) + self.settings)
        including = self._write("including.ini", f"%include {base}\n%include {self.include}\n")
        leader_configs = [
            self._write(f"leader-{node}.ini", f"%include {base}\n[databases]\n{DATABASE} = host=127.0.0.1 port={port} dbname=postgres\n")
            for node, port in self.ports.items()
        ]
        return including if self._including else leader_configs[0]

    def _is_ready(self) -> bool:
        try:
            self.connect("quorate", "pgbouncer", host=str(self.directory)).close()
        except psycopg.OperationalError:
            return False
        return True

    def connect(self, user: str = "postgres", database: str = DATABASE, host: str = "127.0.0.1") -> psycopg.Connection[tuple[object, ...]]:
        """Return a new client connection through PgBouncer."""
        conninfo = f"host={host} port={self.port} dbname={database} user={user} password={PASSWORDS[user]} connect_timeout=5"
        return psycopg.connect(conninfo, autocommit=True, prepare_threshold=None)

    def console(self, command: str) -> None:
        """Run one command in the admin console."""
        with self.connect("quorate", "pgbouncer") as connection:
            connection.execute(command.encode())


def port_behind(client: psycopg.Connection[tuple[object, ...]]) -> int | None:
    """Return the port of the Postgres server that serves this client, or None if none does."""
    try:
        row = client.execute("SELECT inet_server_port()").fetchone()
    except psycopg.OperationalError:
        return None
    return None if row is None else int(str(row[0]))
