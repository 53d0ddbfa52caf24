"""Imports repmgr.conf (repmgr 3 to 5) or the environment of a repmgr container image. Each file describes one member."""

from __future__ import annotations

import re
from collections.abc import Mapping

from psycopg import ProgrammingError
from psycopg.conninfo import conninfo_to_dict

from agent.setup.reading import Reading, host_and_port, name_of, node_at
from agent.setup.settings import Setting, Settings
from agent.setup.words import without_comment
from agent.toolkit.errors import ConfigurationError

POSTGRES_PORT = 5432
DETECTS = "lease.ttl sets how soon an unresponsive primary is replaced"
OWN_HANDS = "quorate promotes, repoints and clones standbys itself"
LOGS = "the agent logs to standard error"
INSTEAD: Mapping[str, str] = {
    "node": "",
    "node_id": "",
    "failover": "",
    **dict.fromkeys(("promote_command", "follow_command", "service_promote_command", "rsync_options", "ssh_options"), OWN_HANDS),
    **dict.fromkeys(("master_response_timeout", "reconnect_attempts", "reconnect_interval", "monitor_interval_secs"), DETECTS),
    **dict.fromkeys(("async_query_timeout", "retry_promote_interval_secs", "primary_visibility_consensus"), DETECTS),
    **dict.fromkeys(("loglevel", "logfacility", "logfile", "log_level", "log_facility", "log_file", "log_status_interval"), LOGS),
    "use_replication_slots": "quorate creates a slot for each standby",
    "witness_sync_interval": "a node in `witnesses` only votes, and has no database",
}

_LINE = re.compile(r"\s*([A-Za-z_][\w.]*)\s*(?:=\s*|\s)(.*)")


def read(text: str) -> Reading:
    """What it says. Raises ConfigurationError with one line."""
    settings, reading = Settings(_lines(text)), Reading()
    conninfo = settings.text("conninfo")
    node = settings.text("node_name")
    if conninfo is None or node is None:
        raise ConfigurationError((f"`{'conninfo' if conninfo is None else 'node_name'}` is missing; repmgr.conf must set it",))
    try:
        link = conninfo_to_dict(conninfo)
    except ProgrammingError:
        raise ConfigurationError(("conninfo is not a valid connection string",)) from None
    group, member = name_of(settings.text("cluster") or "postgres"), name_of(node)
    host, port = str(link.get("host") or node), int(link.get("port") or POSTGRES_PORT)
    reading.put(("groups", group, "engine"), "postgres")
    reading.put(("nodes", member), node_at(host))
    reading.put(("groups", group, "members", member), {"port": port})
    priority = settings.text("priority") or "100"
    if priority.startswith("-") or priority == "0":
        reading.put(("groups", group, "members", member, "nofailover"), value=True)
    elif priority.isdecimal() and priority != "100":
        reading.put(("groups", group, "members", member, "priority"), min(int(priority), 1000))
    _read_section(settings, reading, group, link)
    if (settings.text("failover") or "automatic") == "manual":
        reading.remark("failover", "set to manual; for the same effect, run `quorate pause GROUP` after the first start")
    reading.remark_rest(settings, INSTEAD)
    return reading


def _lines(text: str) -> dict[str, Setting]:
    """The last of two equal keys counts, as for repmgr. A value in quotes ends with them; others at the line's end."""
    found: dict[str, Setting] = {}
    for line in text.splitlines():
        matched = _LINE.fullmatch(line) if not line.lstrip().startswith("#") else None
        if matched is not None:
            value = matched[2].strip()
            quoted = re.match(r"'((?:''|[^'])*)'|\"([^\"]*)\"(?=\s*(?:#|$))", value)
            whole = (quoted[1] or quoted[2] or "").replace("''", "'") if quoted else without_comment(value, "#").strip()
            found[matched[1].replace(".", "_")] = whole
    return found


def _read_section(settings: Settings, reading: Reading, group: str, link: Mapping[str, object]) -> None:
    place = ("groups", group, "postgres")
    data_dir = settings.text("data_directory")
    reading.put((*place, "data_dir"), data_dir)
    if data_dir is None:
        reading.remark("data_directory", "not set in the file; set data_dir in --answers")
    bin_dir = settings.text("pg_bindir")
    reading.put((*place, "bin_dir"), None if bin_dir is None else bin_dir.rstrip("/"))
    user, password = settings.text("replication_user") or link.get("user"), link.get("password")
    reading.put((*place, "replication"), reading.login("replication", str(user) if user else None, str(password) if password else None))


def read_environment(variables: Mapping[str, str]) -> Reading:
    """Of the images that run repmgr: REPMGR_ and POSTGRESQL_ variables."""
    settings, reading, group = Settings(dict(variables)), Reading(), "postgres"
    partners = settings.texts("REPMGR_PARTNER_NODES")
    own, network = settings.text("REPMGR_NODE_NAME"), settings.text("REPMGR_NODE_NETWORK_NAME")
    if not partners and own is None:
        raise ConfigurationError(("neither REPMGR_PARTNER_NODES nor REPMGR_NODE_NAME is set, so the members are unknown",))
    default = int(settings.text("POSTGRESQL_PORT_NUMBER") or POSTGRES_PORT)
    reading.put(("groups", group, "engine"), "postgres")
    for each in dict.fromkeys((*partners, *([network or own] if own else []))):
        host, port = host_and_port(str(each), default)
        node = name_of(host.partition(".")[0])
        reading.put(("nodes", node), node_at(host))
        reading.put(("groups", group, "members", node), {"port": port})
    section = ("groups", group, "postgres")
    reading.put((*section, "data_dir"), settings.text("POSTGRESQL_DATA_DIR") or "/bitnami/postgresql/data")
    admin = settings.text("POSTGRESQL_USERNAME") or settings.text("POSTGRESQL_USER") or "postgres"
    reading.put((*section, "admin"), reading.login("admin", admin, settings.text("POSTGRESQL_PASSWORD")))
    user = settings.text("REPMGR_USERNAME") or "repmgr"
    reading.put((*section, "replication"), reading.login("replication", user, settings.text("REPMGR_PASSWORD")))
    if (primary := settings.text("REPMGR_PRIMARY_HOST")) is not None:
        reading.remark("REPMGR_PRIMARY_HOST", f"not needed; the running primary ({primary}) becomes the first leader")
    reading.remark_rest(settings, {"REPMGR_USER": "ignored by the image, which reads REPMGR_USERNAME (default: repmgr)"})
    return reading
