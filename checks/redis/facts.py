"""The typed status of a Redis server, from one INFO reply so that it is consistent. Supports Redis 5 and later, and Valkey. Pure.

Offsets are bytes of the replication stream and are comparable only under one replication ID. Only the primary knows the lag, from the
acknowledgements that replicas send every second. A replica knows only when it last received data and how much it has not yet applied.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from agent.toolkit.clients.redis_client import info_fields, info_subfields
from checks.base import Facts

ONLINE = "online"
_ROLES = {"master": "master", "slave": "replica"}


class Role(StrEnum):
    """The expected or actual role of a server."""

    ANY = "any"
    MASTER = "master"
    REPLICA = "replica"


@dataclass(frozen=True, slots=True)
class LinkFacts:
    """A replica's link to its primary."""

    host: str
    port: int
    is_up: bool
    down_s: float | None
    """How long it has been down, or None if it is up or has never been up."""
    is_syncing: bool
    """Whether a full synchronisation is in progress."""
    silent_s: float | None
    """The time since data was last received from the master, or None while the link is down."""
    unapplied_bytes: int
    """The data that has been read from the link but not applied yet."""


@dataclass(frozen=True, slots=True)
class ReplicaFacts:
    """A replica as its primary sees it."""

    address: str
    state: str
    offset_bytes: int
    lag_bytes: int
    silent_s: float
    """The time since its last acknowledgement."""

    @property
    def is_online(self) -> bool:
        return self.state == ONLINE


@dataclass(frozen=True, slots=True)
class MemoryFacts:
    """Memory usage. A `limit_bytes` of 0 means no limit."""

    used_bytes: int
    limit_bytes: int
    policy: str

    @property
    def evicts(self) -> bool:
        """Whether the eviction policy may evict any key when maxmemory is reached. Such a server is a cache, and being full is normal."""
        return self.policy.startswith("allkeys-")


@dataclass(frozen=True, slots=True)
class RedisFacts(Facts):
    """A snapshot of one server's status."""

    version: str
    role: Role
    replication_id: str
    offset_bytes: int
    is_loading: bool
    loading_left_s: float | None
    link: LinkFacts | None
    replicas: tuple[ReplicaFacts, ...]
    memory: MemoryFacts
    failed_saves: tuple[str, ...]
    """The files whose last write failed: the RDB snapshot, the append-only file, or its rewrite."""
    history_bytes: int = 0
    """The offset that its data has reached in the stream of `replication_id`. After a promotion it would continue from here."""
    earlier_id: str = ""
    """The previous replication ID, if it continued from that one with a partial resync. Otherwise empty."""
    has_keys: bool = False
    """Whether there is any data."""
    unappended_bytes: int | None = None
    """The data that the append-only file still lacks, or None if there is no such file or it is being rewritten."""
    aof_buffer_bytes: int | None = None
    """The writes that are not in the append-only file yet, also during a rewrite. None if appendonly is off."""
    needs_replicas: bool = False
    """Whether min-replicas-to-write is in effect."""
    has_blocked_clients: bool = False
    """Whether a client waits, in a blocking command or because of CLIENT PAUSE."""
    is_at_maxclients: bool = False
    is_stopping: bool = False
    """Whether a shutdown is waiting for replicas, which blocks writes for up to shutdown-timeout."""
    run_id: str = ""
    has_backlog: bool = False


def parse_info(text: str) -> RedisFacts:
    """Parse a reply to INFO. Raises ValueError or KeyError if it is not one."""
    info = info_fields(text)
    role = Role(_ROLES[info["role"]])
    offset_bytes = int(info["slave_repl_offset"] if role is Role.REPLICA else info["master_repl_offset"])
    return RedisFacts(
        version=info.get("valkey_version") or info.get("redis_version", ""),
        role=role,
        replication_id=info.get("master_replid", ""),
        offset_bytes=offset_bytes,
        is_loading=info.get("loading", "0") != "0",
        loading_left_s=_seconds(info.get("loading_eta_seconds")),
        link=_link(info) if role is Role.REPLICA else None,
        replicas=tuple(_replica(info[f"slave{n}"], offset_bytes) for n in range(int(info["connected_slaves"])) if f"slave{n}" in info),
        memory=MemoryFacts(int(info["used_memory"]), int(info.get("maxmemory", 0)), info.get("maxmemory_policy", "")),
        failed_saves=tuple(_failed_saves(info)),
        history_bytes=int(info.get("master_repl_offset", 0)),
        earlier_id=info.get("master_replid2", "").strip("0"),
        has_keys=any(re.fullmatch(r"db\d+", name) for name in info),
        unappended_bytes=_unappended_bytes(info),
        aof_buffer_bytes=int(info.get("aof_buffer_length", 0)) if info.get("aof_enabled") == "1" else None,
        needs_replicas="min_slaves_good_slaves" in info,
        has_blocked_clients=info.get("blocked_clients", "0") != "0",
        is_at_maxclients=0 < int(info.get("maxclients", 0)) <= int(info.get("connected_clients", 0)) + int(info["connected_slaves"]),
        is_stopping="shutdown_in_milliseconds" in info,
        run_id=info.get("run_id", ""),
        has_backlog=info.get("repl_backlog_active") == "1",
    )


def _link(info: Mapping[str, str]) -> LinkFacts:
    is_up = info["master_link_status"] == "up"
    applied = int(info["slave_repl_offset"])
    return LinkFacts(
        host=info["master_host"],
        port=int(info["master_port"]),
        is_up=is_up,
        down_s=None if is_up else _seconds(info.get("master_link_down_since_seconds")),
        is_syncing=info["master_sync_in_progress"] != "0",
        silent_s=_seconds(info.get("master_last_io_seconds_ago")) if is_up else None,
        unapplied_bytes=max(0, int(info.get("slave_read_repl_offset", applied)) - applied),
    )


def _replica(text: str, offset_bytes: int) -> ReplicaFacts:
    """Parse a replica's line of INFO, such as `ip=…,port=…,state=online,offset=…,lag=0`."""
    fields = info_subfields(text)
    host = f"[{fields['ip']}]" if ":" in fields["ip"] else fields["ip"]
    acknowledged = int(fields["offset"])
    return ReplicaFacts(
        f"{host}:{fields['port']}", fields["state"], acknowledged, max(0, offset_bytes - acknowledged), float(fields["lag"])
    )


def _failed_saves(info: Mapping[str, str]) -> list[str]:
    file_kinds = {
        "rdb_last_bgsave_status": "the RDB snapshot",
        "aof_last_write_status": "the append-only file",
        "aof_last_bgrewrite_status": "the rewritten append-only file",
    }
    return [file_kind for key, file_kind in file_kinds.items() if info.get(key, "ok") != "ok"]


def _unappended_bytes(info: Mapping[str, str]) -> int | None:
    """Return the number of bytes not yet written to the append-only file, or None if that file is disabled or awaits a rewrite.

    The number is meaningless while a rewrite is scheduled or running, because after a full synchronisation the old file still holds the
    previous data set.
    """
    is_complete = (info.get("aof_enabled"), info.get("aof_rewrite_in_progress"), info.get("aof_rewrite_scheduled")) == ("1", "0", "0")
    return int(info.get("aof_buffer_length", 0)) if is_complete else None


def _seconds(text: str | None) -> float | None:
    """Parse a number of seconds. Redis reports -1 for never, which becomes None."""
    return None if text is None or float(text) < 0 else float(text)
