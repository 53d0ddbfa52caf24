"""Changes settings and the Postgres binary as docs/operations.md describes, with real agents, and pgbench behind PgBouncer."""

import asyncio
import json
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
import yaml

from agent.demo.cluster import MEMBERS
from tests.integration.failover.test_operator_commands import LONG_LEASE, quorate
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.pgbouncer import DATABASE, PgBouncerServer
from tests.servers.postgres import PASSWORDS, PostgresServer
from tests.servers.redis_group import running_redis_group
from tests.servers.restic import run_quorate

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]
RULE = "host all plain 192.0.2.0/24 scram-sha-256"


@dataclass
class Operator:
    group: TestGroup

    def edit(self, **keys: object) -> None:
        file = self.group.cluster.config_file
        tree = yaml.safe_load(file.read_text())
        tree["groups"]["main"]["postgres"] |= keys
        file.write_text(yaml.safe_dump(tree, sort_keys=False))

    async def reload_all(self) -> None:
        for node in MEMBERS:
            code, output = await quorate(self.group, "config", "reload", "--node", node)
            assert code == 0, output

    async def restart(self, option: str) -> tuple[int, str]:
        return await quorate(self.group, "restart", "main", option, timeout_s=240)

    def values(self, query: str) -> list[str]:
        return [self.group.cluster.servers[node].psql(query).strip() for node in MEMBERS]

    def pids(self) -> dict[str, str]:
        return {node: (server.data_dir / "postmaster.pid").read_text().split()[0] for node, server in self.group.cluster.servers.items()}

    async def warnings(self) -> list[str]:
        return list((await self.group.wait_for_status(MEMBERS[0])).warnings)

    async def wait_until_without_warnings(self, within_s: float = WAIT_LIMIT_S) -> None:
        """An agent compares the members at most every 5 s, so a warning can outlast its cause."""

        async def has_no_warning() -> bool:
            return not await self.warnings()

        await eventually_async(has_no_warning, within_s, "the status has no warning")


@pytest.fixture
async def operator(postgres_bin: Path) -> AsyncIterator[Operator]:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=LONG_LEASE)) as group:
        yield Operator(group)
        assert group.sampler.overlap_s() <= 0


def install(source: Path, prefix: Path) -> Path:
    """Install or reinstall the server's program below `prefix`, by a rename as a package manager does. Return the new bin directory."""
    (prefix / "bin").mkdir(parents=True, exist_ok=True)
    for entry in (*source.iterdir(), source.parent / "lib", source.parent / "share"):
        target = prefix / entry.relative_to(source.parent)
        if entry.name in ("postgres", "pg_ctl"):
            Path(shutil.copy(entry, prefix / "new")).replace(target)
        elif entry.exists() and not target.exists():
            target.symlink_to(entry)
    return prefix / "bin"


@contextmanager
def pgbench(postgres_bin: Path, bouncer: PgBouncerServer) -> Iterator[None]:
    """Insert rows through PgBouncer, and require that no client has failed and that each logged transaction has its row."""
    with bouncer.connect() as connection:
        connection.execute("CREATE TABLE orders (id int)")
    (bouncer.directory / "insert.sql").write_text("INSERT INTO orders VALUES (1);")
    dsn = f"host=127.0.0.1 port={bouncer.port} dbname={DATABASE} user=postgres password={PASSWORDS['postgres']}"
    command = (postgres_bin / "pgbench", "-n", "-c", "4", "-R", "40", "-T", "600", "-f", "insert.sql", dsn)
    with subprocess.Popen(command, cwd=bouncer.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            yield
        finally:
            process.send_signal(signal.SIGALRM)  # which ends the run as -T does
            output = process.communicate(timeout=60)[0]
    assert process.returncode == 0, output
    processed = int(output.partition("actually processed: ")[2].split()[0])
    with bouncer.connect() as connection:
        assert connection.execute("SELECT count(*) FROM orders").fetchone() == (processed,)
    assert processed > 0


async def test_settings_and_binary_change_under_load_without_a_failed_transaction(postgres_bin: Path) -> None:
    ports: dict[str, int] = {}

    def note_port(name: str, server: PostgresServer) -> None:
        ports[name] = server.port

    with PgBouncerServer(require_part("PgBouncer"), ports) as bouncer:
        (bouncer.directory / "password").write_text(PASSWORDS["quorate"])
        proxy = {"consoles": [bouncer.socket], "databases": [DATABASE], "prepared": bouncer.prepared}
        routing = {"follows_leader": [{"pgbouncer": proxy | {"password_file": str(bouncer.directory / "password")}}]}
        bin_dir = install(postgres_bin, bouncer.directory / "postgres")
        async with running_group(ClusterOptions(bin_dir=bin_dir, lease=LONG_LEASE, group=routing, adjust_server=note_port)) as group:
            bouncer.start()
            operator = Operator(group)

            async def is_routed() -> bool:
                return (await quorate(group, "status", "main", "--check"))[0] == 0

            await eventually_async(is_routed, 120, "PgBouncer points to the primary")
            with pgbench(postgres_bin, bouncer):
                before = operator.pids()
                operator.edit(parameters={"shared_buffers": "24MB", "max_connections": 120, "work_mem": "5MB"}, pg_hba=[RULE])
                await operator.reload_all()
                assert operator.values("SHOW work_mem") == ["5MB"] * 3
                assert operator.values("SELECT count(*) FROM pg_hba_file_rules WHERE address = '192.0.2.0'") == ["1"] * 3
                assert operator.pids() == before, "nothing restarts unasked"
                code, output = await operator.restart("--pending")
                assert code == 0, output
                assert operator.values("SELECT current_setting('shared_buffers') || current_setting('max_connections')") == ["24MB120"] * 3
                leader = await group.wait_healthy()
                assert (leader != group.leader, (await group.wait_for_status(leader)).epoch) == (True, 2)

                operator.edit(parameters={"shared_buffers": "24MB", "max_connections": 60})
                await operator.reload_all()
                code, output = await operator.restart("--pending")
                assert code == 0, output
                assert operator.values("SHOW max_connections") == ["60"] * 3
                status = await group.wait_for_status(leader)
                assert (status.leader, status.paused) == (leader, False)

                install(postgres_bin, bouncer.directory / "postgres")

                async def has_old_binaries() -> bool:
                    return all(member.has_old_binary for member in (await group.wait_for_status(leader)).members)

                await eventually_async(has_old_binaries, 60, "the status shows the upgrade")
                before = operator.pids()
                code, output = await operator.restart("--all")
                assert code == 0, output
                assert not operator.pids().items() & before.items()
                await operator.wait_until_without_warnings(within_s=15)
            assert group.sampler.overlap_s() <= 0


async def test_bad_settings_change_nothing_or_stop_the_job_and_the_primary_keeps_running(operator: Operator) -> None:
    group = operator.group
    config_dir = group.cluster.servers[group.leader].config_dir
    operator.edit(parameters={"work_mem": "5MB"}, pg_hba=[RULE])
    await operator.reload_all()
    files = {path: path.read_bytes() for path in config_dir.glob("*.conf")}
    for parameters, rules, culprit in (
        ({"work_mem": "6MB", "shared_bufers": "1GB"}, [], "shared_bufers"),
        ({"work_mem": "6MB", "max_connections": -3}, [], "max_connections"),
        ({"log_statement_stats": "on", "log_parser_stats": "on"}, [], "parameters:"),
        ({"work_mem": "6MB", "ssl": "on"}, [], "ssl:"),
        ({"work_mem": "6MB"}, [RULE, "host all plain 192.0.2.0/33 md5"], "192.0.2.0/33"),
        ({"work_mem": "5MB"}, ["local all postgres peer map=missing"], "pg_hba:"),
        ({"work_mem": "6MB"}, ["local all postgres peer map=missing"], " postgres:"),  # either change may have caused the lockout
    ):
        operator.edit(parameters=parameters, pg_hba=rules)
        lines = group.cluster.config_file.read_text().splitlines()
        line = next(number for number, text in enumerate(lines, 1) if culprit in text)
        code, output = await quorate(group, "config", "reload", "--node", group.leader)
        assert (code, f"quorate.yaml:{line}: " in output) == (78, True), output
        assert {path: path.read_bytes() for path in config_dir.glob("*.conf")} == files
        assert operator.values("SHOW work_mem") == ["5MB"] * 3

    before = operator.pids()
    operator.edit(parameters={"shared_preload_libraries": "no_such_library"}, pg_hba=[RULE])
    await operator.reload_all()
    code, output = await operator.restart("--pending")
    assert (code, "no_such_library" in output) == (1, True), output
    assert await group.wait_healthy() == group.leader
    (restarted,) = (node for node, pid in operator.pids().items() if pid != before[node])
    assert restarted != group.leader

    group.cluster.kill_service(group.leader)
    await group.new_leader()
    await group.wait_healthy()
    operator.edit(parameters={})
    await operator.reload_all()
    before = operator.pids()
    await operator.wait_until_without_warnings(within_s=60)  # a setting that was taken back needs no restart
    code, output = await operator.restart("--pending")
    assert (code, operator.pids()) == (0, before), output


async def test_restart_stops_at_the_first_member_that_locks_clients_out(operator: Operator) -> None:
    group = operator.group
    standbys = [node for node in MEMBERS if node != group.leader]

    async def failed_restart(option: str, cause: str) -> None:
        before = operator.pids()
        code, output = await operator.restart(option)
        assert (code, cause in output) == (1, True), output
        (restarted,) = (node for node, pid in operator.pids().items() if pid != before[node])
        assert restarted in standbys

    operator.edit(parameters={"superuser_reserved_connections": int(operator.values("SHOW max_connections")[0]) - 1})
    await operator.reload_all()
    await failed_restart("--pending", "no free connection")
    assert operator.values("SHOW superuser_reserved_connections") == ["3"] * 3
    operator.edit(parameters={})
    code, output = await quorate(group, "config", "reload", "--node", group.leader)
    assert (code, ", ".join(standbys) in output) == (0, True), output
    await operator.reload_all()
    await operator.wait_until_without_warnings()
    for node in standbys:  # an edit that was never reloaded takes effect at the restart, after which the standby still streams
        rules = group.cluster.servers[node].config_dir / "pg_hba.conf"
        rules.write_text(f"host all quorate all reject\n{rules.read_text()}")
    await failed_restart("--all", "pg_hba.conf rejects")


async def test_all_redis_members_restart_and_keep_their_data(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path) as group:

        def run_id(name: str) -> str:
            return group.raw_reply(name, "INFO", "server").partition("run_id:")[2].split()[0]

        leader = await group.wait_healthy()
        await group.ask(leader, "SET", "key", "value")
        before = {run_id(name) for name in group.ports}
        command = ("restart", "cache", "--all", "--config", str(group.folder / "quorate.yaml"))
        process = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *command)
        assert await process.wait() == 0
        assert not before & {run_id(name) for name in group.ports}
        assert await group.ask(await group.wait_healthy(), "GET", "key") == "value"


async def test_redis_restart_stops_before_it_discards_users_or_settings(tmp_path: Path) -> None:
    async with running_redis_group(require_part("Redis"), tmp_path, {"maxmemory": "50mb"}) as group:

        def run_ids() -> dict[str, str]:
            return {name: group.raw_reply(name, "INFO", "server").partition("run_id:")[2].split()[0] for name in group.ports}

        def logins() -> list[bool]:
            return [group.raw_reply(name, "AUTH", "app", "opensesame") == "+OK\r\n" for name in group.ports]

        async def values(setting: str) -> list[object]:
            return [await group.ask(name, "CONFIG", "GET", setting) for name in group.ports]

        async def restart(*options: str, code: int) -> str:
            """Repeat the command while it is refused, as it is whenever a heartbeat is late."""

            async def attempt() -> str:
                actual_code, output, errors = await run_quorate(group, "restart", "cache", "--all", *options, "--output", "json")
                assert output, errors
                outcome = json.loads(output)["outcome"]
                assert (outcome, actual_code) in (("refused", 1), ("failed" if code else "succeeded", code)), output + errors
                return "" if outcome == "refused" else output

            return await eventually_async(attempt, 4 * WAIT_LIMIT_S, "the restart is not refused")

        leader = await group.wait_healthy()
        for name in set(group.ports) - {leader}:  # a replica rewrites its file once, when it begins to follow
            await eventually_async(partial(has_upstream, group.config_file(name), group.ports[leader]))
        for name in group.ports:
            await group.ask(name, "ACL", "SETUSER", "app", "reset", "on", ">opensesame", "~app:*", "+@read", "(~log +set)")
            await group.ask(name, "CONFIG", "SET", "maxmemory", "100mb")
        before = run_ids()
        user = await group.ask(leader, "ACL", "GETUSER", "app")
        output = await restart(code=1)
        assert "maxmemory" in output, output
        (restarted,) = (name for name, run_id in run_ids().items() if run_id != before[name])
        assert (group.masters(), restarted != leader, logins()) == ((leader,), True, [True] * 3)
        assert (await values("maxmemory"), await group.ask(restarted, "ACL", "GETUSER", "app")) == (
            [["maxmemory", str(100 << 20)]] * 3,
            user,
        )
        assert [word in output for word in ("user app", "maxmemory", "opensesame")] == [True, True, False]

        for name in group.ports:  # the remedy, together with an edit that the restart is meant to apply
            with group.config_file(name).open("a") as file:
                file.write("maxmemory 100mb\nuser app on >opensesame ~app:* +@read (~log +set)\ntimeout 900\n")
        await group.ask(leader, "ACL", "SETUSER", "report", "on")
        assert "report" in await restart(code=1)
        assert run_ids()[leader] == before[leader]

        await group.ask(leader, "ACL", "DELUSER", "report")
        await restart(code=0)
        assert (logins(), await values("timeout")) == ([True] * 3, [["timeout", "900"]] * 3)

        await group.ask(await group.wait_healthy(), "CONFIG", "SET", "timeout", "5")
        await restart("--discard-runtime-changes", code=0)
        assert await values("timeout") == [["timeout", "900"]] * 3


def has_upstream(config_file: Path, port: int) -> bool:
    return f"replicaof 127.0.0.1 {port}" in config_file.read_text()
