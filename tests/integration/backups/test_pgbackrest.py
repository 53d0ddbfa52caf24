"""Tests of the pgBackRest wrapper with the real program."""

import asyncio
import fcntl
import json
import re
import subprocess
import sys
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres import archive_relay
from actions.postgres.archive_history import History, coverage
from actions.postgres.files import waiting_for_archive
from actions.postgres.pgbackrest import Stanza
from actions.postgres.pgbackrest_config import read_config
from actions.postgres.process import find_leftovers
from agent.demo.throwaway_postgres import _as_os_user, chown_to_os_user
from tests.features import require_root
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PostgresServer, copy_new_cluster
from tests.servers.postgres_member import member

ENCRYPTION = {"repo2-cipher-type": "aes-256-cbc", "repo2-cipher-pass": "right"}


async def test_a_backup_is_listed_and_each_failure_names_its_cause(monkeypatch):
    with Repositories(count=2) as repositories, PostgresServer() as server:
        repositories.options |= ENCRYPTION | {"repo2-bundle": "y", "no-such-option": "causes a warning"}
        config = repositories.configure(server)
        copy_new_cluster(server)
        server.start()
        async with member(server, "n1") as node:
            stanza = Stanza(node.instance, "main", config)
            assert await stanza.repository_numbers() == (1, 2)
            assert not (await stanza.info(2)).has_stanza
            with pytest.raises(ActionError, match="quorate backup setup"):
                await stanza.back_up(2, "full", from_standby=False, on_progress=print)

            name = "main-archive.lock" if repositories.version < (2, 53) else "main-archive-1.lock"
            # Like the archiver, which holds the lock while it fails without a stanza.
            with (config.with_suffix(".lock") / name).open("w") as lock:
                chown_to_os_user(Path(lock.name))
                fcntl.flock(lock, fcntl.LOCK_EX)
                creation = asyncio.create_task(stanza.create())
                assert not (await asyncio.wait({creation}, timeout=2))[0]
            await creation
            fractions: list[float] = []
            await stanza.back_up(2, "diff", from_standby=False, on_progress=fractions.append)
            history = server.data_dir / "pg_wal" / "00000002.history"
            history.write_text("1\t0/9000000\treason\n")
            for number in await stanza.repository_numbers():
                await stanza.push(history, number)
            repository = await stanza.info(2)
            (backup,) = repository.backups
            assert (backup.type, backup.has_damaged_pages, fractions[-1]) == ("full", False, 1.0)
            assert repository.system_id == int(server.psql("SELECT system_identifier FROM pg_control_system()"))
            assert coverage(repository.backups, await stanza.archived(repository), History(1)).backups == (backup,)
            assert await stanza.history(repository, 2) == History(2, ((1, 0x9000000),))
            assert (await stanza.info(1)).backups == ()

            for wrong in ({"repo2-cipher-pass": "wrong"}, {"repo2-cipher-type": "none"}):
                repositories.options |= wrong
                repositories.configure(server)
                assert "encryption key" in (await stanza.info(2)).problem
            s3 = {"type": "s3", "s3-endpoint": "localhost", "storage-port": "1", "s3-uri-style": "path", "storage-ca-file": "/no-ca.pem"}
            s3 |= dict.fromkeys(("s3-bucket", "s3-region", "s3-key", "s3-key-secret"), "any")
            repositories.options |= ENCRYPTION | {f"repo2-{name}": value for name, value in s3.items()}
            repositories.configure(server)
            problem = (await stanza.info(2)).problem
            assert ("certificate" in problem, "encryption key" in problem) == (True, False), problem
            with pytest.raises(ActionError, match=r"/nowhere\.conf: No such file"):
                await replace(stanza, config=config.with_name("nowhere.conf")).repository_numbers()
            monkeypatch.setenv("PATH", "/nowhere")
            assert "not installed on n1" in (await stanza.info(1)).problem


@pytest.mark.extended
async def test_root_can_set_up_backups_although_peer_authentication_rejects_it(tmp_path):
    require_root()
    with Repositories() as repositories, PostgresServer() as server:
        config = repositories.configure(server)
        server.settings |= {"archive_timeout": "60", "wal_keep_size": "1GB"}
        server.write_config()
        copy_new_cluster(server)
        (server.config_dir / "pg_hba.conf").write_text("local all all peer map=own\n")
        (server.config_dir / "pg_ident.conf").write_text(f"own {server.os_user} postgres\n")
        server.start()
        assert (await backup_command(server, config, tmp_path, "setup"))[0] == 0
        assert (repositories.path() / "backup" / "main" / "backup.info").owner() == server.os_user


async def backup_command(server: PostgresServer, config: Path, directory: Path, *args: str) -> tuple[int | None, str]:
    """Run `quorate backup ...` on a group that has only this server and no agent."""
    instance = {"data_dir": server.data_dir, "socket_dir": server.socket_dir, "bin_dir": server.bin_dir}
    members = {"n1": {"port": server.port, **instance}}
    group = {"engine": "postgres", "members": members, "backups": {"pgbackrest": {"config": config}}}
    tree = {"coordination": {"local": {"path": directory / "db"}}, "nodes": {"n1": {}}, "groups": {"main": group}}
    (directory / "quorate.yaml").write_text(json.dumps(tree, default=str))
    command = (sys.executable, "-m", "agent", "backup", *args, "main", "--config", directory / "quorate.yaml")
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    return process.returncode, output.decode()


def test_config_sections_and_deprecated_options_are_parsed_as_pgbackrest_parses_them():
    text = """
        [main:backup]
        db-port=1
        [main]
        pg1-port=2
        db-path=/data
        db2-path=/other
        db2-host=localhost
        db2-user=login
        db2-ssh-port=3
        retention-diff=4
        [global:backup]
        repo1-retention-diff=5
        retention-full=6
        pg1-socket-path=/ignored
        [global]
        repo1-retention-full=7
        repo-path=/one
        [other]
        repo1-path=/ignored
    """
    with Repositories() as repositories:
        (config := repositories.directory / "old.conf").write_text(text)
        config.chmod(0o644)
        command = (repositories.program, f"--config={config}", "--stanza=main", "--log-level-console=info", "--log-level-file=off")
        stop_file = repositories.directory / "main.stop"  # the command logs its options, and then ends without contacting a host
        stop_file.touch()
        extra_args = (f"--lock-path={stop_file.parent}", "--cmd-ssh=/bin/false", "backup")
        result = subprocess.run((*command, *extra_args), check=False, capture_output=True, text=True, timeout=WAIT_LIMIT_S, **_as_os_user())
        logged = dict(re.findall(r"--((?:pg|repo)\d-[\w-]+)=(\S+)", result.stdout))
        assert (len(logged), read_config(config, "main").options("backup")) == (9, logged), result.stdout


@pytest.mark.extended
async def test_archiver_waits_while_the_agent_pushes_a_wal_file_to_a_single_repository():
    with Repositories(count=2) as repositories, PostgresServer() as server:
        repositories.options |= {"archive-timeout": "2"}
        config = repositories.configure(server)
        copy_new_cluster(server)
        server.start()

        def async_archiver_pids() -> set[int]:
            return set(find_leftovers("pgbackrest", "archive-push:async")) & set(find_leftovers("pgbackrest", server.data_dir / "pg_wal"))

        def failure_count() -> int:
            return int(server.psql("SELECT failed_count FROM pg_stat_archiver"))

        async with member(server, "n1") as node:
            stanza = Stanza(node.instance, "main", config)
            await stanza.create()
            await stanza.check()
            with repositories.outage(1, "frozen"):
                name = server.psql("SELECT pg_walfile_name(pg_switch_wal()) FROM pg_create_restore_point('test')")
                frozen = await eventually_async(async_archiver_pids, what="the archiver waits for repository 1")
                path = server.data_dir / "pg_wal" / name
                options = await stanza.read_config()
                sender = asyncio.create_task(archive_relay.send(stanza, options, 1, path))
                await eventually_async(lambda: find_leftovers("pgbackrest", path), what="the sender waits for repository 1")
                before = failure_count()
                server.psql("SELECT pg_reload_conf()")  # it wakes the archiver
                await eventually_async(lambda: failure_count() > before, what="the archiver has tried again")
                assert (bool(frozen), async_archiver_pids()) == (True, set())

                with pytest.raises(ActionError):  # a second sender, like that of a restarted agent
                    await archive_relay.send(stanza, options, 1, path)
                await archive_relay.send(stanza, options, 2, path)
                assert [len(repositories.archived(name, number)) for number in (1, 2)] == [0, 1]
            await sender
            await eventually_async(lambda: not waiting_for_archive(server.data_dir), what="the archiver continues")
            assert [len(repositories.archived(name, number)) for number in (1, 2)] == [1, 1]


@pytest.mark.extended
async def test_archiver_continues_after_a_sender_was_cancelled_while_it_took_the_locks(monkeypatch):
    started, cancelled, locked = (threading.Event() for _ in range(3))
    lock_all = archive_relay._lock_all

    def lock_slowly(*args):
        started.set()
        cancelled.wait(WAIT_LIMIT_S)
        eventually(lambda: lock_all(*args))
        locked.set()

    monkeypatch.setattr(archive_relay, "_lock_all", lock_slowly)
    with Repositories(count=2) as repositories, PostgresServer() as server:
        config = repositories.configure(server)
        copy_new_cluster(server)
        server.start()
        async with member(server, "n1") as node:
            stanza = Stanza(node.instance, "main", config)
            await stanza.create()
            sender = asyncio.create_task(archive_relay.send(stanza, await stanza.read_config(), 1, server.data_dir / "never sent"))
            await eventually_async(started.is_set)
            sender.cancel()
            await asyncio.wait({sender})
            cancelled.set()
            await eventually_async(locked.is_set)
            name = server.psql("SELECT pg_walfile_name(pg_switch_wal()) FROM pg_create_restore_point('test')")
            await stanza.check()
            assert [len(repositories.archived(name, number)) for number in (1, 2)] == [1, 1]


@pytest.mark.extended
async def test_archiver_discards_wal_above_its_queue_limit_while_the_agent_relays_wal():
    with Repositories(count=2) as repositories, PostgresServer() as server:
        config = repositories.configure(server)
        copy_new_cluster(server)
        server.start()
        segment_bytes = int(server.psql("SELECT setting FROM pg_settings WHERE name = 'wal_segment_size'"))
        repositories.options |= {"archive-push-queue-max": f"{3 * segment_bytes >> 10}KiB"}
        repositories.configure(server)
        async with member(server, "n1") as node:
            stanza = Stanza(node.instance, "main", config)
            await stanza.create()
            await stanza.check()
            with repositories.outage(1, "frozen"):
                switch = "SELECT pg_walfile_name(pg_switch_wal()) FROM pg_create_restore_point('test')"
                first = server.psql(switch)
                assert first in waiting_for_archive(server.data_dir)
                relay = asyncio.create_task(archive_relay.relay(stanza, first))
                await eventually_async(lambda: repositories.archived(first, 2), what="repository 2 has the first segment")
                for _ in range(3):
                    server.psql(switch)
                await asyncio.wait_for(relay, archive_relay.HANDOVER_S)
                assert first not in waiting_for_archive(server.data_dir)


@pytest.mark.extended
async def test_repository_host_is_supported_only_from_pgbackrest_2_55(tmp_path):
    with Repositories() as repositories, PostgresServer() as server:
        repositories.options |= {"repo1-cipher-type": "aes-256-cbc", "repo1-cipher-pass": "only on the host"}
        with repositories.tls_server(repositories.write_config("host", tmp_path, tmp_path, 1)) as (_, remote):
            repositories.options = {"start-fast": "y", "log-level-file": "off", "repo1-retention-full": "1"}
            repositories.options |= {f"repo1-{name}": str(value) for name, value in remote.items()}
            config = repositories.configure(server)
            copy_new_cluster(server)
            server.start()
            code, output = await backup_command(server, config, tmp_path, "setup")
            async with member(server, "n1") as node:
                stanza = Stanza(node.instance, "main", config)
                if repositories.version < (2, 55):
                    assert (code, "repo1-host" in output) == (1, True)
                    with pytest.raises(ActionError, match="repository host"):
                        await stanza.back_up(1, "full", from_standby=False, on_progress=print)
                    return
                assert code == 0, output
                for _ in range(2):
                    await stanza.back_up(1, "full", from_standby=False, on_progress=print)
                (history := server.data_dir / "pg_wal" / "00000002.history").write_text("1\t0/9000000\treason\n")
                await stanza.push(history, 1)
                repository = await stanza.info(1)
                (retained,) = repository.backups
                assert coverage(repository.backups, await stanza.archived(repository), History(1)).backups == (retained,)
                assert await stanza.history(repository, 2) == History(2, ((1, 0x9000000),))


@pytest.mark.extended
async def test_backup_from_before_a_stanza_upgrade_is_listed_separately_and_restores(tmp_path):
    with Repositories() as repositories, PostgresServer() as old, PostgresServer() as new, PostgresServer() as copy:
        config = repositories.configure(old)
        copy_new_cluster(old)
        old.start()
        old.psql("CREATE TABLE t AS SELECT 7 AS n")
        repositories.run(config, "stanza-create")
        repositories.run(config, "backup")
        old_id = int(old.psql("SELECT system_identifier FROM pg_control_system()"))
        config = repositories.configure(new)
        new.initdb()
        new.start()
        repositories.run(config, "stanza-upgrade")
        async with member(new, "n1") as node:
            stanza = Stanza(node.instance, "main", config)
            (earlier,) = (await stanza.info(1)).earlier_backups
            assert earlier.system_id == old_id
            for count in (0, 1):
                code, output = await backup_command(new, config, tmp_path, "list", "--output=json")
                (listed,) = json.loads(output)["repositories"]
                assert (code, len(listed["backups"]), len(listed["restorable"])) == (0, count, count)
                assert [(entry["label"], entry["is_usable"]) for entry in listed["earlier_backups"]] == [(earlier.backup.label, False)]
                if not count:
                    await stanza.back_up(1, "diff", from_standby=False, on_progress=print)
        assert earlier.backup.label in (await backup_command(new, config, tmp_path, "list"))[1]

        options = (f"--set={earlier.backup.label}", f"--pg1-path={copy.data_dir}", "--archive-mode=off", "--target-timeline=current")
        repositories.run(config, "restore", "--repo=1", *options)
        copy.write_config()
        copy.start()
        await eventually_async(lambda: copy.psql("SELECT pg_is_in_recovery()") == "f", what="the restore ends")
        assert copy.psql("SELECT n FROM t") == "7"


@pytest.mark.extended
async def test_setup_prints_the_statement_that_resets_an_alter_system_value(tmp_path):
    with Repositories(count=2) as repositories, PostgresServer() as server:
        config = repositories.configure(server)
        copy_new_cluster(server)
        server.start()
        correct_command = repositories.settings(config)["archive_command"]

        async def apply(statement: str, expected: str) -> None:
            server.psql(statement)
            server.psql("SELECT pg_reload_conf()")
            await eventually_async(lambda: server.psql("SHOW archive_command") == expected, what="Postgres has reloaded")

        await apply(f"ALTER SYSTEM SET archive_command = '{correct_command} --no-archive-async'", f"{correct_command} --no-archive-async")
        code, output = await backup_command(server, config, tmp_path, "setup")
        lines = [line.strip() for line in output.splitlines() if line.startswith(" ")]
        assert (code, lines) == (1, ["ALTER SYSTEM RESET archive_command;", f"archive_command = '{correct_command}'"])
        await apply(lines[0], correct_command)
        assert (await backup_command(server, config, tmp_path, "setup"))[0] == 0
