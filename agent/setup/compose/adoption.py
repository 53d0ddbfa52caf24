"""Inspects and prepares the running Postgres of a Compose project for a failover group, and returns a group to a single server."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import Any

from actions.instance import Login
from actions.postgres.files import AUTO_CONF, setting_line
from actions.postgres.passwords import matches_stored_hash, scram_verifier
from agent.setup import postgres_roles
from agent.setup.compose.command import DockerError, run_compose, run_docker
from agent.setup.compose.databases import is_postgres, postgres_user
from agent.setup.compose.group import MEMBER_DROPS, NETWORK, ROLES, Adoption, sidecar_of
from agent.setup.compose.override import SIDECAR
from agent.setup.compose.project import Mount, Project, Service, defining_file, mapping, resolve
from agent.toolkit.clients.postgres_sessions import WRITING, setup_sql
from agent.toolkit.errors import QuorateError, UsageError

NETWORKS = ("192.0.2", "198.51.100", "203.0.113")
"""The ranges that are reserved for documentation, and therefore collide with no real network."""
STOP_TIMEOUT_S = 300.0
START_TIMEOUT_S = 1800.0
"""This includes building the sidecar's image."""
_FACTS_QUERY = """
SELECT json_build_object(
  'settings', (SELECT json_object_agg(name, setting) FROM pg_settings),
  'options', (SELECT json_agg(name) FROM pg_settings WHERE source = 'command line'),
  'fixed_paths', (SELECT count(*) FROM pg_file_settings WHERE name IN ('data_directory', 'hba_file', 'ident_file')),
  'is_standby', pg_is_in_recovery(),
  'tablespaces', (SELECT count(*) FROM pg_tablespace WHERE pg_tablespace_location(oid) <> ''),
  'admits_any_address', (SELECT count(*) > 0 FROM pg_hba_file_rules
    WHERE type LIKE 'host%' AND auth_method <> 'reject' AND (address IN ('all', 'samenet') OR netmask = '0.0.0.0')),
  'size', (SELECT pg_size_pretty(sum(pg_database_size(oid))) FROM pg_database))
"""
_SAVE_FILE = 'umask 077 && cat > "$1.new" && sync && mv "$1.new" "$1"'


class AdoptionRefused(QuorateError):
    """The service cannot become a failover group as it is. Nothing was changed."""


@dataclass(frozen=True, slots=True)
class Inspection:
    """The result of inspecting the server. `settings` are those that the members need in a configuration file."""

    adoption: Adoption
    settings: Mapping[str, str]
    size: str


@dataclass(frozen=True, slots=True)
class Container:
    """The running container of a service."""

    options: tuple[str, ...]
    """Those that select the project's files."""
    service: str
    superuser: str

    def run(self, *command: str, stdin: str = "", user: str = "") -> str:
        return run_compose(self.options, "exec", "-T", *(("--user", user) if user else ()), self.service, *command, stdin=stdin)

    def sql(self, script: str, port: int | None = None) -> str:
        options = ("-v", "ON_ERROR_STOP=1", "-U", self.superuser, "-d", "postgres", *(() if port is None else ("-p", str(port))))
        return self.run("psql", "-XAtqw", *options, stdin=f"{setup_sql(WRITING, 0)};\n{script}").strip()


def inspect(project: Project, name: str, coordinator: str = "consul") -> Inspection:
    """Inspect the running server without changing it. Raises QuorateError if it cannot be adopted."""
    service = project.services.get(name)
    if service is None or not is_postgres(service):
        known = ", ".join(other.name for other in project.services.values() if is_postgres(other)) or "none"
        raise UsageError(f"--failover: {name} is not a Postgres service of this project (found: {known})")
    if not project.is_resolved:
        raise AdoptionRefused("--failover needs `docker compose`; run it on the host of the database")
    container = Container(project.files.original_options, name, postgres_user(service))
    try:
        facts = json.loads(container.sql(_FACTS_QUERY))
        data_dir = facts["settings"]["data_directory"]
        uid, gid = container.run("bash", "-c", 'stat -c "%u %g" "$1"', "-", data_dir).split()
        has_wal_link = container.run("bash", "-c", "[[ ! -L $1/pg_wal ]] || echo link", "-", data_dir) != ""
    except DockerError as error:
        advice = f"It must be running, have bash, and admit the superuser {container.superuser} on its socket without a password"
        raise AdoptionRefused(f"cannot inspect {name}: {error}. {advice}") from None
    mount = data_mount(service, data_dir)
    settings = facts["settings"]
    config_file = "" if settings["config_file"] == f"{data_dir}/postgresql.conf" else settings["config_file"]
    target = "" if mount is None else str(mount.target)
    identity = (name, container.superuser, int(settings["port"]), int(uid), int(gid))
    adoption = Adoption(*identity, target, data_dir, config_file, _free_network(), coordinator=coordinator)
    obstacles = [*_project_obstacles(project, service, adoption, mount), *_server_obstacles(facts, has_wal_link=has_wal_link)]
    if obstacles:
        raise AdoptionRefused(f"{name} cannot become a failover group: {'; '.join(obstacles)}. Nothing was changed")
    return Inspection(adoption, _settings_to_keep(service, facts), facts["size"])


def data_mount(service: Service, data_dir: str) -> Mount | None:
    """Return the named volume or bind mount that holds the data directory."""
    mounts = [mount for mount in service.mounts if PurePosixPath(data_dir).is_relative_to(mount.target)]
    mount = max(mounts, key=lambda mount: len(mount.target.parts), default=None)
    return mount if mount is not None and mount.source else None


def _project_obstacles(project: Project, service: Service, adoption: Adoption, mount: Mount | None) -> Iterator[str]:
    if mount is None or _is_hidden_by_anonymous_volume(project, adoption):
        yield f"{adoption.original_data_dir} is not in a named volume or a bind mount, so the data would be lost with the container"
    elif users := [other.name for other in project.services.values() if other is not service and _uses(other, service, mount)]:
        yield f"{', '.join(users)} also uses its container or its data volume"
    if not service.networks or service.replicas != 1:
        yield "it must have one replica, and no network_mode"
    if keys := uninherited_keys(project, service):
        yield f"another file changes its {', '.join(keys)}; move that into {defining_file(project.files, service.name).name}"
    if taken := sorted(project.services.keys() & set(adoption.services)):
        yield f"the project already has a service named {taken[0]}"
    if taken := sorted(project.volumes.keys() & set(adoption.volumes)):
        yield f"the project already has a volume named {taken[0]}"
    if stale := existing_volumes(project, adoption):
        yield f"volumes of an earlier group exist; if you no longer need them, run: docker volume rm {' '.join(stale)}"
    if any(NETWORK in other.networks for other in project.services.values()):
        yield f"the project already has a network named {NETWORK}"


def existing_volumes(project: Project, adoption: Adoption) -> list[str]:
    """Return Docker's names of those volumes of the group that exist."""
    existing = set(run_docker("volume", "ls", "--quiet").split())
    return [name for volume in adoption.volumes if (name := f"{project.name}_{volume}") in existing]


def has_started(project: Project, adoption: Adoption) -> bool:
    """Return whether the group may have been started, and the data moved."""
    return bool(existing_volumes(project, adoption))


def service_names(project: Project) -> list[str]:
    """Return the services of the project with the current override file."""
    return run_compose(project.files.combined_options, "config", "--services").split()


def _uses(other: Service, service: Service, mount: Mount) -> bool:
    shares_container = f"service:{service.name}" in (other.definition.get("network_mode"), other.definition.get("pid"))
    volumes_from = other.definition.get("volumes_from")
    inherits_volumes = isinstance(volumes_from, list) and any(str(entry).partition(":")[0] == service.name for entry in volumes_from)
    return shares_container or inherits_volumes or any(entry.source == mount.source for entry in other.mounts)


def uninherited_keys(project: Project, service: Service) -> list[str]:
    """Return the keys that the members would get wrong, because they can extend the service of only one file."""
    files = project.files
    file = defining_file(files, service.name)
    if files.original == (file,) and file.parent == files.directory:
        return []
    alone = replace(files, original=(file,), directory=file.parent, env_files=files.env_files or files.default_env_files)
    inherited = mapping(mapping(resolve(alone, "--no-consistency").get("services")).get(service.name))
    replaced = (MEMBER_DROPS & service.definition.keys()) | {"restart", "healthcheck", "stop_grace_period"}
    return sorted(key for key in {*inherited, *service.definition} - replaced if inherited.get(key) != service.definition.get(key))


def _is_hidden_by_anonymous_volume(project: Project, adoption: Adoption) -> bool:
    """Return whether a VOLUME of the image lies between the declared mount and the data directory."""
    container = run_compose(project.files.original_options, "ps", "--quiet", adoption.service).split()[0]
    targets = [PurePosixPath(mount["Destination"]) for mount in json.loads(run_docker("inspect", "-f", "{{json .Mounts}}", container))]
    holders = [target for target in targets if PurePosixPath(adoption.original_data_dir).is_relative_to(target)]
    return str(max(holders, key=lambda target: len(target.parts), default="")) != adoption.mount_target


def _server_obstacles(facts: Mapping[str, Any], *, has_wal_link: bool) -> Iterator[str]:
    settings = facts["settings"]
    if int(settings["server_version_num"]) < 130000:
        yield "it needs Postgres 13 or later"
    if facts["is_standby"]:
        yield "it is a standby"
    if settings["synchronous_standby_names"]:
        yield "synchronous_standby_names is set"
    if facts["tablespaces"] or has_wal_link:
        yield "it has tablespaces or WAL outside its data directory"
    if facts["fixed_paths"] or settings["hba_file"] != f"{settings['data_directory']}/pg_hba.conf":
        yield "data_directory, hba_file or ident_file is set; keep pg_hba.conf in the data directory, and remove these settings"
    if not facts["admits_any_address"]:
        yield "pg_hba.conf admits clients by their addresses, but they will arrive from the proxy; add an entry with the address `samenet`"
    if settings["wal_level"] == "minimal" or int(settings["max_wal_senders"]) < 3 or int(settings["max_replication_slots"]) < 2:
        yield "replication is turned off; remove the settings wal_level, max_wal_senders and max_replication_slots"


def _settings_to_keep(service: Service, facts: Mapping[str, Any]) -> dict[str, str]:
    """Return the settings of the command line, which quorate's own start of the server would lose, and those that the group needs."""
    settings = {name: facts["settings"][name] for name in facts["options"] or ()}
    for word in service.command:  # pg_settings does not list an application's own settings
        if (option := re.fullmatch(r"(?:--|-c ?)?(\w+\.[\w.]+)=(.*)", word)) is not None:
            settings.setdefault(option[1], option[2])
    settings.pop("config_file", None)
    if facts["settings"]["data_checksums"] == "off" and facts["settings"]["wal_log_hints"] == "off":
        settings["wal_log_hints"] = "on"
    return settings


def _free_network() -> str:
    names = run_docker("network", "ls", "--quiet").split()
    subnets = run_docker("network", "inspect", "-f", "{{range .IPAM.Config}}{{.Subnet}} {{end}}", *names).split()
    used = [network for subnet in subnets if (network := ipaddress.ip_network(subnet, strict=False)).version == 4]
    for prefix in NETWORKS:
        if not any(ipaddress.ip_network(f"{prefix}.0/24").overlaps(network) for network in used):
            return prefix
    raise AdoptionRefused(f"Docker already uses the networks {', '.join(f'{prefix}.0/24' for prefix in NETWORKS)}; one must be free")


def prepare(project: Project, inspection: Inspection, passwords: Mapping[str, str]) -> Iterator[str]:
    """Create the roles, pg_hba.conf entries and settings without a restart, and yield a message for each. It can be repeated."""
    adoption = inspection.adoption
    container = Container(project.files.original_options, adoption.service, adoption.superuser)
    create_roles(container, passwords)
    yield f"created the roles {', '.join(ROLES.values())}"
    roles = [postgres_roles.Role(user, Path(), postgres_roles.PRIVILEGES[key][0]) for key, user in ROLES.items()]
    entries = postgres_roles.pg_hba_entries(roles, "postgres", ("127.0.0.1", f"{adoption.network}.0/25"))
    _change_file(
        container, adoption, f"{adoption.original_data_dir}/pg_hba.conf", lambda text: postgres_roles.with_pg_hba_entries(text, entries)
    )
    yield "added their entries to pg_hba.conf"
    if inspection.settings:
        name = AUTO_CONF if adoption.config_file else "postgresql.conf"
        lines = "".join(f"{setting_line(*setting)}\n" for setting in inspection.settings.items())
        _change_file(
            container, adoption, f"{adoption.original_data_dir}/{name}", lambda text: text if text.endswith(lines) else f"{text}\n{lines}"
        )
        yield f"added to {name}: {', '.join(inspection.settings)}"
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


def stop_group(project: Project, adoption: Adoption, report: Callable[[str], None]) -> None:
    """Stop the group with the first member as its primary, so that the original volume has all data. Raises QuorateError."""
    options = project.files.combined_options
    first, second = adoption.members
    if not _has_data(project, adoption, second):  # the group may be unable to start, and nothing can be lost
        run_compose(options, "stop", adoption.service, sidecar_of(second), second, timeout_s=STOP_TIMEOUT_S)
        return
    agent = Container(options, SIDECAR, adoption.superuser)
    status = json.loads(agent.run("quorate", "status", adoption.group, "--output", "json"))
    if status["leader"] != first:
        report(f"switching over to {first}, which has the original volume")
        run_compose(
            options, "exec", "-T", SIDECAR, "quorate", "switchover", adoption.group, "--to", first, "--yes", timeout_s=STOP_TIMEOUT_S
        )
    if not status["paused"]:
        agent.run("quorate", "pause", adoption.group, "--yes", "--reason", "the group is being removed")
    report(f"stopping {adoption.service} and {second}")
    run_compose(options, "stop", adoption.service, sidecar_of(second), second, timeout_s=STOP_TIMEOUT_S)
    if Container(options, first, adoption.superuser).sql("SELECT pg_is_in_recovery()", adoption.port) != "f":
        restart = f"{project.files.command_text} up -d"
        raise AdoptionRefused(f"{first} is not the primary. Run `{restart}` and `quorate resume {adoption.group}`, then try again")


def _has_data(project: Project, adoption: Adoption, member: str) -> bool:
    control_file = PurePosixPath("/data", member, adoption.relative_dir, "main/global/pg_control")
    command = ("--entrypoint", "sh", adoption.mover, "-c", '[ ! -e "$1" ] || echo found', "-", str(control_file))
    return run_compose(project.files.combined_options, "run", "--rm", "--no-deps", "-T", *command).strip() != ""


def release_data(project: Project, adoption: Adoption) -> None:
    """Stop what is left of the group, and put the first member's data where the image expects it. It can be repeated."""
    options = project.files.combined_options
    run_compose(options, "stop", adoption.service, *adoption.services, timeout_s=STOP_TIMEOUT_S)
    directory = PurePosixPath("/data", adoption.members[0], adoption.relative_dir)
    run_compose(options, "run", "--rm", "--no-deps", "-T", adoption.mover, "release", str(directory), timeout_s=STOP_TIMEOUT_S)
    run_compose(options, "rm", "--force", "--stop", SIDECAR, adoption.service, *adoption.services, timeout_s=STOP_TIMEOUT_S)


def start_original(project: Project, adoption: Adoption) -> None:
    """Start the stack with the original service, and wait until that accepts writes. Raises DockerError."""
    options = project.files.combined_options
    run_compose(options, "up", "--detach", timeout_s=START_TIMEOUT_S)
    with contextlib.suppress(DockerError):  # an unused network does no harm
        run_docker("network", "rm", f"{project.name}_{NETWORK}")
    container = Container(options, adoption.service, adoption.superuser)
    container.run("bash", "-c", 'for _ in {1..100}; do pg_isready -q -p "$1" && break; sleep 0.5; done', "-", str(adoption.port))
    if container.sql("SELECT pg_is_in_recovery()", adoption.port) != "f":
        raise DockerError(f"{adoption.service} has started, but does not accept writes; read its log")
