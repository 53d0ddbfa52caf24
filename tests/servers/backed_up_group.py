"""A Postgres group on loopback that archives to real pgBackRest repositories."""

import asyncio
import signal
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from actions.postgres.process import process_title, signal_server_process
from agent.demo import client
from agent.demo.throwaway_postgres import PostgresServer as DemoServer
from agent.reporting.backup_status import BackupStatus
from tests.integration.failover.test_operator_commands import LONG_LEASE, quorate
from tests.polling import eventually, eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PostgresServer


@dataclass
class BackedUpGroup:
    """The group `main`, which has a table `t (n int)`."""

    group: TestGroup
    repositories: Repositories

    def server(self, name: str) -> DemoServer:
        return self.group.cluster.servers[name]

    def config(self, name: str) -> Path:
        return self.repositories.directory / f"{name}.conf"

    async def run(self, *args: str, code: int = 0) -> str:
        """Run a quorate command, assert its exit code, and return its output."""
        actual, output = await quorate(self.group, *args)
        assert actual == code, f"{output}\n{self.group.logs()}"
        return output

    async def write(self, name: str, row: int) -> str:
        """Write one row into a WAL segment of its own, and return the segment's name."""
        await asyncio.to_thread(self.server(name).psql, f"INSERT INTO t VALUES ({row})")  # noqa: S608 (a number)
        return await asyncio.to_thread(self.server(name).psql, "SELECT pg_walfile_name(pg_switch_wal())")

    async def stop_archiver(self, name: str) -> None:
        server = self.server(name)
        await eventually_async(lambda: not list(server.data_dir.glob("pg_wal/archive_status/*.ready")), what="the archiver is idle")
        (archiver,) = [pid for pid in server.processes() if "archiver" in process_title(pid)]
        assert signal_server_process(archiver, server.data_dir, signal.SIGSTOP)

    async def check(self, name: str, condition: Callable[[BackupStatus], object]) -> BackupStatus:
        """Wait until this node's backup check meets the condition."""
        statuses: list[BackupStatus] = []

        async def is_met() -> bool:
            document = await client.fetch_status(self.group.cluster.api[name])
            statuses[:] = () if document is None else document.backups
            return bool(statuses and condition(statuses[0]))

        try:
            await eventually_async(is_met, what="the backup check meets the condition")
        except AssertionError as error:
            raise AssertionError(f"{error}: {statuses}\n{self.group.logs()}") from None
        return statuses[0]

    def restored_rows(self, number: int = 1, label: str | None = None) -> str:
        """Restore to the latest timeline with pgBackRest alone, and return the rows of `t`."""
        with PostgresServer(bin_dir=self.group.cluster.bin_dir) as copy:
            config = self.repositories.write_config("restored", copy.data_dir, copy.socket_dir, copy.port)
            self.repositories.run(config, "restore", f"--repo={number}", *([f"--set={label}"] if label else []))
            auto = copy.data_dir / "postgresql.auto.conf"
            auto.write_text("".join(line for line in auto.read_text().splitlines(keepends=True) if line.startswith("restore_command")))
            copy.write_config()
            copy.start()
            eventually(lambda: copy.psql("SELECT pg_is_in_recovery()") == "f", what="the restore ends")
            return copy.psql("SELECT string_agg(n::text, ',' ORDER BY n) FROM t")


@asynccontextmanager
async def backed_up_group(
    bin_dir: Path,
    repositories: Repositories,
    backups: Mapping[str, object] | None = None,
    *,
    has_templates: bool = False,
    adjust_configuration=lambda _tree: None,
    **group_options: object,
) -> AsyncIterator[BackedUpGroup]:
    """Run a group whose stanza exists but has no backup.

    `backups` is merged into the `backups` section, and `group_options` into the group's configuration.
    """

    def adjust(name: str, server: DemoServer) -> None:
        config = repositories.write_config(name, server.data_dir, server.socket_dir, server.port)
        server.settings |= repositories.settings(config)
        server.write_config()

    section = {"pgbackrest": {"config": f"{repositories.directory}/{{node}}.conf"}, "schedules": [], **(backups or {})}
    options = ClusterOptions(bin_dir, LONG_LEASE, {"backups": section, **group_options}, adjust_server=adjust, has_templates=has_templates)
    options.adjust_configuration = adjust_configuration

    async def create_stanza(group: TestGroup) -> None:
        await BackedUpGroup(group, repositories).run("backup", "setup", "main", "--node", group.leader)

    async with running_group(options, set_up=create_stanza) as group:
        ready = BackedUpGroup(group, repositories)
        await asyncio.to_thread(ready.server(group.leader).psql, "CREATE TABLE t (n int)")
        yield ready
