"""The template for the data directory of every Postgres member. It is created once per machine, and copied for each run.

A copy takes a tenth of a second, whereas initdb takes a second. The template has the roles of the throwaway Postgres and the lab's tables,
and those of pgbench in the busy profile. It is kept in the cache, under a name with a digest of its inputs, so any change creates a
new one.
"""

import fcntl
import hashlib
import os
import pwd
import shutil
import subprocess
from pathlib import Path

from agent.demo import throwaway_postgres
from tests.install.parts import cache_bin
from tests.servers.ownership import chown_tree
from tests.servers.postgres import OS_USER, PostgresServer, major_version

PROBE_FUNCTION = """
CREATE FUNCTION lab_take() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
  IF pg_is_in_recovery() THEN RETURN false; END IF;
  UPDATE lab_taken SET n = n + 1;
  RETURN true;
END $$"""
PROBE_SQL = ("CREATE TABLE lab_taken (n bigint NOT NULL)", "INSERT INTO lab_taken VALUES (0)", PROBE_FUNCTION)
"""What the sampler of postgres_client.py needs."""
APPEND_FUNCTION = """
CREATE FUNCTION lab_append(list bigint, item bigint) RETURNS boolean LANGUAGE plpgsql SET lock_timeout = '1s' AS $$
BEGIN
  IF pg_is_in_recovery() THEN RETURN false; END IF;
  INSERT INTO lab_lists VALUES (list, ARRAY[item]) ON CONFLICT (key) DO UPDATE SET items = lab_lists.items || item;
  RETURN true;
EXCEPTION WHEN lock_not_available THEN
  RETURN false;
END $$"""
"""A commit that waits for a standby keeps its row lock. Without the timeout, the appends behind it would use up all connections."""
READ_FUNCTION = """
CREATE FUNCTION lab_read(list bigint) RETURNS json LANGUAGE plpgsql AS $$
DECLARE
  in_recovery boolean := pg_is_in_recovery();
BEGIN
  RETURN json_build_array(in_recovery, coalesce((SELECT items FROM lab_lists WHERE key = list), '{}'));
END $$"""
"""The snapshot is taken after the role is known, so that a read during a promotion is not mistaken for a read on a primary."""
SQL = (
    "CREATE TABLE lab_ledger (id bigint PRIMARY KEY, at timestamptz NOT NULL DEFAULT clock_timestamp())",
    *PROBE_SQL,
    "CREATE TABLE lab_lists (key bigint PRIMARY KEY, items bigint[] NOT NULL)",
    APPEND_FUNCTION,
    READ_FUNCTION,
    "GRANT SELECT, INSERT, UPDATE ON lab_lists TO plain",
    "GRANT SELECT, INSERT ON lab_ledger TO plain",
    "GRANT SELECT, UPDATE ON lab_taken TO plain",
    "UPDATE pg_database SET datistemplate = false WHERE datname = 'template0'",
    "DROP DATABASE template0",  # it is unused, and accounts for a third of the files that are copied for each member
)
LEFT_BY_AN_APPLICATION = """
CREATE SCHEMA app;
GRANT USAGE ON SCHEMA app TO PUBLIC;
CREATE FUNCTION app.pg_conf_load_time() RETURNS timestamptz LANGUAGE plpgsql AS $$ BEGIN RAISE 'not the built-in function'; END $$;
CREATE TABLE app.customers (name text);
DO $$
BEGIN
  IF EXISTS (SELECT FROM pg_available_extensions WHERE name = 'pg_trgm') THEN
    CREATE EXTENSION pg_trgm SCHEMA app;
    CREATE INDEX ON app.customers USING gin (name app.gin_trgm_ops);
  END IF;
  IF to_regcollation('"und-x-icu"') IS NOT NULL THEN
    CREATE INDEX ON app.customers (name COLLATE "und-x-icu");
  END IF;
  IF current_setting('server_version_num')::int >= 140000 THEN
    ALTER DATABASE postgres SET idle_session_timeout = '3s';
    ALTER ROLE plain IN DATABASE postgres SET idle_session_timeout = 0;
  END IF;
END $$;
ALTER ROLE ALL SET default_transaction_isolation = serializable;
ALTER DATABASE postgres SET search_path = public, app, pg_catalog;
ALTER DATABASE postgres SET statement_timeout = '30s';
ALTER DATABASE postgres SET idle_in_transaction_session_timeout = '3s';
ALTER DATABASE postgres SET datestyle = German;
ALTER DATABASE postgres SET intervalstyle = iso_8601;
ALTER ROLE quorate SET default_transaction_read_only = on;
"""
"""What a database in use may have. The extension and the collation need a build with contrib and ICU, as Debian's is."""
CLIENT_SETTINGS = {"default_transaction_isolation": "read committed", "statement_timeout": "0", "idle_in_transaction_session_timeout": "0"}
"""The lab's client overrides these, because a failed write would count as downtime."""
OPERATOR_OPTIONS = "-c default_transaction_isolation=read\\ committed -c statement_timeout=0"
"""The options of the lab's own psql. No process of quorate may get them."""
SMALL_SEGMENT_MIB = 1
"""Each promotion starts a new WAL segment. A soak test promotes about eighty times, which would fill a small disk at 16 MiB each."""
TIMEOUT_S = 1800


def template(bin_dir: Path, scale: int, *, is_used: bool = False) -> Path:
    """Return the template's directory, and create it first if necessary. This is safe for concurrent labs.

    `scale` is the scale factor of the pgbench tables, or 0 for none. `is_used` adds what an application leaves behind.
    """
    base = cache_bin().parent
    base.mkdir(parents=True, exist_ok=True)
    client_settings = (f"ALTER ROLE plain IN DATABASE postgres SET {name} = '{value}'" for name, value in CLIENT_SETTINGS.items())
    statements = (*SQL, *client_settings, LEFT_BY_AN_APPLICATION) if is_used else SQL
    inputs = "\n".join([*statements, str(SMALL_SEGMENT_MIB), *throwaway_postgres.ROLES_SQL, *throwaway_postgres.PASSWORDS.values()])
    prefix = f"lab-data-{major_version(bin_dir)}{'-used' * is_used}-scale-{scale}-"
    target = base / f"{prefix}{hashlib.sha256(inputs.encode()).hexdigest()[:12]}"
    with (base / "lab-data.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.is_dir():
            for old in base.glob(f"{prefix}*"):
                shutil.rmtree(old, ignore_errors=True)
            _create(bin_dir, target, statements, scale)
    return target


def _create(bin_dir: Path, target: Path, statements: tuple[str, ...], scale: int) -> None:
    with PostgresServer(bin_dir=bin_dir) as server:
        server.initdb(segment_mib=16 if scale else SMALL_SEGMENT_MIB)
        server.start()
        for statement in statements:
            server.psql(statement)
        if scale:
            _add_pgbench_tables(server, scale)
        server.stop()
        partial = target.with_name(f".{target.name}.{os.getpid()}")
        shutil.copytree(server.data_dir, partial)
        partial.rename(target)


def _add_pgbench_tables(server: PostgresServer, scale: int) -> None:
    """Create the tables without leaving their WAL behind, which every member would get a copy of."""
    server.psql("ALTER SYSTEM SET wal_recycle = off")
    server.psql("SELECT pg_reload_conf()")
    server.run("pgbench", "-iq", "-s", str(scale), "-F", "90", server.socket_dsn(), timeout_s=TIMEOUT_S)
    server.psql("GRANT ALL ON ALL TABLES IN SCHEMA public TO plain")
    server.psql("CHECKPOINT")
    server.psql("ALTER SYSTEM RESET wal_recycle")


def copy_template(bin_dir: Path, data_dir: Path, scale: int = 0, *, is_used: bool = False) -> None:
    """Copy the template to `data_dir` and seal it, so that the server starts read-only however it is started."""
    command = ["cp", "-a", "--reflink=auto", str(template(bin_dir, scale, is_used=is_used)), str(data_dir)]
    subprocess.run(command, check=True, timeout=TIMEOUT_S)
    (data_dir / "standby.signal").touch()
    if OS_USER is not None:
        account = pwd.getpwnam(OS_USER)
        chown_tree(data_dir, account.pw_uid, account.pw_gid)
