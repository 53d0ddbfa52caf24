"""Examines real databases for what their host lacks, and verifies that this harms nothing."""

import asyncio
import shutil

import pytest

from actions.postgres.instance import PostgresInstance
from agent.engines.postgres import databases as module
from agent.engines.postgres.databases import Database, Databases, Mismatch
from tests.plugins.left_out import left_out
from tests.polling import WAIT_LIMIT_S
from tests.servers.postgres import PostgresServer, all_bin_dirs, copy_new_cluster, oldest_and_newest, require_postgres

pytestmark = [pytest.mark.slow, pytest.mark.extended]

ODD_NAME = "it's host=elsewhere ü"


def databases_of(server):
    paths = {"data_dir": server.data_dir, "socket_dir": server.socket_dir, "log_file": server.log_file}
    return Databases(PostgresInstance(node="a", port=server.port, **paths))


def require_icu(server):
    if server.psql("SELECT count(*) FROM pg_collation WHERE collprovider = 'i'") == "0":
        left_out("no ICU in Postgres", "set PG_BIN to a build that has it")


async def examined(server):
    databases = databases_of(server)
    await databases.refresh(WAIT_LIMIT_S, None)
    return databases


@pytest.mark.parametrize("version", oldest_and_newest())
async def test_missing_libraries_and_locales_are_found_and_no_library_is_loaded(version) -> None:
    with PostgresServer(bin_dir=all_bin_dirs()[version]) as server:
        copy_new_cluster(server)
        server.start()
        library = server.data_dir / "own.so"
        shutil.copy(server.psql("SELECT setting || '/dict_snowball.so' FROM pg_config WHERE name = 'PKGLIBDIR'"), library)
        for name, file in (("own", library), ("shipped", "$libdir/dict_snowball")):
            server.psql(f"CREATE FUNCTION {name}(internal) RETURNS internal AS '{file}', 'dsnowball_init' LANGUAGE c")
        for name in (ODD_NAME, "german", "closed"):
            server.psql(f'CREATE DATABASE "{name}" TEMPLATE postgres')
        server.psql("ALTER DATABASE closed ALLOW_CONNECTIONS false")
        server.psql("UPDATE pg_database SET datcollate = 'xx_XX.utf8' WHERE datname = 'german'")
        server.psql(f"""ALTER DATABASE "{ODD_NAME}" SET session_preload_libraries = '{library}', 'absent'""")
        library.write_text("loading this would fail")
        databases = await examined(server)
        outcomes = {name: ("xx_XX.utf8" in found.error, found.untested_reason) for name, found in databases.known.items()}
        assert outcomes == {"postgres": (False, ""), ODD_NAME: (False, ""), "german": (True, "")}
        assert databases.missing_libraries == {"absent"}
        library.unlink()
        await databases.refresh(WAIT_LIMIT_S, 0)
        assert databases.missing_libraries == {"absent", str(library)}


@pytest.mark.parametrize("version", oldest_and_newest())
async def test_missing_time_zones_and_dictionary_files_are_found(version) -> None:
    with PostgresServer(bin_dir=all_bin_dirs()[version]) as server:
        copy_new_cluster(server)
        server.start()
        server.psql(
            """ALTER DATABASE postgres SET timezone = 'Europe/Berlin'; CREATE ROLE app; ALTER ROLE app SET timezone = 'UTC+3';
            CREATE FUNCTION today() RETURNS date SET timezone = 'Asia/Tokyo' LANGUAGE sql AS 'SELECT current_date';
            CREATE TEXT SEARCH DICTIONARY words (template = synonym, synonyms = synonym_sample);
            CREATE TEXT SEARCH DICTIONARY spell (template = ispell, DictFile = ispell_sample, AffFile = ispell_sample, StopWords = german);
            CREATE TEXT SEARCH DICTIONARY phrases (template = thesaurus, dictfile = thesaurus_sample, dictionary = english_stem)"""
        )
        assert (await examined(server)).known["postgres"] == Database()
        server.psql(
            """UPDATE pg_db_role_setting SET setconfig = '{TimeZone=Gone/Berlin}' WHERE setrole = 0;
            UPDATE pg_proc SET proconfig = '{TimeZone=Gone/Tokyo}' WHERE proname = 'today';
            UPDATE pg_ts_dict SET dictinitoption = replace(dictinitoption, '_sample', '_gone')"""
        )
        assert (await examined(server)).known["postgres"].missing_data == (
            *(f"dictionary file {name}" for name in ("ispell_gone.affix", "ispell_gone.dict", "synonym_gone.syn", "thesaurus_gone.ths")),
            "time zone Gone/Berlin",
            "time zone Gone/Tokyo",
        )


async def test_collation_mismatch_names_its_indexes_and_an_older_package_is_found(postgres) -> None:
    require_icu(postgres)
    postgres.psql("CREATE EXTENSION pg_trgm; CREATE COLLATION own (provider = icu, locale = 'de')")
    postgres.psql("CREATE TABLE t (id int PRIMARY KEY, name text COLLATE own UNIQUE)")
    databases = await examined(postgres)
    (extension,) = databases.known["postgres"].extensions
    assert databases.known == {"postgres": Database(("pg_trgm",), (extension,))}
    assert (databases.missing_libraries, [*databases.older_extensions(databases.known["postgres"])]) == (set(), [])
    actual = postgres.psql("SELECT collversion FROM pg_collation WHERE collname = 'own'")
    postgres.psql("UPDATE pg_collation SET collversion = '1.0' WHERE collprovider = 'i'; UPDATE pg_extension SET extversion = '1.100'")
    await databases.refresh(WAIT_LIMIT_S, 1)
    assert databases.known["postgres"].mismatches == (Mismatch("1.0", actual, ("public.t_name_key",)),)
    assert [*databases.older_extensions(databases.known["postgres"])] == [("pg_trgm", "1.100", extension[1])]
    postgres.psql("UPDATE pg_collation SET collprovider = 'c', collcollate = 'xx_XX', collctype = 'xx_XX' WHERE collname = 'own'")
    assert "xx_XX" in (await examined(postgres)).known["postgres"].error


async def test_outdated_index_on_a_built_in_collation_is_found(postgres) -> None:
    """pg_depend lacks such a collation, which the test imitates on any version."""
    require_icu(postgres)
    postgres.psql("CREATE COLLATION own (provider = icu, locale = 'de'); CREATE TABLE t (name text COLLATE own UNIQUE)")
    postgres.psql("DELETE FROM pg_depend WHERE refclassid = 'pg_collation'::regclass")
    postgres.psql("UPDATE pg_collation SET collversion = '1.0' WHERE collname = 'own'")
    assert [found.indexes for found in (await examined(postgres)).known["postgres"].mismatches] == [("public.t_name_key",)]


async def test_databases_take_turns_and_a_rejected_login_is_no_fault(postgres) -> None:
    for name in "abc":
        postgres.psql(f"CREATE DATABASE {name} TEMPLATE postgres")
    databases = databases_of(postgres)
    await databases.refresh(0, 0)
    assert (list(databases.known), databases.outdated) == (["c"], {"a", "b", "postgres"})
    await databases.refresh(WAIT_LIMIT_S, 0)
    await databases.refresh(WAIT_LIMIT_S, 1)
    assert (list(databases.known), databases.outdated) == (["b", "a", "postgres", "c"], set())
    rules = postgres.config_file.with_name("pg_hba.conf")
    rules.write_text(f"local a all reject\n{rules.read_text()}")
    postgres.stop()
    postgres.start()
    await databases.refresh(WAIT_LIMIT_S, 0)
    assert {name: found.error for name, found in databases.known.items() if found.untested_reason} == {"a": ""}


async def test_database_can_be_dropped_while_a_frozen_agent_is_connected_to_it(postgres, monkeypatch) -> None:
    require_postgres(postgres.bin_dir, 14, "idle_session_timeout")
    postgres.psql("CREATE DATABASE doomed TEMPLATE postgres")
    read = module._read

    async def freeze(connection):
        if connection.info.dbname == "doomed":
            postgres.psql("DROP DATABASE doomed")  # blocks the event loop
            await asyncio.sleep(0)
        return await read(connection)

    monkeypatch.setattr(module, "_read", freeze)
    databases = await examined(postgres)
    assert databases.known["doomed"].error == ""
    await databases.refresh(WAIT_LIMIT_S, 0)
    assert list(databases.known) == ["postgres"]
