"""Imports Patroni's cluster-wide (dynamic) configuration.

`bootstrap.dcs` in patroni.yml counts only when a cluster is created. The current values are in the DCS, and each member keeps a copy of
them in its data directory.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Mapping
from pathlib import Path

from agent.configuration.loader import read_text
from agent.configuration.parsing.document import UnreadableDocument, read_foreign_document
from agent.configuration.postgres_settings import parameter_refusal
from agent.setup.import_result import NOT_IMPORTED, ImportResult, Keys, Value
from agent.setup.postgres_safety import PAUSE_HINT, put_synchronous
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.units import format_size

DYNAMIC_FILE = "patroni.dynamic.json"
DEFAULTS, BOOTSTRAP, CURRENT = range(3)
"""The sources of the settings, in order of increasing authority."""
ROLES = ("primary", "replica", "standby_leader")
KEPT_IN_FILES = "not imported; Postgres keeps reading these from the files that Patroni wrote"
SET_BY_PATRONI = ("listen_addresses", "cluster_name", "wal_keep_segments")
"""Patroni replaces these with its own values."""
CLUSTER_WIDE_ONLY = (
    *("max_connections", "max_locks_per_transaction", "max_worker_processes", "max_prepared_transactions", "max_wal_senders"),
    *("max_replication_slots", "wal_level", "wal_log_hints", "wal_keep_size", "track_commit_timestamp"),
)
"""Patroni ignores these in a member's own file."""
HBA_REMARK = "not imported; pg_hba.conf stays in effect, and must also admit quorate's roles (docs/install.md#postgres)"

POSTGRESQL_REMARKS: Mapping[str, str] = {
    **dict.fromkeys(("postgresql.pg_ident", "postgresql.custom_conf"), KEPT_IN_FILES),
    **dict.fromkeys(("postgresql.use_unix_socket", "postgresql.use_unix_socket_repl"), ""),
    "postgresql.pgpass": "not needed; each password is stored in its own file",
    "postgresql.create_replica_methods": "not imported; new members are always created with pg_basebackup",
    "postgresql.pg_ctl_timeout": "not imported; see postgres.start_timeout and postgres.stop_timeout",
}
"""For the `postgresql` section, which both patroni.yml and the cluster-wide configuration have."""
POSTGRESQL_WARNINGS: Mapping[str, str] = {
    **{
        f"postgresql.{name}_{role}": "not imported; each member keeps the settings of its present role, also after a failover"
        for name in ("parameters", "pg_hba", "pg_ident")
        for role in ROLES
    },
    "postgresql.recovery_conf": "not imported, and Patroni writes these only on standbys; set them in postgresql.conf where needed",
    "postgresql.callbacks": "these scripts no longer run; use vip, dns or hook under follows_leader",
    "postgresql.pre_promote": "this script no longer runs before a promotion; see remote_fence",
    "postgresql.before_stop": "this script no longer runs before Postgres stops",
}
REMARKS: Mapping[str, str] = {
    **POSTGRESQL_REMARKS,
    "retry_timeout": "not needed; a leader that cannot renew its lease contacts the other agents, and steps down when ttl expires",
    **dict.fromkeys(("primary_stop_timeout", "master_stop_timeout"), "not imported; see postgres.stop_timeout"),
    "ignore_slots": "not needed; quorate drops only its own slots",
}
WARNINGS: Mapping[str, str] = {
    **POSTGRESQL_WARNINGS,
    "pause": f"Patroni is paused, but {PAUSE_HINT}",
}


def read(local: Settings, group: str, data_dir: str) -> tuple[int, ImportResult]:
    """Import Patroni's cluster-wide settings, and return the rank of the copy that was used together with the result.

    The current settings in the data directory rank highest, then `bootstrap.dcs` in `local` (patroni.yml), then Patroni's defaults. Raises
    ConfigurationError.
    """
    reading = ImportResult()
    path = Path(data_dir, DYNAMIC_FILE)
    initial = local.section("bootstrap.dcs")
    try:
        settings = Settings(read_foreign_document(read_text(path)), f"{DYNAMIC_FILE}:")
        authority = CURRENT
        reading.remark("bootstrap.dcs", f"not used; the current cluster-wide settings were read from {path}")
    except (ConfigurationError, UnreadableDocument) as error:
        authority = BOOTSTRAP if initial else DEFAULTS
        settings = Settings(initial, "bootstrap.dcs.")
        cause = error.problems[0] if isinstance(error, ConfigurationError) else f"{path} is not valid JSON"
        reading.warn(
            "bootstrap.dcs",
            f"later changes, such as synchronous_mode or parameters, may be missing ({cause}). Run this command on a member, or "
            "replace bootstrap.dcs in a copy of the file with the output of `patronictl show-config`",
        )
    if any(settings.get(f"standby_cluster.{key}") for key in ("host", "port", "restore_command")):
        sentence = "a standby cluster is not supported, because quorate would make its leader writable; promote it with Patroni first"
        raise settings.error("standby_cluster", sentence)
    reading.put_lease(group, f"{settings.prefix}ttl", settings.number("ttl", 30), settings.number("loop_wait", 10))
    if settings.flag("failsafe_mode") is False:
        reading.put(("groups", group, "lease", "failsafe"), value=False)
    if settings.has("maximum_lag_on_failover"):
        reading.put(("groups", group, "max_lag"), format_size(max(settings.number("maximum_lag_on_failover", 0), 0)))
    restart_s = settings.number("primary_start_timeout", settings.number("master_start_timeout", 0))
    if restart_s > 0:
        reading.put(("groups", group, "on_crash"), "restart")
        reading.put(("groups", group, "restart_timeout"), f"{restart_s}s")
    _read_durability(settings, reading, group)
    _read_slots(settings, reading, group)
    read_postgresql(settings, reading, group)
    read_settings(settings, reading, ("groups", group, "postgres"))
    reading.put(("groups", group, "postgres", "socket_dir"), socket_dir(settings, data_dir))
    settings.skip_if_off("pause")
    reading.report_unread(settings, REMARKS, WARNINGS)
    return authority, reading


def read_postgresql(settings: Settings, reading: ImportResult, group: str) -> None:
    """Read the keys of a `postgresql` section that decide whether data can be lost."""
    for parameters in ("parameters", "parameters_primary"):
        path = f"postgresql.{parameters}.synchronous_standby_names"
        if settings.verbatim(path):
            put_synchronous(reading, group, settings.prefix + path)
    for name in ("use_pg_rewind", "remove_data_directory_on_rewind_failure", "remove_data_directory_on_diverged_timelines"):
        if settings.flag(f"postgresql.{name}") is False:
            sentence = "a diverged member is rewound or reinitialised, unless it may have acknowledged writes or `on_diverged` is hold"
            reading.warn(f"{settings.prefix}postgresql.{name}", sentence)
    if settings.flag("postgresql.use_slots") is False:
        reading.remark(f"{settings.prefix}postgresql.use_slots", "quorate always creates a slot for each standby")


def read_settings(settings: Settings, reading: ImportResult, section: tuple[str, ...], ignored: Collection[str] = ()) -> None:
    """Import the parameters and pg_hba rules of a `postgresql` section into the group's or a member's section."""
    parameters: Keys = {}
    skipped = []
    for name, value in settings.section("postgresql.parameters").items():
        if not isinstance(value, str) or name.lower() in (*SET_BY_PATRONI, *ignored) or parameter_refusal(name, value):
            skipped.append(name)
        else:
            parameters[name] = _escape(value)
    reading.put((*section, "parameters"), parameters or None)
    if skipped:
        reading.remark(f"{settings.prefix}postgresql.parameters", f"{', '.join(skipped[:20])}: {KEPT_IN_FILES}")
    rules = settings.get("postgresql.pg_hba")
    if rules is not None and not (isinstance(rules, list) and all(isinstance(rule, str) for rule in rules)):
        raise settings.error("postgresql.pg_hba", "expected a list of rules")
    lines: list[Value] = [_escape(line) for rule in rules or () if (line := " ".join(str(rule).split())) and not line.startswith("#")]
    reading.put((*section, "pg_hba"), lines or None)


def _escape(text: str) -> str:
    """Protect the text from the expansion of variables in quorate.yaml."""
    return text.replace("$", "$$") if "${" in text or "$$" in text else text


def socket_dir(settings: Settings, data_dir: str) -> str | None:
    """Return the first of unix_socket_directories, resolved against the data directory, or None if it is not set."""
    directories = settings.texts("postgresql.parameters.unix_socket_directories")
    return posixpath.normpath(posixpath.join(data_dir, directories[0])) if directories else None


def _read_durability(settings: Settings, reading: ImportResult, group: str) -> None:
    is_quorum = (settings.text("synchronous_mode") or "").lower() == "quorum"
    count = settings.number("synchronous_node_count", 1)
    is_strict = settings.flag("synchronous_mode_strict")
    if not is_quorum and not settings.flag("synchronous_mode"):
        return
    reading.put(("groups", group, "durability"), "sync")
    if is_strict:
        reading.put(("groups", group, "sync_timeout"), "never")
    if is_quorum:
        reading.remark(
            f"{settings.prefix}synchronous_mode", "imported as `durability: sync`; commits wait for every standby in the sync set"
        )
    if count > 1:
        reading.warn(
            f"{settings.prefix}synchronous_node_count", "commits wait for every standby in the sync set, which has no minimum size"
        )


def _read_slots(settings: Settings, reading: ImportResult, group: str) -> None:
    physical: dict[str, None] = {}
    for section in ("slots", "permanent_slots", "permanent_replication_slots"):
        for name, definition in settings.section(section).items():
            path = f"{settings.prefix}{section}.{name}"
            slot = Settings(definition if isinstance(definition, dict) else {}, f"{path}.")
            if slot.has("plugin") or (slot.text("type") or "physical").lower() != "physical":
                reading.warn(path, "a failover loses this logical slot, unless you follow docs/postgres.md#logical-replication")
            elif slot.text("cluster_type") == "standby" or not re.fullmatch("[a-z0-9_]{1,63}", name):
                reading.warn(path, f"{NOT_IMPORTED}, because the name is invalid or the slot is only for a standby cluster")
            else:
                physical[name] = None
    names: list[Value] = [*physical]
    reading.put(("groups", group, "postgres", "keep_slots"), names or None)
