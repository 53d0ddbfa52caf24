"""What an etcd server reports in its metrics, for the preconditions and the `etcd` check. Reading them needs no user."""

from __future__ import annotations

from dataclasses import dataclass

from prometheus_client.parser import text_string_to_metric_families

METRIC_PREFIXES = (
    "etcd_server_id",
    "etcd_server_has_leader",
    "etcd_server_quota_backend_bytes",
    "etcd_network_active_peers",
    "etcd_mvcc_db_total_size_in",
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_keys_total",
)
ALMOST_FULL = 0.8
"""The share of the quota at which the database is reported."""
LARGE_HISTORY = 0.25
"""The share of the quota that old revisions may take before they are reported."""
REVISIONS_PER_KEY = 10
"""With more revisions than this for each key, the space in use consists mostly of old revisions."""


@dataclass(frozen=True, slots=True)
class ServerMetrics:
    """One server's view of the cluster and of its own database."""

    has_leader: bool
    connected_servers: frozenset[str]
    """The IDs of this server, and of those to which it has a connection."""
    size_bytes: int
    """The size of the file, which is what counts towards the quota. Only defragmentation reduces it."""
    used_bytes: int
    quota_bytes: int
    """0 if there is no quota."""
    keys: int
    kept_revisions: int
    """The revisions since the last compaction."""
    was_compacted: bool

    @property
    def is_almost_full(self) -> bool:
        return 0 < self.quota_bytes * ALMOST_FULL <= self.size_bytes

    @property
    def has_large_history(self) -> bool:
        return 0 < self.quota_bytes * LARGE_HISTORY <= self.used_bytes and self.kept_revisions > REVISIONS_PER_KEY * self.keys


def parse_metrics(text: str) -> ServerMetrics:
    """Parse the response to /metrics. Raises KeyError or ValueError if it is not etcd's."""
    lines = "".join(f"{line}\n" for line in text.splitlines() if line.startswith(METRIC_PREFIXES))
    samples = [sample for family in text_string_to_metric_families(lines) for sample in family.samples]
    values = {sample.name: int(sample.value) for sample in samples}
    servers = (sample.labels.get("server_id") or sample.labels.get("Remote") for sample in samples if sample.value)
    compacted = max(0, values["etcd_debugging_mvcc_compact_revision"])
    return ServerMetrics(
        has_leader=bool(values["etcd_server_has_leader"]),
        connected_servers=frozenset(filter(None, servers)),
        size_bytes=values["etcd_mvcc_db_total_size_in_bytes"],
        used_bytes=values["etcd_mvcc_db_total_size_in_use_in_bytes"],
        quota_bytes=max(0, values["etcd_server_quota_backend_bytes"]),
        keys=values["etcd_debugging_mvcc_keys_total"],
        kept_revisions=values["etcd_debugging_mvcc_current_revision"] - compacted,
        was_compacted=compacted > 0,
    )
