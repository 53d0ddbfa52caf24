"""Recognises the Postgres, Redis and Sentinel services of a Compose project, and finds their ports and passwords."""

from __future__ import annotations

import re
from collections.abc import Iterable

from agent.setup.compose.draft import StackDraft
from agent.setup.compose.interpolation import interpolate
from agent.setup.compose.project import Project, Service, mapping
from agent.setup.import_result import Keys

_POSTGRES_IMAGE = re.compile(r"postgres(?:ql)?(?:-repmgr|-\d.*)?|postgis|pgvector|pgvecto-rs|timescaledb(?:-ha)?|paradedb|pgautoupgrade")
_POSTGRES_PROGRAM = re.compile(r"(?:^|(?<!-[Udh])[\s/;])postgres(?= +-|\s*$)")
"""The server in a command or script, as opposed to a client's user, database or host of that name."""
_CLONE_HOST = re.compile(r"""(?: -h *| --host[= ]|\bhost=|://(?:[^@\s]*@)?)["']?([\w.-]+)""")
_STANDBY_SETUP = re.compile(r"pg_basebackup[^\n;|&]* (?:-[PvwW]*R|--write-recovery-conf)|standby\.signal")
_IS_RECEIVING_SQL = "SELECT EXISTS (SELECT FROM pg_stat_wal_receiver)"
_REDIS_IMAGE = re.compile(r"(?:redis|valkey)(?:-sentinel|-stack|-stack-server)?")
_REDIS_PROGRAM = re.compile(r"\b(?:redis|valkey)-(?:server|sentinel)\b")
_SENTINEL = re.compile(r"\b(?:redis|valkey)-sentinel\b|--sentinel\b")
_DIRECTIVE = r"""(?:--|^[ \t]*|["'>]|\\n|\becho +){name}[ \t]+("[^"\n]*"|'[^'\n]*'|[^\s"'\\;]+)"""
"""A directive on a command line, in a configuration file, or in a script that writes one."""


def database_check(draft: StackDraft, project: Project, service: Service) -> Keys | None:
    """Return the check for the service if it is a database that quorate knows."""
    if is_postgres(service):
        return _postgres_check(draft, service, _origin(project, service))
    return _redis_check(draft, service) if is_redis(service) else None


def is_redis(service: Service) -> bool:
    """Return whether the service has the image or the command of Redis, Valkey or Sentinel."""
    return bool(_REDIS_IMAGE.fullmatch(service.image_name) or _REDIS_PROGRAM.search(" ".join(service.command)))


def is_postgres(service: Service) -> bool:
    """Return whether the service runs a Postgres server. Its image is also used for clients, such as backup jobs."""
    command = re.sub(r"^\S*entrypoint\S* ?", "", " ".join(service.command))
    runs_server = not service.command or command.startswith("-") or _POSTGRES_PROGRAM.search(command) is not None
    if not runs_server and "pg_basebackup" in (script := _start_script(service)):
        runs_server = _POSTGRES_PROGRAM.search(script) is not None
    is_custom_image = "pg_isready" in service.healthcheck and _variable(service, "PASSWORD") + _variable(service, "PASSWORD_FILE") != ""
    return runs_server and (_POSTGRES_IMAGE.fullmatch(service.image_name) is not None or is_custom_image)


def postgres_user(service: Service) -> str:
    """Return the role that the image has created at its first start."""
    from_file = (service.read_file(_variable(service, "USER_FILE")) or "").strip()
    return _variable(service, "USERNAME") or _variable(service, "USER") or from_file or "postgres"


def _variable(service: Service, suffix: str) -> str:
    return service.environment.get(f"POSTGRES_{suffix}") or service.environment.get(f"POSTGRESQL_{suffix}") or ""


def _start_script(service: Service) -> str:
    """Return the command and the mounted scripts that it names, with the variables expanded."""
    command = " ".join(service.command)
    scripts = (service.read_file(path) or "" for path in re.findall(r"/[^\s;'\"]+\.sh\b", command))
    text = re.sub(r"(?m)^\s*#.*$", "", "\n".join((command, *scripts))).replace("\\\n", " ")
    return re.sub(
        r"\$\{(\w+)(?::?-([^{}]*))?\}|\$(\w+)", lambda match: service.environment.get(match[1] or match[3]) or match[2] or "", text
    )


def _is_bitnami_standby(service: Service) -> bool:
    return _variable(service, "REPLICATION_MODE") in ("slave", "replica")


def _cloned_host(service: Service) -> str:
    """Return the host from which the service copies its data directory, or "" if it creates its own."""
    if _is_bitnami_standby(service):
        return _variable(service, "MASTER_HOST")
    clone = re.search(r"pg_basebackup[^\n;|&]* -[^\n;|&]*", _start_script(service))
    if clone is None:
        return ""
    host = _CLONE_HOST.search(clone[0])
    return host[1] if host else service.environment.get("PGHOST", "")


def _host_names(service: Service) -> Iterable[object]:
    yield from (service.name, service.definition.get("container_name"), service.definition.get("hostname"))
    for network in mapping(service.definition.get("networks")).values():
        if isinstance(aliases := mapping(network).get("aliases"), list):
            yield from aliases


def _origin(project: Project, service: Service) -> Service:
    """Return the service that has created this server's roles: itself, or the primary of which it is a physical copy."""
    chain = [service]
    while host := _cloned_host(chain[-1]):
        upstream = next((other for other in project.services.values() if host in _host_names(other) and is_postgres(other)), None)
        if upstream is None or upstream is chain[-1]:
            break
        if upstream in chain:  # each can copy the other, so either may be the primary
            return service
        chain.append(upstream)
    return chain[-1]


def _postgres_port(service: Service, *, is_copy: bool) -> str:
    arguments = " ".join(service.command)
    if is_copy:  # a port that comes before the server's start is the primary's
        *before_start, arguments = _POSTGRES_PROGRAM.split(_start_script(service))
        arguments = arguments if before_start else ""
    option = re.search(r"(?:-p +|\bport=)([0-9]{1,5})\b", arguments)
    return option[1] if option else service.environment.get("PGPORT") or _variable(service, "PORT_NUMBER") or "5432"


def _postgres_login(draft: StackDraft, service: Service) -> Keys | None:
    """Give the sidecar the service's password, and return the option that refers to it, or None if it is unknown."""
    if password := _variable(service, "PASSWORD"):
        return draft.password_option(service, password)
    if path := _variable(service, "PASSWORD_FILE"):
        return draft.password_file_option(service, path)
    return {} if _variable(service, "HOST_AUTH_METHOD") == "trust" else None


def _postgres_check(draft: StackDraft, service: Service, origin: Service) -> Keys:
    is_copy = origin is not service
    port = _postgres_port(service, is_copy=is_copy)
    if is_copy and service.name in draft.existing:
        _postgres_login(draft, service)  # the existing check may read the standby's own password
    login = _postgres_login(draft, origin)
    user = postgres_user(origin)
    if login is None or (_variable(origin, "USER_FILE") and user == "postgres"):
        draft.remark(service.name, "only its port is checked, because its user or password was not found; add a check of type postgres")
        return {"type": "tcp", "address": f"{service.name}:{port}"}
    is_superuser = user == "postgres" or "bitnami" not in origin.image
    quoted_user = user if re.fullmatch(r"[\w.-]+", user) else "'" + re.sub(r"(['\\])", r"\\\1", user) + "'"
    dsn = f"host={service.name} port={port} user={quoted_user} dbname=postgres"
    check: Keys = {"type": "postgres", "level": "deep" if is_superuser else "readiness", "dsn": dsn, **login}
    if is_copy and (_is_bitnami_standby(service) or _STANDBY_SETUP.search(_start_script(service))):
        check["role"] = "standby"
        if not is_superuser:  # an ordinary role sees only whether there is a WAL receiver
            check["query"] = _IS_RECEIVING_SQL
    return check


def _redis_check(draft: StackDraft, service: Service) -> Keys | None:
    command = " ".join(service.command)
    if "-cli" in command and not _REDIS_PROGRAM.search(command):
        return None
    is_sentinel = _SENTINEL.search(f"{service.image_name} {command}") is not None
    settings, is_complete = _redis_settings(service)
    is_sentinel = is_sentinel or "sentinel monitor" in settings
    prefix = "REDIS_SENTINEL" if is_sentinel else "REDIS"
    bitnami = service.environment if "bitnami" in service.image else {}
    port = _directive(service, settings, "port") or bitnami.get(f"{prefix}_PORT_NUMBER") or ""
    default_port = 26379 if is_sentinel else 6379
    if not port:  # a configuration that cannot be read may set the declared port
        port = str(default_port if is_complete or default_port in service.ports or not service.ports else service.ports[0])
    password = _directive(service, settings, "requirepass") or bitnami.get(f"{prefix}_PASSWORD", "")
    if not re.fullmatch("[1-9][0-9]{0,3}|[1-5][0-9]{4}", port):
        draft.remark(service.name, "only its container is checked, because it has no plain TCP port")
        return None
    login: Keys | None = draft.password_option(service, password) if password else {}
    if secret := re.search(r"requirepass +\S*\$\(cat +([^\s)]+)\)", command):
        login = draft.password_file_option(service, secret[1])
    elif path := bitnami.get(f"{prefix}_PASSWORD_FILE"):
        login = draft.password_file_option(service, path)
    if login is None or not (is_complete or password) or re.search(r"^\s*aclfile|--aclfile|\buser default\b", settings, re.MULTILINE):
        draft.remark(service.name, "only its port is checked, because its configuration or password was not found")
        return {"type": "tcp", "address": f"{service.name}:{port}"}
    check: Keys = {"type": "sentinel" if is_sentinel else "redis", "level": "deep", "host": service.name, "port": int(port), **login}
    if not is_sentinel:
        return check
    master = _directive(service, settings, "sentinel +monitor") or bitnami.get("REDIS_MASTER_SET") or ("mymaster" if bitnami else "")
    if not master:
        return {key: value for key, value in check.items() if key != "level"}  # it then tests every master
    return check | {"master": master}


def _redis_settings(service: Service) -> tuple[str, bool]:
    """Return the text in which the server's settings are written, and whether it can be assumed to have all of them."""
    is_script = any(word.startswith("-") and word.endswith("c") and len(word) <= 4 for word in service.command)
    command = " ".join(service.command)
    if is_script:
        command = interpolate(command, service.environment)
    paths = re.findall(r"/[^\s;'\"]+\.(?:conf|sh)\b", command)
    named = [text for path in paths if (text := service.read_file(path))]
    if is_script and not named:  # the script may copy a mounted file
        named = list(service.file_texts())
    files = re.sub(r"(?m)^\s*#.*$", "", "\n".join(named))
    writes_file = is_script and ">" in command
    is_complete = "build" not in service.definition and (not paths or bool(named) or writes_file)
    return "\n".join((command, service.environment.get("REDIS_ARGS", ""), files)), is_complete


def _directive(service: Service, settings: str, name: str) -> str:
    """Return the first argument of a directive, or "" if it is not set."""
    if f"--{name}" in service.command[:-1]:
        return service.command[service.command.index(f"--{name}") + 1]
    match = re.search(_DIRECTIVE.replace("{name}", name), settings, re.MULTILINE)
    if match is None:
        return ""
    value = match[1][1:-1] if match[1].startswith(("'", '"')) else match[1]
    reference = re.fullmatch(r"\$\{?(\w+)\}?", value)
    return service.environment.get(reference[1], "") if reference else value
