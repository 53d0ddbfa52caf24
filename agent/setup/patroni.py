"""Imports patroni.yml. Each file describes one member, so the files of all hosts are needed."""

from __future__ import annotations

from collections.abc import Mapping

import yaml

from agent.setup.reading import Reading, host_and_port, name_of, seconds, with_port
from agent.setup.settings import Setting, Settings
from agent.toolkit.errors import ConfigurationError

POSTGRES_PORT = 5432
API_PORT = 8008
BYTES_PER_MIB = 1 << 20
CONSUL = "quorate uses Consul instead; run a Consul server on three hosts (docs/install.md)"
OWN_SETTINGS = "remains in the Postgres configuration files that Patroni wrote; quorate changes only replication settings"
BEGINNING = "quorate adopts the running server; a member without data takes a base backup from the primary"

INSTEAD: Mapping[str, str] = {
    **dict.fromkeys(("etcd", "etcd3", "zookeeper", "exhibitor", "kubernetes", "raft"), CONSUL),
    "namespace": "quorate stores all keys under coordination.consul.prefix",
    "consul": "not imported; if it is needed to reach Consul, set it in coordination.consul",
    "restapi": "use api.tls and api.tokens_file",
    "restapi.listen": "",
    "bootstrap": BEGINNING,
    "bootstrap.pg_hba": "quorate does not manage pg_hba.conf; add the entries that `quorate init` prints",
    "bootstrap.users": "quorate does not manage roles; create those that `quorate init` prints",
    "bootstrap.dcs.retry_timeout": "a leader that cannot renew its lease contacts the other agents, and steps down when ttl expires",
    "bootstrap.dcs.postgresql": OWN_SETTINGS,
    "bootstrap.dcs.postgresql.use_pg_rewind": "",  # it always does so
    "bootstrap.dcs.postgresql.use_slots": "",
    "bootstrap.dcs.synchronous_mode_strict": "sync_timeout sets how long commits wait for an unresponsive standby",
    "bootstrap.dcs.synchronous_node_count": "in sync mode, a commit waits for every standby in the sync set",
    "postgresql": OWN_SETTINGS,
    "postgresql.use_pg_rewind": "",
    "postgresql.listen": "",  # it says no more than connect_address and Postgres' own file
    "postgresql.pgpass": "each password is stored in its own file",
    "postgresql.pg_hba": "quorate does not manage pg_hba.conf; add the entries that `quorate init` prints",
    "postgresql.callbacks": "use vip, dns or hook under follows_leader",
    "postgresql.create_replica_methods": "new members are always created with pg_basebackup",
    "tags": "not supported; every standby streams from the primary and can be synchronous",
    "log": "the agent logs to standard error",
    "ctl": "`quorate` has its own options",
}


def read(text: str) -> Reading:
    """What it says. Raises ConfigurationError with one line that names the place."""
    settings, reading = Settings(_tree(text)), Reading()
    scope, member = settings.text("scope"), settings.text("name")
    if scope is None or not settings.has("postgresql"):
        missing = "scope" if scope is None else "postgresql"
        raise ConfigurationError((f"`{missing}` is missing; patroni.yml must set it",))
    if member is None:
        raise ConfigurationError(("`name` is missing; if it comes from PATRONI_NAME, add it to a copy of the file",))
    group, node = name_of(scope), name_of(member)
    if "$" in member:
        reading.remark("name", f"the variable is not set here, so the node is named {node}")
    reading.put(("groups", group, "engine"), "postgres")
    _read_member(settings, reading, group, node)
    _read_section(settings, reading, group)
    _read_rules(settings, reading, group)
    _read_consul(settings, reading, group)
    settings.pass_over_what_is_off("tags")
    reading.remark_rest(settings, INSTEAD)
    return reading


def _tree(text: str) -> dict[str, Setting]:
    """As Patroni reads it: of a key that is given twice the last one counts."""
    try:
        tree = yaml.load(text, yaml.BaseLoader)  # noqa: S506 - it makes nothing but text, lists and mappings
    except yaml.MarkedYAMLError as error:
        line = "" if error.problem_mark is None else f"line {error.problem_mark.line + 1}: "
        raise ConfigurationError((f"{line}invalid YAML: {error.problem}",)) from None
    except (yaml.YAMLError, RecursionError):
        raise ConfigurationError(("invalid YAML",)) from None
    if not isinstance(tree, dict):
        raise ConfigurationError(("expected keys and values, such as `scope:`",))
    return tree


def _read_member(settings: Settings, reading: Reading, group: str, node: str) -> None:
    connect = settings.text("postgresql.connect_address") or (settings.texts("postgresql.listen") or ("127.0.0.1",))[-1]
    host, port = host_and_port(connect, POSTGRES_PORT)
    api_host, api_port = host_and_port(settings.text("restapi.connect_address") or settings.text("restapi.listen") or host, API_PORT)
    reading.put(("nodes", node, "address"), host)
    reading.put(("nodes", node, "api"), with_port(host if api_host in ("0.0.0.0", "::", "*") else api_host, api_port))  # noqa: S104 - read
    own = ("groups", group, "members", node)
    reading.put(own, {})
    reading.put((*own, "port"), port)
    priority = settings.text("tags.failover_priority")
    if settings.flag("tags.nofailover") or priority == "0":
        reading.put((*own, "nofailover"), value=True)
    elif priority is not None and priority.isdecimal() and priority != "1":
        reading.put((*own, "priority"), min(100 * int(priority), 1000))
    if (settings.text("watchdog.mode") or "off").lower() not in ("off", "false"):
        reading.put(("nodes", node, "watchdog"), {"device": settings.text("watchdog.device") or "/dev/watchdog"})


def _read_section(settings: Settings, reading: Reading, group: str) -> None:
    place = ("groups", group, "postgres")
    data_dir = settings.text("postgresql.data_dir")
    if data_dir is None:
        raise ConfigurationError(("`postgresql.data_dir` is missing; patroni.yml must set it",))
    reading.put((*place, "data_dir"), _folder(data_dir))
    bin_dir = settings.text("postgresql.bin_dir")
    reading.put((*place, "bin_dir"), None if bin_dir is None else _folder(bin_dir))
    config_dir = settings.text("postgresql.config_dir")
    reading.put((*place, "config_file"), None if config_dir is None else f"{_folder(config_dir)}/postgresql.conf")
    sockets = settings.texts("postgresql.parameters.unix_socket_directories")
    if sockets:
        reading.put((*place, "socket_dir"), _folder(data_dir) if sockets[0] == "." else _folder(sockets[0]))
    for ours, theirs in (("admin", "superuser"), ("replication", "replication"), ("rewind", "rewind")):
        user, password = (settings.text(f"postgresql.authentication.{theirs}.{word}") for word in ("username", "password"))
        reading.put((*place, ours), reading.login(ours, user, password))


def _folder(path: str) -> str:
    return path.rstrip("/") or "/"


def _read_rules(settings: Settings, reading: Reading, group: str) -> None:
    place = ("groups", group)
    reading.put((*place, "lease", "ttl"), seconds(settings.text("bootstrap.dcs.ttl")) or "30s")
    reading.put((*place, "lease", "renew"), seconds(settings.text("bootstrap.dcs.loop_wait")) or "10s")
    lag = settings.text("bootstrap.dcs.maximum_lag_on_failover")
    if lag is not None and lag.isdecimal():
        reading.put((*place, "max_lag"), f"{int(lag) // BYTES_PER_MIB}MiB" if int(lag) % BYTES_PER_MIB == 0 else f"{lag}B")
    mode = (settings.text("bootstrap.dcs.synchronous_mode") or "off").lower()
    reading.put((*place, "durability"), "async" if mode in ("off", "false", "no") else "sync")


def _read_consul(settings: Settings, reading: Reading, group: str) -> None:
    if not settings.has("consul"):
        return
    url = settings.text("consul.url")
    if url is None:
        host, port = host_and_port(settings.text("consul.host") or "127.0.0.1", int(settings.text("consul.port") or 8500))
        url = f"{settings.text('consul.scheme') or 'http'}://{with_port(host, port)}"
    reading.put(("coordination", "consul", "url"), url)
    if token := settings.text("consul.token"):
        reading.put(("coordination", "consul", "token_file"), reading.keep_secret("consul.token", token))
    for ours, theirs in (("ca_file", "cacert"), ("cert", "cert"), ("key", "key")):
        reading.put(("coordination", "consul", ours), settings.text(f"consul.{theirs}"))
    if settings.flag("consul.register_service"):
        reading.put(("groups", group, "follows_leader"), [{"consul_service": {"name": group}}])
        reading.remark("consul.register_service", f"only the primary is registered as service {group} in the Consul catalogue")
