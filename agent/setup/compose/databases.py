"""Recognises the Postgres, Redis and Sentinel services of a Compose project, and finds their ports and passwords."""

from __future__ import annotations

import re

from agent.setup.compose.draft import StackDraft
from agent.setup.compose.interpolation import interpolate
from agent.setup.compose.project import Service
from agent.setup.import_result import Keys

_POSTGRES_IMAGE = re.compile(r"postgres(?:ql)?(?:-repmgr|-\d.*)?|postgis|pgvector|pgvecto-rs|timescaledb(?:-ha)?|paradedb|pgautoupgrade")
_REDIS_IMAGE = re.compile(r"(?:redis|valkey)(?:-sentinel|-stack|-stack-server)?")
_REDIS_PROGRAM = re.compile(r"\b(?:redis|valkey)-(?:server|sentinel)\b")
_SENTINEL = re.compile(r"\b(?:redis|valkey)-sentinel\b|--sentinel\b")
_DIRECTIVE = r"""(?:--|^[ \t]*|["'>]|\\n|\becho +){name}[ \t]+("[^"\n]*"|'[^'\n]*'|[^\s"'\\;]+)"""
"""A directive on a command line, in a configuration file, or in a script that writes one."""


def database_check(draft: StackDraft, service: Service) -> Keys | None:
    """Return the check for the service if it is a database that quorate knows."""
    if is_postgres(service):
        return _postgres_check(draft, service)
    return _redis_check(draft, service) if is_redis(service) else None


def is_redis(service: Service) -> bool:
    """Return whether the service has the image or the command of Redis, Valkey or Sentinel."""
    return bool(_REDIS_IMAGE.fullmatch(service.image_name) or _REDIS_PROGRAM.search(" ".join(service.command)))


def is_postgres(service: Service) -> bool:
    """Return whether the service runs a Postgres server. Its image is also used for clients, such as backup jobs."""
    command = re.sub(r"^\S*entrypoint\S* ?", "", " ".join(service.command))
    runs_server = not service.command or command.startswith("-") or re.search(r"(?:^|[ /;])postgres(?: +-|\s*$)", command) is not None
    is_custom_image = "pg_isready" in service.healthcheck and _variable(service, "PASSWORD") + _variable(service, "PASSWORD_FILE") != ""
    return runs_server and (_POSTGRES_IMAGE.fullmatch(service.image_name) is not None or is_custom_image)


def postgres_user(service: Service) -> str:
    """Return the role that the image has created at its first start."""
    from_file = (service.read_file(_variable(service, "USER_FILE")) or "").strip()
    return _variable(service, "USERNAME") or _variable(service, "USER") or from_file or "postgres"


def _variable(service: Service, suffix: str) -> str:
    return service.environment.get(f"POSTGRES_{suffix}") or service.environment.get(f"POSTGRESQL_{suffix}") or ""


def _postgres_check(draft: StackDraft, service: Service) -> Keys:
    option = re.search(r"(?:-p +|\bport=)([0-9]{1,5})\b", " ".join(service.command))
    port = option[1] if option else service.environment.get("PGPORT") or _variable(service, "PORT_NUMBER") or "5432"
    login: Keys | None = None
    if password := _variable(service, "PASSWORD"):
        login = draft.password_option(service, password)
    elif path := _variable(service, "PASSWORD_FILE"):
        login = draft.password_file_option(service, path)
    elif _variable(service, "HOST_AUTH_METHOD") == "trust":
        login = {}
    user = postgres_user(service)
    if login is None or (_variable(service, "USER_FILE") and user == "postgres"):
        draft.remark(service.name, "only its port is checked, because its user or password was not found; add a check of type postgres")
        return {"type": "tcp", "address": f"{service.name}:{port}"}
    is_superuser = user == "postgres" or "bitnami" not in service.image
    quoted_user = user if re.fullmatch(r"[\w.-]+", user) else "'" + re.sub(r"(['\\])", r"\\\1", user) + "'"
    dsn = f"host={service.name} port={port} user={quoted_user} dbname=postgres"
    return {"type": "postgres", "level": "deep" if is_superuser else "readiness", "dsn": dsn, **login}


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
        draft.remark(service.name, "the name of its master was not found; set `master` and `level: deep` in its check")
        return check | {"level": "liveness"}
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
