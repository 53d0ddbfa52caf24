"""Inspects the running Postgres of a Compose project, and says whether it can become a failover group. It changes nothing."""

from __future__ import annotations

import ipaddress
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Any

from agent.setup.compose.command import DockerError, run_compose, run_docker
from agent.setup.compose.databases import is_postgres, postgres_user
from agent.setup.compose.group import MEMBER_DROPS, NETWORK, SOCKET_DIRS, Adoption, ImageDefaults
from agent.setup.compose.project import Mount, Project, Service, defining_file, mapping, resolve
from agent.setup.compose.volumes import data_mount, existing_volumes
from agent.toolkit.clients.postgres_sessions import WRITING, setup_sql
from agent.toolkit.errors import QuorateError, UsageError

NETWORKS = ("192.0.2", "198.51.100", "203.0.113")
"""The ranges that are reserved for documentation, and therefore collide with no real network."""
_FACTS_QUERY = """
WITH open_rules AS (
  SELECT database FROM pg_hba_file_rules
  WHERE type LIKE 'host%' AND auth_method <> 'reject' AND (address IN ('all', 'samenet') OR netmask = '0.0.0.0'))
SELECT json_build_object(
  'settings', (SELECT json_object_agg(name, setting) FROM pg_settings),
  'fixed_paths', (SELECT count(*) FROM pg_file_settings WHERE name IN ('data_directory', 'hba_file', 'ident_file')),
  'is_standby', pg_is_in_recovery(),
  'tablespaces', (SELECT count(*) FROM pg_tablespace WHERE pg_tablespace_location(oid) <> ''),
  'admits_any_address', EXISTS (SELECT FROM open_rules WHERE database <> '{replication}'),
  'admits_any_standby', EXISTS (SELECT FROM open_rules WHERE 'replication' = ANY (database)),
  'has_standbys', EXISTS (SELECT FROM pg_stat_replication JOIN pg_stat_activity USING (pid) WHERE datname IS NULL),
  'trusts_loopback', (SELECT coalesce(bool_and(auth_method = 'trust'), false) FROM pg_hba_file_rules
    WHERE address = '127.0.0.1' AND NOT user_name::text[] && '{quorate,quorate_replication,quorate_rewind}'),
  'physical_slots', ARRAY(SELECT slot_name FROM pg_replication_slots
    WHERE slot_type = 'physical' AND NOT temporary AND NOT starts_with(slot_name, 'quorate_') ORDER BY 1),
  'logical_slots', ARRAY(SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary ORDER BY 1),
  'size', (SELECT pg_size_pretty(sum(pg_database_size(oid))) FROM pg_database))
"""
_OWN_PATHS = ("data_directory", "config_file", "hba_file", "ident_file")
NOT_DEBIAN = "its image is not based on Debian. Do not move the volume to such an image, which sorts text differently; use pg_dump"


class AdoptionRefused(QuorateError):
    """The service cannot become a failover group as it is. Nothing was changed."""


@dataclass(frozen=True, slots=True)
class Inspection:
    """The result of inspecting the server."""

    adoption: Adoption
    size: str
    needs_hints: bool
    """pg_rewind needs wal_log_hints, and it is off."""
    logical_slots: tuple[str, ...]
    has_unreadable_archive: bool
    """It archives its WAL, and has no restore_command with which the agent could see what the archive has."""


@dataclass(frozen=True, slots=True)
class Container:
    """The running container of a service."""

    options: tuple[str, ...]
    """Those that select the project's files."""
    service: str
    superuser: str
    port: int | None = None

    def run(self, *command: str, stdin: str = "", user: str = "") -> str:
        return run_compose(self.options, "exec", "-T", *(("--user", user) if user else ()), self.service, *command, stdin=stdin)

    def sql(self, script: str) -> str:
        options = ("-v", "ON_ERROR_STOP=1", "-U", self.superuser, "-d", "postgres", *(() if self.port is None else ("-p", str(self.port))))
        return self.run("psql", "-XAtqw", *options, stdin=f"{setup_sql(WRITING, 0)};\n{script}").strip()

    def answers(self, test: str, *arguments: str) -> bool:
        """Return whether this test of the shell succeeds in the container."""
        return self.run("sh", "-c", f"if {test}; then echo yes; fi", "-", *arguments).strip() == "yes"

    def description(self) -> Mapping[str, Any]:
        identity = run_compose(self.options, "ps", "--quiet", self.service).split()[0]
        return dict(json.loads(run_docker("inspect", identity))[0])

    def image_defaults(self) -> ImageDefaults:
        image = json.loads(run_docker("image", "inspect", self.description()["Image"]))[0]["Config"]
        return ImageDefaults(tuple(image.get("Entrypoint") or ()), tuple(image.get("Cmd") or ()), image.get("User") or "")


def inspect(project: Project, name: str, coordinator: str = "consul") -> Inspection:
    """Inspect the running server without changing it. Raises QuorateError if it cannot be adopted."""
    service = project.services.get(name)
    if service is None or not is_postgres(service):
        known = ", ".join(other.name for other in project.services.values() if is_postgres(other)) or "none"
        raise UsageError(f"--failover: {name} is not a Postgres service of this project (found: {known})")
    container = Container(project.files.original_options, name, postgres_user(service))
    try:
        if not container.answers("[ -e /etc/debian_version ]"):
            raise AdoptionRefused(f"{name} cannot become a failover group: {NOT_DEBIAN}. Nothing was changed")
        container = _with_own_login(container)
        facts = json.loads(container.sql(_FACTS_QUERY))
        data_dir = facts["settings"]["data_directory"]
        uid, gid = container.run("stat", "-c", "%u %g", f"{data_dir}/postmaster.pid").split()
        has_wal_link = container.answers('[ -L "$1/pg_wal" ]', data_dir)
    except DockerError as error:
        advice = f"It must be running, and admit the superuser {container.superuser} on its socket without a password"
        raise AdoptionRefused(f"cannot inspect {name}: {error}. {advice}") from None
    mount = data_mount(service, data_dir)
    settings = facts["settings"]
    config_file = "" if settings["config_file"] == f"{data_dir}/postgresql.conf" else settings["config_file"]
    target = "" if mount is None else str(mount.target)
    identity = (name, container.superuser, int(settings["port"]), int(uid), int(gid))
    new = Adoption(*identity, target, data_dir, config_file, _free_network(), coordinator=coordinator, has_tls=True)
    adoption = _joining(new, container, [facts])
    obstacles = [
        *_mount_obstacles(project, service, adoption, mount, container),
        *_project_obstacles(project, service, adoption),
        *_server_obstacles(facts, has_wal_link=has_wal_link),
        *_path_obstacles(settings),
    ]
    if obstacles:
        raise AdoptionRefused(f"{name} cannot become a failover group: {'; '.join(obstacles)}. Nothing was changed")
    needs_hints = settings["data_checksums"] == settings["wal_log_hints"] == "off"
    has_unreadable_archive = settings["archive_mode"] != "off" and not settings["restore_command"]
    return Inspection(adoption, facts["size"], needs_hints, tuple(facts["logical_slots"]), has_unreadable_archive)


def _with_own_login(container: Container) -> Container:
    """Return it with the port of its socket, and with the superuser's name if that is in a file, which only the container may have."""
    user = container.run("sh", "-c", 'cat "${POSTGRES_USER_FILE:-/dev/null}"').strip()
    ports = re.findall(r"(?m)^\.s\.PGSQL\.([0-9]+)$", container.run("ls", "-A", f"{SOCKET_DIRS[1]}/"))
    return replace(container, superuser=user or container.superuser, port=int(ports[0]) if len(ports) == 1 else None)


def inspect_older_group(project: Project, adoption: Adoption) -> Adoption:
    """Return the description that a group with sidecars has after its conversion. Raises QuorateError if it cannot be converted."""
    options = project.files.combined_options
    running = run_compose(options, "ps", "--services", "--status", "running").split()
    names = [name for name in adoption.members if name in running] or [adoption.service]  # the group may never have been started
    containers = [Container(options, name, adoption.superuser, adoption.port) for name in names]
    try:
        facts = [json.loads(container.sql(_FACTS_QUERY)) for container in containers]
    except DockerError as error:
        raise AdoptionRefused(f"cannot inspect the group: {error}. Start it with `{project.files.command_text} up -d`") from None
    if not containers[0].answers("[ -e /etc/debian_version ]"):
        raise AdoptionRefused(f"the group {adoption.group} cannot be converted: {NOT_DEBIAN}. Version 0.6.0 can remove it")
    return _joining(adoption, containers[0], facts)


def _joining(adoption: Adoption, container: Container, facts: list[Any]) -> Adoption:
    return replace(
        adoption,
        is_joining=True,
        has_sidecars=False,
        image=container.image_defaults(),
        trusts_loopback=all(server["trusts_loopback"] for server in facts),
        kept_slots=tuple(sorted({slot for server in facts for slot in server["physical_slots"]})),
    )


def _mount_obstacles(project: Project, service: Service, adoption: Adoption, mount: Mount | None, container: Container) -> Iterator[str]:
    data_dir = PurePosixPath(adoption.original_data_dir)
    targets = [PurePosixPath(entry["Destination"]) for entry in container.description()["Mounts"]]  # including the image's VOLUME
    holder = max((target for target in targets if data_dir.is_relative_to(target)), key=lambda target: len(target.parts), default="")
    if mount is None or str(holder) != adoption.mount_target:
        yield f"{data_dir} is not in a named volume or a bind mount, so the data would be lost with the container"
    elif users := [other.name for other in project.services.values() if other is not service and _uses(other, service, mount)]:
        yield f"{', '.join(users)} also uses its container or its data volume"
    if inside := [str(target) for target in targets if data_dir in target.parents]:
        yield f"{inside[0]} is mounted inside the data directory, which has to move; copy it there instead"


def _project_obstacles(project: Project, service: Service, adoption: Adoption) -> Iterator[str]:
    if not service.networks or service.replicas != 1:
        yield "it must have one replica, and no network_mode"
    if obstacle := inheritance_obstacle(project, service):
        yield obstacle
    if taken := sorted(project.services.keys() & set(adoption.services)):
        yield f"the project already has a service named {taken[0]}"
    if taken := sorted(project.volumes.keys() & set(adoption.volumes)):
        yield f"the project already has a volume named {taken[0]}"
    if stale := existing_volumes(project, adoption):
        yield f"volumes of an earlier group exist; if you no longer need them, run: docker volume rm {' '.join(stale)}"
    if any(NETWORK in other.networks for other in project.services.values()):
        yield f"the project already has a network named {NETWORK}"


def _uses(other: Service, service: Service, mount: Mount) -> bool:
    shares_container = f"service:{service.name}" in (other.definition.get("network_mode"), other.definition.get("pid"))
    volumes_from = other.definition.get("volumes_from")
    inherits_volumes = isinstance(volumes_from, list) and any(str(entry).partition(":")[0] == service.name for entry in volumes_from)
    return shares_container or inherits_volumes or any(entry.source == mount.source for entry in other.mounts)


def inheritance_obstacle(project: Project, service: Service) -> str:
    """Return why the members cannot inherit the service's keys, or an empty string."""
    keys = uninherited_keys(project, service)
    return f"another file changes its {', '.join(keys)}; move that into {defining_file(project.files, service.name).name}" if keys else ""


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
    if facts["has_standbys"] and not facts["admits_any_standby"]:
        yield "pg_hba.conf admits its standby by address, but that will arrive from the proxy; add a `replication` entry for `samenet`"


def _path_obstacles(settings: Mapping[str, str | None]) -> Iterator[str]:
    data_dir = f"{settings['data_directory']}/"
    if names := [name for name, value in settings.items() if data_dir in (value or "") and name not in _OWN_PATHS]:
        yield f"{', '.join(names)} names a file in {data_dir}, which has to move; use a path that is relative to the data directory"
    if not any(directory.strip().rstrip("/") in SOCKET_DIRS for directory in str(settings["unix_socket_directories"]).split(",")):
        yield f"unix_socket_directories must include {SOCKET_DIRS[0]}"


def _free_network() -> str:
    names = run_docker("network", "ls", "--quiet").split()
    subnets = run_docker("network", "inspect", "-f", "{{range .IPAM.Config}}{{.Subnet}} {{end}}", *names).split()
    used = [network for subnet in subnets if (network := ipaddress.ip_network(subnet, strict=False)).version == 4]
    for prefix in NETWORKS:
        if not any(ipaddress.ip_network(f"{prefix}.0/24").overlaps(network) for network in used):
            return prefix
    raise AdoptionRefused(f"Docker already uses the networks {', '.join(f'{prefix}.0/24' for prefix in NETWORKS)}; one must be free")
