"""The limits that a standby inherits from its primary. The configuration imports this, so it must not import a client library."""

from __future__ import annotations

from collections.abc import Mapping

MINIMUM_SETTING_LABELS: Mapping[str, str] = {
    "max_connections": "max_connections setting",
    "max_worker_processes": "max_worker_processes setting",
    "max_wal_senders": "max_wal_senders setting",
    "max_prepared_transactions": "max_prepared_xacts setting",
    "max_locks_per_transaction": "max_locks_per_xact setting",
}
"""The settings that must be at least as high on a standby as on its primary, with their labels in pg_controldata."""
