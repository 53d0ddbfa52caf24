"""Imports repmgr.conf (repmgr 3 to 5) or the environment of a repmgr container image. Each file describes one member."""

from __future__ import annotations

import posixpath
import re
from collections import Counter
from collections.abc import Mapping

from psycopg import ProgrammingError
from psycopg.conninfo import conninfo_to_dict

from agent.configuration.address import is_ip_address
from agent.setup.import_result import ImportResult, Keys, ThisHost, host_and_port, host_of, to_name
from agent.setup.placeholders import resolve_placeholders
from agent.setup.postgres_safety import PAUSE_HINT, POSTGRES_PORT, put_synchronous, put_tls
from agent.setup.settings import Settings, integer
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.tokens import without_comment

GROUP = "postgres"
"""The group's name if the source has none."""
DETECTION_REMARK = "not imported; lease.ttl sets how soon an unresponsive primary is replaced"
BUILT_IN_REMARK = "not used; quorate starts, stops, promotes, repoints and clones servers itself"
LOG_REMARK = "not imported; the agent logs to standard error"
LOCATION_WARNING = "not imported; quorate may promote a member in any location. Set nofailover or priority on remote members"
REMARKS: Mapping[str, str] = {
    **dict.fromkeys(("node", "node_id"), ""),
    **dict.fromkeys(("promote_command", "follow_command", "rsync_options", "ssh_options"), BUILT_IN_REMARK),
    **dict.fromkeys((f"service_{verb}_command" for verb in ("start", "stop", "restart", "reload", "promote")), BUILT_IN_REMARK),
    **dict.fromkeys(("master_response_timeout", "reconnect_attempts", "reconnect_interval", "monitor_interval_secs"), DETECTION_REMARK),
    **dict.fromkeys(("async_query_timeout", "retry_promote_interval_secs"), DETECTION_REMARK),
    **dict.fromkeys(
        ("primary_visibility_consensus", "standby_disconnect_on_failover"), "not needed; the lease and fencing prevent split brain"
    ),
    **dict.fromkeys(("loglevel", "logfacility", "logfile", "log_level", "log_facility", "log_file", "log_status_interval"), LOG_REMARK),
    "use_replication_slots": "not needed; quorate creates a slot for each standby",
    "witness_sync_interval": "not needed; a node in `witnesses` only votes, and has no database",
}
WARNINGS: Mapping[str, str] = {
    **dict.fromkeys(("include", "include_if_exists", "include_dir"), "not followed; append the included settings to a copy of the file"),
    "location": LOCATION_WARNING,
    "failover_validation_command": "this command no longer runs, so it cannot prevent a failover",
    "child_nodes_disconnect_command": "this command no longer runs; a primary is fenced when its lease expires",
    "event_notification_command": "this command no longer runs; use `notifications`, or vip, dns or hook under follows_leader",
    "recovery_min_apply_delay": "not imported; keep it in postgresql.conf. A delayed standby is never elected",
    **dict.fromkeys(("restore_command", "archive_cleanup_command"), "not imported; set it in postgresql.conf on every member"),
    "tablespace_mapping": "not imported; a base backup uses the primary's tablespace paths",
}
IMAGE_REMARKS: Mapping[str, str] = {
    "REPMGR_NODE_ID": "",
    "REPMGR_USER": "ignored by the image, which reads REPMGR_USERNAME (default: repmgr)",
    **dict.fromkeys(("REPMGR_PRIMARY_HOST", "REPMGR_PRIMARY_PORT"), "not needed; the running primary becomes the first leader"),
    **dict.fromkeys(
        (f"{prefix}_{name}" for prefix in ("POSTGRESQL", "POSTGRES") for name in ("PASSWORD", "PASSWORD_FILE")),
        "not needed; applications keep their own credentials",
    ),
}
IMAGE_WARNINGS: Mapping[str, str] = {
    "REPMGR_NODE_LOCATION": LOCATION_WARNING,
    "POSTGRESQL_ENABLE_TLS": "not imported; members verify each other's certificates only if you set postgres.tls",
}

_LINE = re.compile(r"([A-Za-z_][\w.]*+)\s*+=?\s*+(.*)")
_QUOTED = re.compile(r"""(?:'((?:''|\\.|[^'\\])*+)'|"([^"]*+)")\s*+(?:#.*)?""")


def read(text: str, host: ThisHost) -> ImportResult:
    """Import one member's repmgr.conf. Raises ConfigurationError with one line."""
    settings = Settings(_parse(text))
    reading = ImportResult()
    conninfo = settings.verbatim("conninfo")
    name = settings.text("node_name")
    if conninfo is None or name is None:
        raise ConfigurationError((f"`{'conninfo' if conninfo is None else 'node_name'}` is missing; repmgr.conf must set it",))
    try:
        parameters = {key: str(value) for key, value in conninfo_to_dict(conninfo).items() if value}
    except ProgrammingError, UnicodeError:
        raise settings.error("conninfo", "expected a connection string, such as 'host=192.0.2.11 user=repmgr'") from None
    password = parameters.pop("password", None)
    parameters = {key: value if key == "sslpassword" else resolve_placeholders(value, "conninfo") for key, value in parameters.items()}
    group = reading.new_entry("groups", settings.text("cluster") or GROUP, {"engine": "postgres"})
    node = to_name(name)
    hosts = (parameters.get(key, "/") for key in ("host", "hostaddr"))
    address = next((entry for entry in hosts if not entry.startswith("/")), host.source_address)  # a path is a socket directory
    reading.put(("nodes", node), {} if address is None else {"address": host_of(address, "conninfo")})
    member: Keys = {"port": integer(parameters.get("port", str(POSTGRES_PORT)), "port of conninfo"), **_candidacy(settings, "priority")}
    for member_key, repmgr_key, file in (
        ("data_dir", "data_directory", ""),
        ("bin_dir", "pg_bindir", ""),
        ("config_file", "config_directory", "postgresql.conf"),
    ):
        if directory := settings.text(repmgr_key):
            member[member_key] = posixpath.normpath(posixpath.join(directory, file))
    reading.put(("groups", group, "members", node), member)
    user = settings.text("replication_user") or parameters.get("user")
    reading.put(("groups", group, "postgres", "replication"), reading.login("replication", user, password))
    put_tls(reading, group, {"conninfo": parameters})
    if "service" in parameters:
        reading.warn("conninfo", "the connection service file was not read; check the port, the user and postgres.tls")
    _read_failover(settings, reading, "failover", "manual")
    reading.report_unread(settings, REMARKS, WARNINGS)
    return reading


def _parse(text: str) -> dict[str, str]:
    """Return the settings by key. As in repmgr, the last of two equal keys counts."""
    settings = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line or line.startswith("#"):
            continue
        if (matched := _LINE.fullmatch(line)) is None:
            raise ConfigurationError((f"line {number}: expected KEY=VALUE",))
        if quoted := _QUOTED.fullmatch(matched[2]):
            value = quoted[2] or re.sub(r"'(')|\\(.)", r"\1\2", quoted[1] or "")
        elif matched[2].startswith("'"):
            raise ConfigurationError((f"line {number}: expected one value in quotes, followed by at most a comment",))
        else:
            value = without_comment(matched[2], "#").strip()
        settings[matched[1].lower().replace(".", "_")] = value
    return settings


def _candidacy(settings: Settings, key: str) -> Keys:
    priority = settings.number(key, 100)
    if priority <= 0:
        return {"nofailover": True}
    return {} if priority == 100 else {"priority": priority}


def _read_failover(settings: Settings, reading: ImportResult, key: str, default: str) -> None:
    mode = settings.text(key)
    if (mode or default).lower() not in ("manual", "automatic"):
        raise settings.error(key, "expected manual or automatic")
    if (mode or default).lower() == "manual":
        reading.warn(key, f"{'set to manual' if mode else 'manual by default'}, but {PAUSE_HINT}")


def read_environment(settings: Settings, reading: ImportResult) -> None:
    """Import the REPMGR_* and POSTGRESQL_* variables of Bitnami's image and its relatives. Raises ConfigurationError with one line."""
    reading.put(("groups", GROUP, "engine"), "postgres")
    _read_partners(settings, reading)
    section = ("groups", GROUP, "postgres")
    data_dir = settings.text("POSTGRESQL_DATA_DIR") or settings.text("PGDATA")
    reading.put((*section, "data_dir"), data_dir or "/bitnami/postgresql/data")
    if data_dir is None:
        reading.remark("POSTGRESQL_DATA_DIR", "not set, so the default of Bitnami's image is assumed; check data_dir and config_file")
    is_superuser = (_aliased(settings, "USERNAME") or _aliased(settings, "USER") or "postgres") == "postgres"
    names = (*(("PASSWORD",) if is_superuser else ()), "POSTGRES_PASSWORD")  # otherwise PASSWORD is the application's
    variables = [f"{prefix}_{name}" for name in names for prefix in ("POSTGRESQL", "POSTGRES")]
    reading.put((*section, "admin"), {"user": "postgres", **_password(settings, reading, "admin", variables)})
    user = settings.text("REPMGR_USERNAME") or "repmgr"
    reading.put((*section, "replication"), {"user": user, **_password(settings, reading, "replication", ["REPMGR_PASSWORD"])})
    if settings.number("POSTGRESQL_NUM_SYNCHRONOUS_REPLICAS", settings.number("POSTGRES_NUM_SYNCHRONOUS_REPLICAS", 0)) > 0:
        put_synchronous(reading, GROUP, "POSTGRESQL_NUM_SYNCHRONOUS_REPLICAS")
    _read_failover(settings, reading, "REPMGR_FAILOVER", "automatic")
    settings.skip_if_off("POSTGRESQL_ENABLE_TLS")
    reading.report_unread(settings, IMAGE_REMARKS, IMAGE_WARNINGS)


def _aliased(settings: Settings, name: str) -> str | None:
    return settings.text(f"POSTGRESQL_{name}") or settings.text(f"POSTGRES_{name}")


def _password(settings: Settings, reading: ImportResult, login: str, variables: list[str]) -> Keys:
    for variable in variables:
        if file := settings.text(f"{variable}_FILE"):
            return {"password_file": file}
        if password := settings.verbatim(variable):
            return reading.password(login, password)
    return {}


def _read_partners(settings: Settings, reading: ImportResult) -> None:
    port = settings.number("POSTGRESQL_PORT_NUMBER", settings.number("REPMGR_PORT_NUMBER", POSTGRES_PORT))
    servers = [host_and_port(entry, port, "REPMGR_PARTNER_NODES") for entry in settings.texts("REPMGR_PARTNER_NODES")]
    name = settings.text("REPMGR_NODE_NAME")
    network_name = settings.text("REPMGR_NODE_NETWORK_NAME")
    if not servers and not name and not network_name:
        raise ConfigurationError(("neither REPMGR_PARTNER_NODES nor REPMGR_NODE_NAME is set, so the members are unknown",))
    short_names = {host: host if is_ip_address(host) else host.partition(".")[0] for host, _ in servers}
    counts = Counter(short_names.values())
    names = {host: label for host, label in short_names.items() if counts[label] == 1 and not is_ip_address(host)}
    local_name = network_name or name or ""
    local_host = (
        local_name
        if local_name in short_names
        else next((host for host, label in names.items() if label == local_name.partition(".")[0]), None)
    )
    if local_host is None and (network_name or not servers):
        local_host = host_of(local_name, "REPMGR_NODE_NETWORK_NAME")
        servers.append((local_host, port))
    is_named = local_host is not None and name is not None
    reading.add_members(GROUP, servers, names | ({local_host: name} if local_host and name else {}))
    reading.unnamed |= {reading.node_at(host) for host, _ in servers if not (is_named and host == local_host)}
    if local_host is not None:
        node = reading.node_at(local_host)
        for key, value in _candidacy(settings, "REPMGR_NODE_PRIORITY").items():
            reading.put(("groups", GROUP, "members", node, key), value)
        if (settings.text("REPMGR_NODE_TYPE") or "").lower() == "witness":
            reading.put(("groups", GROUP, "witnesses"), [node])
