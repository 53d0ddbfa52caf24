"""Tests of a member whose paths or version change, as in a major upgrade."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionError, Guard
from actions.postgres.instance import Upstream
from actions.postgres.lifecycle import Start, Stop
from actions.postgres.rejoin import Copy
from actions.postgres.session import PostgresSession
from agent.configuration.loader import load
from agent.configuration.model import Configuration
from agent.engines.postgres.backups import PostgresBackups
from tests.plugins.left_out import does_not_apply
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import PostgresServer, all_bin_dirs, copy_new_cluster, oldest_and_newest
from tests.servers.postgres_member import instance_of, member, new_server
from tests.unit.agent.preconditions.running import failures

pytestmark = pytest.mark.extended

OLD = oldest_and_newest()[0]
NEW = oldest_and_newest()[-1]


@pytest.fixture
def two_versions() -> None:
    if OLD == NEW:
        does_not_apply("only one major version of Postgres is installed")


def configuration_of(server: PostgresServer, directory: Path, backups: Path | None = None, **changes: object) -> Configuration:
    paths = {name: getattr(server, name) for name in ("data_dir", "socket_dir", "bin_dir", "config_file", "port")}
    group = {"engine": "postgres", "members": {"n1": {key: value for key, value in (paths | changes).items() if value}}}
    group |= {"backups": {"pgbackrest": {"config": backups}}} if backups else {}
    tree = {"coordination": {"local": {"path": directory / "db"}}, "nodes": {"n1": {}}, "groups": {"main": group}}
    (directory / "quorate.yaml").write_text(json.dumps(tree, default=str))
    return load(directory / "quorate.yaml", {})


async def problems(configuration: Configuration) -> list[tuple[str, str]]:
    return [(result.name, result.subject) for result in await failures(configuration, "n1", "postgres_installation", "postgres_setup")]


@pytest.mark.usefixtures("two_versions")
async def test_config_check_names_each_key_that_was_left_at_the_old_version(tmp_path: Path) -> None:
    with new_server(OLD) as old, new_server(NEW) as new:
        (new.data_dir / "postgresql.conf").unlink()  # as on Debian
        assert await problems(configuration_of(new, tmp_path, parameters={"work_mem": "8MB"})) == []
        for key, value in (("config_file", old.config_file), ("config_file", None), ("bin_dir", old.bin_dir)):
            assert await problems(configuration_of(new, tmp_path, **{key: value})) == [("postgres_paths", key)]
        shutil.rmtree(new.data_dir)  # a standby before it is cloned
        assert await problems(configuration_of(new, tmp_path)) == []
        assert await problems(configuration_of(new, tmp_path, config_file=old.config_file)) == [("postgres_paths", "config_file")]


async def test_configuration_file_of_another_cluster_does_not_start_that_cluster() -> None:
    with new_server(OLD) as other, new_server(OLD) as server:
        async with member(server, "n1") as node:
            with pytest.raises(ActionError, match=str(other.data_dir)):
                await Start(replace(node.instance, config_file=other.config_file, start_timeout_s=5), node.session).apply(Guard())
        assert (other.pid(), server.pid()) == (None, None)


async def test_member_is_cloned_into_a_directory_whose_parents_are_missing() -> None:
    with new_server(OLD, config_inside=True) as primary, PostgresServer(bin_dir=primary.bin_dir) as server:
        primary.start()
        primary.psql("CREATE TABLE t AS SELECT 7")
        primary.config_file.write_text(primary.config_file.read_text().replace("data_directory", "#").replace("hba_file", "#"))
        data_dir = server.directory / "postgresql" / "17" / "main"
        instance = instance_of(server, "fresh", config_inside=True)
        instance = replace(instance, data_dir=data_dir, log_file=data_dir.with_suffix(".log"), socket_dir=primary.socket_dir)
        session = PostgresSession(instance)
        try:
            await Copy(instance, session, Upstream("old", primary.host, primary.port)).apply(Guard())
            assert await session.rows("TABLE public.t") == [(7,)]
        finally:
            await Stop(instance, session).apply(Guard())


@pytest.mark.usefixtures("two_versions")
async def test_pgbackrest_that_is_too_old_is_named_instead_of_a_stanza_upgrade(tmp_path: Path) -> None:
    bin_dirs = all_bin_dirs()
    with Repositories() as repositories, PostgresServer(bin_dir=bin_dirs[OLD]) as old, PostgresServer(bin_dir=bin_dirs[NEW]) as new:
        if repositories.version > (2, 45):
            does_not_apply("this pgBackRest may support the newest Postgres")
        config = repositories.configure(old)
        copy_new_cluster(old)
        old.start()
        repositories.run(config, "stanza-create")
        assert await problems(configuration_of(old, tmp_path, config)) == []

        config = repositories.configure(new)
        copy_new_cluster(new)
        configuration = configuration_of(new, tmp_path, config)
        (result,) = await failures(configuration, "n1", "postgres_installation")
        assert result.name == "pgbackrest_version"
        new.start()
        tool = PostgresBackups(configuration, "main", "n1")
        await tool.begin_command()
        status = await tool.read(1)
        assert (status.is_broken, result.sentence in status.problem, "stanza-upgrade" in status.problem) == (True, True, False)
        with pytest.raises(ActionError, match="does not support"):
            await tool.prepare()
