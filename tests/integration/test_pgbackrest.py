"""The module that drives pgBackRest, against the real program."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from dataclasses import replace

import pytest

from actions.base import ActionError
from actions.postgres.archive_history import History, coverage
from actions.postgres.pgbackrest import Stanza
from tests.plugins.left_out import left_out
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PostgresServer, copy_new_cluster
from tests.servers.postgres_member import member

KEY = {"repo2-cipher-type": "aes-256-cbc", "repo2-cipher-pass": "right"}


async def test_a_backup_is_listed_and_each_failure_names_its_cause(monkeypatch):
    with Repositories(count=2) as repositories, PostgresServer() as server:
        repositories.options |= KEY | {"repo2-bundle": "y", "no-such-option": "causes a warning"}
        config = repositories.configure(server)
        copy_new_cluster(server)
        server.start()
        async with member(server, "n1") as node:
            stanza = Stanza(node.instance, "main", config)
            assert await stanza.repository_numbers() == (1, 2)
            assert not (await stanza.info(2)).has_stanza
            with pytest.raises(ActionError, match="quorate backup setup"):
                await stanza.back_up(2, "full", from_standby=False, on_progress=print)

            await stanza.create()
            fractions: list[float] = []
            await stanza.back_up(2, "diff", from_standby=False, on_progress=fractions.append)
            history = server.data_dir / "pg_wal" / "00000002.history"
            history.write_text("1\t0/9000000\treason\n")
            await stanza.push(history)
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
            repositories.options |= KEY | {f"repo2-{name}": value for name, value in s3.items()}
            repositories.configure(server)
            problem = (await stanza.info(2)).problem
            assert ("certificate" in problem, "encryption key" in problem) == (True, False), problem
            with pytest.raises(ActionError, match=r"/nowhere\.conf: No such file"):
                await replace(stanza, config=config.with_name("nowhere.conf")).repository_numbers()
            monkeypatch.setenv("PATH", "/nowhere")
            assert "not installed on n1" in (await stanza.info(1)).problem


async def test_root_can_set_up_backups_although_peer_authentication_rejects_it(tmp_path):
    if os.geteuid() != 0:
        left_out("only root runs the server as another user", "run the tests as root")
    with Repositories() as repositories, PostgresServer() as server:
        config = repositories.configure(server)
        server.settings |= {"archive_timeout": "60", "wal_keep_size": "1GB"}
        server.write_config()
        copy_new_cluster(server)
        (server.config_dir / "pg_hba.conf").write_text("local all all peer map=own\n")
        (server.config_dir / "pg_ident.conf").write_text(f"own {server.os_user} postgres\n")
        server.start()
        instance = {"data_dir": server.data_dir, "socket_dir": server.socket_dir, "bin_dir": server.bin_dir}
        members = {"n1": {"port": server.port, **instance}}
        group = {"engine": "postgres", "members": members, "backups": {"pgbackrest": {"config": config}}}
        tree = {"coordination": {"local": {"path": tmp_path / "db"}}, "nodes": {"n1": {}}, "groups": {"main": group}}
        (tmp_path / "quorate.yaml").write_text(json.dumps(tree, default=str))
        command = (sys.executable, "-m", "agent", "backup", "setup", "main", "--config", tmp_path / "quorate.yaml")
        process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT)
        output, _ = await process.communicate()
        assert process.returncode == 0, output.decode()
        assert (repositories.path() / "backup" / "main" / "backup.info").owner() == server.os_user
