"""Edits the files of a real Postgres, with and without a reload."""

import time

import pytest

from agent.engines.postgres.adapter import postgres_service
from agent.preconditions.definitions.postgres_files import postgres_files_loaded
from tests.integration.preconditions.test_certificates import context_of
from tests.polling import eventually

pytestmark = pytest.mark.slow


async def test_edit_is_reported_until_it_is_loaded_and_a_mistake_until_it_is_corrected(postgres) -> None:
    section = {key: str(getattr(postgres, key)) for key in ("data_dir", "socket_dir", "bin_dir")}
    section |= {"port": postgres.port, **({"os_user": postgres.os_user} if postgres.os_user else {})}
    context = context_of("main", groups={"main": {"engine": "postgres", "members": {"n1": {}}, "postgres": section}})
    rules = postgres.config_file.with_name("pg_hba.conf")
    original = rules.read_text()

    async def failed() -> list[str]:
        found = [observation async for observation in postgres_files_loaded.test(context)]
        assert {observation.state for observation in found} <= {"failed"}, found
        return [observation.subject for observation in found]

    def reload() -> None:
        loaded = postgres.psql("SELECT pg_conf_load_time()")
        postgres.psql("SELECT pg_reload_conf()")
        eventually(lambda: postgres.psql("SELECT pg_conf_load_time()") != loaded)
        second = int(time.time())
        eventually(lambda: time.time() > second + 1.02)  # pg_stat_file has whole seconds

    reload()
    assert await failed() == []
    rules.write_text(f"{original}# a comment\n")
    assert await failed() == []
    rules.write_text(f"{original}host all plain all reject\n")
    postgres.psql("ALTER SYSTEM SET shared_buffers = '17MB'")
    assert set(await failed()) == {str(rules), str(postgres.data_dir / "postgresql.auto.conf")}
    rules.write_text(f"{original}host all plain all rejetc\n")
    reload()
    assert [(found.subject, found.severity) async for found in postgres_files_loaded.test(context)] == [(str(rules), "critical")]
    service = postgres_service(context.configuration, "main", "n1")
    assert str(rules) in await service.restart_obstacle()
    rules.write_text(original)
    with postgres.config_file.open("a") as file:
        file.write("default_text_search_config = 'public.of_another_database'\n")
    reload()
    assert (await failed(), await service.restart_obstacle()) == ([], "")
    await service.close()
