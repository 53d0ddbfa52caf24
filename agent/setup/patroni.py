"""Imports patroni.yml. Each file describes one member, so the files of all hosts are needed."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping

from agent.configuration.parsing.document import Tree
from agent.setup import patroni_cluster, patroni_coordinator
from agent.setup.import_result import WILDCARDS, ImportResult, ThisHost, host_and_port, to_name
from agent.setup.postgres_safety import POSTGRES_PORT, TLS_PARAMETERS, put_tls
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.hosts import with_port

API_PORT = 8008
LOGINS = {"replication": "replication", "rewind": "rewind", "admin": "superuser"}

REMARKS: Mapping[str, str] = {
    **patroni_cluster.POSTGRESQL_REMARKS,
    **patroni_coordinator.REMARKS,
    "restapi.authentication": "not imported; the API requires a token from api.tokens_file instead",
    **dict.fromkeys(
        (f"bootstrap.{key}" for key in ("initdb", "method", "post_init", "post_bootstrap", "users")),
        "used only to create a cluster; quorate adopts the existing one",
    ),
    "bootstrap.pg_hba": patroni_cluster.HBA_REMARK,
    **dict.fromkeys(("tags.replicatefrom", "tags.nostream", "tags.clonefrom"), "not imported; every standby streams from the primary"),
    "log": "not imported; the agent logs to standard error",
    "ctl": "not needed; `quorate` has its own options",
}
WARNINGS: Mapping[str, str] = {
    **patroni_cluster.POSTGRESQL_WARNINGS,
    **dict.fromkeys(
        (f"restapi.{key}" for key in ("certfile", "keyfile", "cafile", "verify_client")),
        "not imported; the API uses plain HTTP until you set api.tls",
    ),
    **dict.fromkeys(("restapi.allowlist", "restapi.allowlist_include_members"), "not imported; the API accepts tokens from any address"),
}


def read(tree: Mapping[str, Tree], host: ThisHost) -> ImportResult:
    """Import one member's file. Raises ConfigurationError with one line that names the setting."""
    settings = Settings(tree)
    reading = ImportResult()
    if settings.has("citus"):
        raise settings.error("citus", "a Citus cluster is not supported, because quorate does not update its coordinator after a failover")
    scope = settings.text("scope")
    data_dir = settings.text("postgresql.data_dir")
    if scope is None or data_dir is None:
        missing = "scope" if scope is None else "postgresql.data_dir"
        variable = "SCOPE" if scope is None else "POSTGRESQL_DATA_DIR"
        raise ConfigurationError((f"`{missing}` is missing; if it comes from PATRONI_{variable}, add it to a copy of the file",))
    name = settings.text("name")
    if name is None and not host.is_source:
        raise ConfigurationError(("`name` is missing, and --node names only the first file's member; add it to a copy of the file",))
    if name is None:
        reading.remark("name", f"not set, so the member is named {host.name}; use --node for another name")
    group = reading.new_entry("groups", scope, {"engine": "postgres"})
    node = to_name(name or host.name)
    reading.group_wide[group] = patroni_cluster.read(settings, group, data_dir)
    _read_addresses(settings, reading, group, node, host)
    _read_paths(settings, reading, ("groups", group, "members", node), data_dir)
    _read_tags(settings, reading, ("groups", group, "members", node))
    _read_watchdog(settings, reading, node)
    _read_logins(settings, reading, group)
    patroni_coordinator.read(settings, reading, group)
    patroni_cluster.read_postgresql(settings, reading, group)
    patroni_cluster.read_settings(settings, reading, ("groups", group, "members", node), patroni_cluster.CLUSTER_WIDE_ONLY)
    reading.report_unread(settings, REMARKS, WARNINGS)
    return reading


def _read_addresses(settings: Settings, reading: ImportResult, group: str, node: str, host: ThisHost) -> None:
    address, port = _endpoint(settings, "postgresql", POSTGRES_PORT)
    api_address, api_port = _endpoint(settings, "restapi", API_PORT)
    address = address or host.source_address or api_address
    reading.put(("nodes", node), {})
    reading.put(("nodes", node, "address"), address)
    if address is not None:
        reading.put(("nodes", node, "api"), with_port(api_address or address, api_port))
    reading.put(("groups", group, "members", node), {"port": port})


def _endpoint(settings: Settings, section: str, port: int) -> tuple[str | None, int]:
    """Return the address and port that other hosts connect to. The address is None if the file has only a wildcard."""
    listen_addresses = [host_and_port(entry, port, f"{section}.listen") for entry in settings.texts(f"{section}.listen")]
    hosts = sorted((host for host, _ in listen_addresses), key=lambda host: host in ("127.0.0.1", "::1", "localhost") or host in WILDCARDS)
    port = listen_addresses[-1][1] if listen_addresses else port  # one port follows the list of addresses
    if connect := settings.text(f"{section}.connect_address"):
        address, port = host_and_port(connect, port, f"{section}.connect_address")
        hosts = [address]
    return None if not hosts or any(host in WILDCARDS for host in hosts) else hosts[0], port


def _read_paths(settings: Settings, reading: ImportResult, member: tuple[str, ...], data_dir: str) -> None:
    reading.put((*member, "data_dir"), posixpath.normpath(data_dir))
    if bin_dir := settings.text("postgresql.bin_dir"):
        reading.put((*member, "bin_dir"), posixpath.normpath(bin_dir))
    if config_dir := settings.text("postgresql.config_dir"):
        reading.put((*member, "config_file"), posixpath.normpath(f"{config_dir}/postgresql.conf"))
    reading.put((*member, "socket_dir"), patroni_cluster.socket_dir(settings, data_dir))


def _read_tags(settings: Settings, reading: ImportResult, member: tuple[str, ...]) -> None:
    nofailover = settings.flag("tags.nofailover")
    priority = settings.number("tags.failover_priority", 1)
    if nofailover or priority <= 0:
        reading.put((*member, "nofailover"), value=True)
    elif priority != 1:
        reading.put((*member, "priority"), 100 * priority)  # Patroni's default is 1 and quorate's 100; the draft rescales large values
    nosync = settings.flag("tags.nosync")
    sync_priority = settings.number("tags.sync_priority", 1)
    if nosync or sync_priority <= 0:
        reading.put((*member, "nosync"), value=True)
    elif sync_priority != 1:
        reading.remark("tags.sync_priority", "not imported; `priority` also decides which member becomes the synchronous standby")
    if settings.flag("tags.noloadbalance"):
        reading.put((*member, "noloadbalance"), value=True)
    settings.skip_if_off("tags.clonefrom", "tags.nostream")


def _read_watchdog(settings: Settings, reading: ImportResult, node: str) -> None:
    device = settings.text("watchdog.device")
    mode = (settings.text("watchdog.mode") or ("automatic" if device else "off")).lower()
    if mode.startswith(("auto", "require")):
        reading.put(("nodes", node, "watchdog"), {"device": device or "/dev/watchdog"})
    if mode.startswith("require"):
        reading.warn("watchdog.mode", "the device is used, but a member on which it cannot be opened may still become the leader")


def _read_logins(settings: Settings, reading: ImportResult, group: str) -> None:
    section = "postgresql.authentication" if settings.has("postgresql.authentication") else "postgresql"  # as in Patroni before 1.0
    connections = {}
    for login_key, patroni_key in LOGINS.items():
        if settings.has(path := f"{section}.{patroni_key}"):
            user = settings.text(f"{path}.username") or ("postgres" if login_key == "admin" else None)
            reading.put(("groups", group, "postgres", login_key), reading.login(login_key, user, settings.verbatim(f"{path}.password")))
            connections[path] = {
                name: value
                for name in TLS_PARAMETERS
                if (value := (settings.verbatim if name == "sslpassword" else settings.text)(f"{path}.{name}"))
            }
    put_tls(reading, group, connections)
