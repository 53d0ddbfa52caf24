"""A real pgBackRest for tests: its configuration file, its repositories, and the settings that make Postgres archive to them.

with Repositories(count=2) as repositories, PostgresServer() as server:
    config = repositories.configure(server)     # one file for each member; it also updates server.settings
    copy_new_cluster(server); server.start()
    repositories.run(config, "stanza-create")
"""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Self

import trustme

from actions.postgres.process import find_leftovers
from agent.demo.throwaway_postgres import PostgresServer, _as_os_user, chown_to_os_user, free_port
from tests.install import debian
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.servers.postgres import make_server_dir


def program(part: str = "pgBackRest") -> Path:
    """Return the path of a pgBackRest binary that the servers' user can run, and put its directory first on PATH for quorate."""
    binary = debian.for_all_users(require_part(part)).resolve()
    if shutil.which(binary.name) != str(binary):
        os.environ["PATH"] = f"{binary.parent}{os.pathsep}{os.environ['PATH']}"
    return binary


class Repositories:
    """The repositories of one stanza, in a directory that is deleted at the end. Change `options` before `configure`."""

    def __init__(self, count: int = 1, stanza: str = "main", directory: Path | None = None) -> None:
        self.program = program()
        self.stanza = stanza
        self.directory = directory or make_server_dir("q-repo-")
        self.options = {"compress-type": "lz4", "start-fast": "y", "log-level-file": "off", "repo1-bundle": "y"}
        self.options |= {"archive-async": "y"} if count > 1 else {}
        for number in range(1, count + 1):
            self.options |= {f"repo{number}-path": str(self.path(number)), f"repo{number}-retention-full": "2"}

    @property
    def version(self) -> tuple[int, ...]:
        """The major and minor version of the pgBackRest binary in use."""
        output = subprocess.run([self.program, "version"], check=True, capture_output=True, text=True, timeout=WAIT_LIMIT_S).stdout
        return tuple(map(int, output.split()[1].split(".")[:2]))

    def path(self, number: int = 1) -> Path:
        return self.directory / f"repo{number}"

    def archived(self, name: str, number: int = 1) -> list[Path]:
        """Return the files in a directory repository whose names begin with `name`."""
        return sorted(path for path in (self.path(number) / "archive").rglob(f"{name}*") if path.is_file())

    def write_config(self, name: str, data_dir: Path, socket_dir: Path, port: int, extra_options: Mapping[str, str] | None = None) -> Path:
        """Write the configuration of the member `name` and return its path. `extra_options` is added to the stanza's section."""
        path = self.directory / f"{name}.conf"
        shared = self.options | {"lock-path": str(self.directory / f"{name}.lock"), "spool-path": str(self.directory / f"{name}.spool")}
        stanza = {"pg1-path": data_dir, "pg1-socket-path": socket_dir, "pg1-port": port, "pg1-user": "postgres", **(extra_options or {})}
        lines = ["[global]", *(f"{key}={value}" for key, value in shared.items())]
        lines += [f"[{self.stanza}]", *(f"{key}={value}" for key, value in stanza.items())]
        path.write_text("\n".join(lines) + "\n")
        chown_to_os_user(path)
        return path

    def settings(self, config: Path) -> dict[str, str]:
        """Return the postgresql.conf settings that archive WAL with this configuration."""
        command = f"{self.program} --config={config} --stanza={self.stanza} archive-push %p"
        return {"archive_mode": "on", "archive_command": command, "archive_timeout": "60", "wal_keep_size": "1GB"}

    def configure(self, server: PostgresServer) -> Path:
        """Write the server's pgbackrest.conf and return its path. The archive settings apply from the server's next `write_config`."""
        config = self.write_config(f"pg{server.port}", server.data_dir, server.socket_dir, server.port)
        server.settings |= self.settings(config)
        return config

    def run(self, config: Path, *arguments: str) -> str:
        """Run pgBackRest as the servers' user, and return its output."""
        command = [str(self.program), f"--config={config}", f"--stanza={self.stanza}", *arguments]
        result = subprocess.run(command, check=False, capture_output=True, text=True, timeout=2 * WAIT_LIMIT_S, **_as_os_user())
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    @contextlib.contextmanager
    def outage(self, number: int, fault: str) -> Iterator[None]:
        """Make a local repository `down`, `read-only` or `frozen` during the block. Freezing replaces archive.info with a blocking pipe."""
        archive = self.path(number) / "archive" / self.stanza
        if fault == "frozen":
            info = archive / "archive.info"
            original = self.directory / "archive.info"
            pipe = self.directory / "pipe"
            os.mkfifo(pipe)
            pipe.chmod(0o644)
            original.hardlink_to(info)
            (self.directory / "link").hardlink_to(pipe)
            (self.directory / "link").rename(info)
            try:
                yield
            finally:
                original.rename(info)
                os.close(os.open(pipe, os.O_RDWR))  # blocked readers see an empty file and fall back to its copy
            return
        directories = [archive, *(path for path in archive.rglob("*") if path.is_dir())]
        for directory in reversed(directories):
            directory.chmod({"down": 0o000, "read-only": 0o500}[fault])
        try:
            yield
        finally:
            for directory in directories:
                directory.chmod(0o750)

    @contextlib.contextmanager
    def tls_server(self, config: Path) -> Iterator[tuple[subprocess.Popen[bytes], dict[str, object]]]:
        """Run pgBackRest's TLS server on loopback. Yield its process and the client options, which lack a prefix such as `repo1-`."""
        authority = trustme.CA()
        port = free_port()
        issued = authority.issue_cert("localhost", common_name="member")
        files = {}
        for name, pem in (("ca", authority.cert_pem), ("cert", issued.cert_chain_pems[0]), ("key", issued.private_key_pem)):
            path = files[f"{name}-file"] = self.directory / name
            path.write_bytes(pem.bytes())
            path.chmod(0o600)
            chown_to_os_user(path)
        server_options = {"address": "127.0.0.1", "port": port, "auth": f"member={self.stanza}", **files}
        command = [
            str(self.program),
            f"--config={config}",
            "server",
            *(f"--tls-server-{key}={value}" for key, value in server_options.items()),
        ]
        remote: dict[str, object] = {"host": "localhost", "host-type": "tls", "host-port": port, "host-config": config}
        with subprocess.Popen(command, **_as_os_user()) as process:
            try:
                yield process, remote | {f"host-{name}": path for name, path in files.items()}
            finally:
                process.kill()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """Kill leftover pgBackRest processes, which outlive a killed agent or server while they wait for a repository."""
        for config in self.directory.glob("*.conf"):
            for pid in find_leftovers("pgbackrest", f"--config={config}") + find_leftovers(
                "pgbackrest", f"--lock-path={config.with_suffix('.lock')}"
            ):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
        shutil.rmtree(self.directory, ignore_errors=True)
