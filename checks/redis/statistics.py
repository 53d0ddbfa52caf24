"""The statistics in Redis's INFO reply that only the check reads, and the measurements that it exports. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, fields

from checks.base import Measurement, Unit
from checks.redis.facts import RedisFacts, Role, parse_info

_NUMBER = re.compile(r"^(\w+):([0-9]{1,20})\r?$", re.MULTILINE | re.ASCII)
_KEYSPACE = re.compile(r"^db([0-9]+):keys=([0-9]{1,20}),expires=([0-9]{1,20})", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Statistics:
    """Fields of INFO under their own names. A field that the server does not report is None."""

    uptime_in_seconds: int | None
    connected_clients: int | None
    maxclients: int | None
    blocked_clients: int | None
    rejected_connections: int | None
    total_commands_processed: int | None
    keyspace_hits: int | None
    keyspace_misses: int | None
    evicted_keys: int | None
    expired_keys: int | None
    used_memory_rss: int | None
    total_system_memory: int | None
    mem_not_counted_for_evict: int | None
    rdb_last_save_time: int | None
    rdb_changes_since_last_save: int | None
    total_net_input_bytes: int | None
    total_net_output_bytes: int | None
    min_slaves_good_slaves: int | None
    cluster_enabled: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class MeasuredFacts(RedisFacts):
    """Everything that one run of the check has read."""

    statistics: Statistics
    keys: Mapping[str, int]
    """The number of keys, by database number."""
    expiring_keys: int

    @property
    def headroom(self) -> Mapping[str, float | None]:
        memory = self.memory
        clients = self.statistics.connected_clients
        max_clients = self.statistics.maxclients
        return {
            "memory": 1 - memory.used_bytes / memory.limit_bytes if memory.limit_bytes and not memory.evicts else None,
            "connections": 1 - clients / max_clients if max_clients and clients is not None else None,
        }

    @property
    def is_out_of_memory(self) -> bool:
        """Whether a primary is over its limit and has nothing to evict, and so rejects every write that needs memory."""
        memory = self.memory
        counted_bytes = memory.used_bytes - (self.statistics.mem_not_counted_for_evict or 0)
        can_evict = memory.evicts or (memory.policy.startswith("volatile-") and self.expiring_keys > 0)
        return self.role is Role.MASTER and 0 < memory.limit_bytes < counted_bytes and not can_evict


def parse_measured(text: str) -> MeasuredFacts:
    """Parse a reply to INFO, including its statistics. Raises ValueError or KeyError if it is not one."""
    status = parse_info(text)
    numbers = dict(_NUMBER.findall(text))
    keyspace = _KEYSPACE.findall(text)
    return MeasuredFacts(
        **{field.name: getattr(status, field.name) for field in fields(status)},
        statistics=Statistics(*(int(numbers[field.name]) if field.name in numbers else None for field in fields(Statistics))),
        keys={database: int(keys) for database, keys, _ in keyspace},
        expiring_keys=sum(int(expiring) for _, _, expiring in keyspace),
    )


def _counter(name: str, summary: str, field: str, unit: Unit = Unit.NONE) -> Measurement[MeasuredFacts]:
    return Measurement(name, unit, summary, lambda f: getattr(f.statistics, field), is_counter=True)


MEASUREMENTS: tuple[Measurement[MeasuredFacts], ...] = (
    Measurement("is_primary", Unit.NONE, "1 on a primary, 0 on a replica.", lambda f: f.role is Role.MASTER, title="primary"),
    Measurement("uptime", Unit.SECONDS, "Time since the server started.", lambda f: f.statistics.uptime_in_seconds),
    Measurement("memory_used", Unit.BYTES, "Memory that Redis has allocated.", lambda f: f.memory.used_bytes, is_key=True, title="memory"),
    Measurement("memory_limit", Unit.BYTES, "maxmemory, if it is set.", lambda f: f.memory.limit_bytes or None),
    Measurement("memory_resident", Unit.BYTES, "Resident memory of the process.", lambda f: f.statistics.used_memory_rss),
    Measurement("system_memory", Unit.BYTES, "Memory of the server's host.", lambda f: f.statistics.total_system_memory),
    Measurement("clients", Unit.NONE, "Client connections.", lambda f: f.statistics.connected_clients, is_key=True),
    Measurement("max_clients", Unit.NONE, "maxclients.", lambda f: f.statistics.maxclients),
    Measurement("blocked_clients", Unit.NONE, "Clients that wait in a blocking command.", lambda f: f.statistics.blocked_clients),
    _counter("rejected_connections", "Connections that were rejected because of maxclients.", "rejected_connections"),
    _counter("commands", "Commands that were processed.", "total_commands_processed"),
    _counter("hits", "Lookups that found their key.", "keyspace_hits"),
    _counter("misses", "Lookups that did not find their key.", "keyspace_misses"),
    _counter("evicted_keys", "Keys that were evicted because of maxmemory.", "evicted_keys"),
    _counter("expired_keys", "Keys that expired.", "expired_keys"),
    _counter("received", "Data received from the network.", "total_net_input_bytes", Unit.BYTES),
    _counter("sent", "Data sent to the network.", "total_net_output_bytes", Unit.BYTES),
    Measurement("keys", Unit.NONE, "Keys in a database that is not empty.", lambda f: f.keys, labels=("database",)),
    Measurement("replicas", Unit.NONE, "Replicas that are online.", lambda f: sum(replica.is_online for replica in f.replicas)),
    Measurement(
        "replica_lag",
        Unit.BYTES,
        "Data that a replica of this server has not acknowledged.",
        lambda f: {replica.address: replica.lag_bytes for replica in f.replicas if replica.is_online},
        labels=("replica",),
    ),
    Measurement("link_up", Unit.NONE, "1 while this replica is connected to its primary.", lambda f: f.link.is_up if f.link else None),
    Measurement("last_save", Unit.TIMESTAMP, "The last RDB snapshot, or the server's start.", lambda f: f.statistics.rdb_last_save_time),
    Measurement("unsaved_changes", Unit.NONE, "Changes since the last RDB snapshot.", lambda f: f.statistics.rdb_changes_since_last_save),
)
