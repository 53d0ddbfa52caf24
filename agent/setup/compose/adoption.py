"""Prepares the running Postgres of a Compose project for a failover group: its roles, their pg_hba.conf entries, and one setting."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from actions.instance import Login
from actions.postgres.passwords import matches_stored_hash, scram_verifier
from agent.setup import postgres_roles
from agent.setup.compose.group import ROLES, Adoption
from agent.setup.compose.inspection import AdoptionRefused, Container, Inspection
from agent.setup.compose.project import Project

_SAVE_FILE = 'umask 077 && cat > "$1.new" && sync && mv "$1.new" "$1"'


def prepare(project: Project, inspection: Inspection, passwords: Mapping[str, str]) -> Iterator[str]:
    """Create the roles, pg_hba.conf entries and settings without a restart, and yield a message for each. It can be repeated."""
    adoption = inspection.adoption
    container = Container(project.files.original_options, adoption.service, adoption.superuser, adoption.port)
    create_roles(container, passwords)
    yield f"created the roles {', '.join(ROLES.values())}"
    roles = [postgres_roles.Role(user, Path(), postgres_roles.PRIVILEGES[key][0]) for key, user in ROLES.items()]
    entries = postgres_roles.pg_hba_entries(roles, "postgres", ("127.0.0.1", f"{adoption.network}.0/25"))
    _change_file(
        container, adoption, f"{adoption.original_data_dir}/pg_hba.conf", lambda text: postgres_roles.with_pg_hba_entries(text, entries)
    )
    yield "added their entries to pg_hba.conf"
    if inspection.needs_hints:
        container.sql("ALTER SYSTEM SET wal_log_hints = on")
        yield "set wal_log_hints, which pg_rewind needs"
    if error := container.sql("SELECT error FROM pg_hba_file_rules UNION SELECT error FROM pg_file_settings WHERE name IS NULL"):
        raise AdoptionRefused(f"Postgres reports an error in its configuration files: {error}. Correct it, and run this command again")


def create_roles(container: Container, passwords: Mapping[str, str]) -> None:
    """Create the group's roles. Raises AdoptionRefused, before any change, if one exists with a different password."""
    for key, user in ROLES.items():
        stored_hash = container.sql(f"SELECT rolpassword FROM pg_authid WHERE rolname = '{user}'")  # noqa: S608 (our names)
        if stored_hash and not matches_stored_hash(Login(user, passwords[key]), stored_hash):
            advice = f"Write that password to secrets/{key}.password beside quorate.yaml, and run this command again"
            raise AdoptionRefused(f"role {user} already has a different password, which other clients may use. {advice}")
    container.sql(_role_script(passwords))


def reset_roles(project: Project, adoption: Adoption, passwords: Mapping[str, str]) -> None:
    """Give the roles of a running group their passwords and privileges again, as after the restore of a dump. Raises DockerError."""
    Container(project.files.combined_options, adoption.service, adoption.superuser, adoption.port).sql(_role_script(passwords))


def _role_script(passwords: Mapping[str, str]) -> str:
    lines = ["BEGIN;", "SET LOCAL log_statement = 'none';"]
    for key, user in ROLES.items():
        options, grants = postgres_roles.PRIVILEGES[key]
        lines.append(f"DO $$BEGIN CREATE ROLE {user}; EXCEPTION WHEN duplicate_object THEN END$$;")
        lines.append(f"ALTER ROLE {user} {options} PASSWORD '{scram_verifier(passwords[key])}';")
        lines += [f"{grant.format(user)};" for grant in grants]
    return "\n".join((*lines, "COMMIT;"))


def _change_file(container: Container, adoption: Adoption, path: str, change: Callable[[str], str]) -> None:
    user = f"{adoption.uid}:{adoption.gid}"
    container.run("sh", "-c", _SAVE_FILE, "-", path, stdin=change(container.run("cat", path, user=user)), user=user)
