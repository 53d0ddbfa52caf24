"""Prints or creates the three Postgres roles that quorate needs, and the pg_hba.conf entries that admit them from every node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import LiteralString

import psycopg
from psycopg import sql

from actions.instance import Login
from actions.postgres.instance import REWIND_FUNCTIONS
from actions.postgres.managed_files import with_rules
from actions.postgres.passwords import matches_stored_hash, scram_verifier
from agent.setup.atomic_files import write_atomically
from agent.setup.detect_postgres import QUERY_TIMEOUT_S, ServerUnavailable
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.hosts import as_network
from agent.toolkit.polling import Polling
from agent.toolkit.security.secrets import read_secret

BEGIN = "# quorate init: begin"
END = "# quorate init: end"
LOGIN_WAIT_S = 1.5
LOGIN_RETRY_S = 0.5
"""Postgres reloads pg_hba.conf asynchronously."""
PRIVILEGES: Mapping[str, tuple[LiteralString, tuple[LiteralString, ...]]] = {
    "monitor": ("LOGIN", ("GRANT pg_monitor TO {}",)),
    "replication": ("LOGIN REPLICATION", ()),
    "rewind": ("LOGIN", (f"GRANT EXECUTE ON FUNCTION {', '.join(REWIND_FUNCTIONS)} TO {{}}",)),
}
"""The `options` and `grants` of each login of a group."""


@dataclass(frozen=True, slots=True)
class Role:
    """A role and its privileges. `options` go to CREATE ROLE, and `grants` are statements with {} for the role name."""

    user: str
    password_file: Path
    options: LiteralString
    grants: tuple[LiteralString, ...] = ()


def roles_in(section: Mapping[str, object]) -> tuple[Role, ...]:
    """Return the roles for the logins of the group's section that have a password file."""
    result = []
    for key, (options, grants) in PRIVILEGES.items():
        login = section.get(key)
        if isinstance(login, dict) and "password_file" in login:
            result.append(Role(str(login["user"]), Path(str(login["password_file"])), options, grants))
    return tuple(result)


def role_script(roles: Iterable[Role]) -> Iterator[str]:
    """Yield a psql script that creates the roles on the primary.

    It contains no plain-text password, and prompts for one whose file cannot be read.
    """
    for role in roles:
        name = '"' + role.user.replace('"', '""') + '"'
        try:
            verifier = scram_verifier(read_secret(role.password_file))
        except ConfigurationError:
            yield f"CREATE ROLE {name} {role.options};"
            yield f"\\password {name}"
        else:
            yield f"CREATE ROLE {name} {role.options} PASSWORD '{verifier}';"
        yield from (f"{grant.format(name)};" for grant in role.grants)


def create_roles(connection: psycopg.Connection, roles: Iterable[Role]) -> Iterator[str]:
    """Create the missing roles and grant each its privileges, yielding a message for each.

    Raises ServerUnavailable, before any change, if a role already has a different password, because standbys and backups may be using it.
    """
    logins = {role: Login(role.user, read_secret(role.password_file)) for role in roles}
    for role, login in logins.items():
        row = connection.execute("SELECT rolpassword FROM pg_authid WHERE rolname = %s", (role.user,)).fetchone()
        if row is not None and row[0] is not None and not matches_stored_hash(login, row[0]):
            advice = f"Write that password to {role.password_file}, or choose another role in --answers, and run this command again"
            raise ServerUnavailable(f"role {role.user} already has a different password, which other clients may use. {advice}")
    for role, login in logins.items():
        yield create_or_update_role(connection, login, role.options, role.grants)


def create_or_update_role(connection: psycopg.Connection, login: Login, options: LiteralString, grants: Iterable[LiteralString]) -> str:
    """Create or update one role, and return a message for the user."""
    name = sql.Identifier(login.user)
    exists = connection.execute("SELECT 1 FROM pg_roles WHERE rolname = %s", (login.user,)).fetchone() is not None
    verb = sql.SQL("ALTER" if exists else "CREATE")
    verifier = scram_verifier(login.password) if login.password else None
    with connection.transaction():
        connection.execute("SET LOCAL log_statement = 'none'")
        connection.execute(t"{verb:q} ROLE {name:i} {sql.SQL(options):q} PASSWORD {verifier:l}")
        for grant in grants:
            connection.execute(sql.SQL(grant).format(name))
    return f"role {login.user}: {'privileges and password updated' if exists else 'created'}"


def pg_hba_entries(roles: Iterable[Role], database: str, addresses: Iterable[str], *, requires_tls: bool = False) -> Iterator[str]:
    """Yield the pg_hba.conf entries for the roles. They belong at the top of the file, because the first match counts."""
    kind = "hostssl" if requires_tls else "host"
    for role in roles:
        database_field = "replication" if "REPLICATION" in role.options else database
        for address in addresses:
            yield f'{kind}  {database_field}  "{role.user}"  {as_network(address)}  scram-sha-256'


def with_pg_hba_entries(before: str, entries: Iterable[str], *, is_managed: bool = False) -> str:
    """Return the file's text with the entries at the top, between markers. The entries of an earlier run are removed.

    With `is_managed`, they go into the block that the agent maintains.
    """
    start, _, rest = before.partition(f"{BEGIN}\n")
    _, end_marker, end = rest.partition(f"{END}\n")
    others = start + end if end_marker else before
    return with_rules(others, [*entries]) if is_managed else "\n".join((BEGIN, *entries, END, "")) + others


def update_pg_hba(connection: psycopg.Connection, entries: Iterable[str], *, is_managed: bool) -> str:
    """Put the entries at the top of pg_hba.conf, replacing those of an earlier run, reload Postgres and return a message.

    If Postgres rejects the file, restore it and raise ServerUnavailable.
    """
    row = connection.execute("SELECT current_setting('hba_file')").fetchone()
    assert row is not None
    file = Path(row[0])
    before = file.read_text(errors="surrogateescape")
    after = with_pg_hba_entries(before, entries, is_managed=is_managed)
    if after == before:
        return f"{file}: already has the entries"
    backup = write_atomically(file, after)
    invalid_rule = connection.execute("SELECT line_number, error FROM pg_hba_file_rules WHERE error IS NOT NULL LIMIT 1").fetchone()
    if invalid_rule is not None:
        write_atomically(file, before, keeps_backup=False)
        raise ServerUnavailable(f"Postgres rejected line {invalid_rule[0]} of {file} ({invalid_rule[1]}); the file was restored")
    connection.execute("SELECT pg_reload_conf()")
    return f"{file}: entries added; the previous version is {backup}"


def verify_logins(connection: psycopg.Connection, roles: Iterable[Role]) -> None:
    """Log in to the same server with each role over TCP, as the agents will. Raises ServerUnavailable."""
    ((setting,),) = connection.execute("SHOW listen_addresses").fetchall()
    addresses = [address.strip() for address in setting.split(",")]
    host = "127.0.0.1" if {"*", "0.0.0.0", "localhost", "127.0.0.1", ""} & set(addresses) else addresses[0]  # noqa: S104 - only compared
    for role in roles:
        for _ in Polling(LOGIN_WAIT_S, LOGIN_RETRY_S):
            if not (error := _login_error(role, host, connection.info)):
                break
        else:
            raise ServerUnavailable(f"role {role.user} exists, but cannot log in ({error}). Correct that, and run this command again")


def _login_error(role: Role, host: str, server: psycopg.ConnectionInfo) -> str:
    try:
        psycopg.connect(
            host=host,
            port=server.port,
            dbname=server.dbname,
            user=role.user,
            password=read_secret(role.password_file),
            replication="true" if "REPLICATION" in role.options else "false",
            connect_timeout=QUERY_TIMEOUT_S,
        ).close()
    except psycopg.Error as error:
        return " ".join(str(error).split())
    return ""
