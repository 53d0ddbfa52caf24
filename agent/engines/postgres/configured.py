"""Translates a group's configuration into the values that the PostgreSQL actions take."""

from __future__ import annotations

from actions.postgres.instance import PostgresInstance, Upstream
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.engines.instances import login_of

SENDER_TIMEOUTS = 2
"""wal_sender_timeout as a multiple of sync_timeout, so that an unresponsive standby leaves the sync set before it is disconnected.

The upstream requests a reply after sync_timeout, and drops the standby after twice that. With Postgres' default of 60 s, the WAL sender of
a dead standby would keep its slot and its name, and block the standby when it returns.
"""
SENDER_TIMEOUT_LEAST_S = 2.0


def instance_and_upstreams(configuration: Configuration, group: str, node: str) -> tuple[PostgresInstance, dict[str, Upstream]]:
    """Return the instance that `node` runs for `group`, and the addresses of the other members' servers."""
    section = configuration.groups[group]
    own = postgres_of(section, node)
    upstreams = {
        name: Upstream(name, configuration.nodes[name].address, postgres_of(section, name).port) for name in section.members if name != node
    }
    instance = PostgresInstance(
        node=node,
        group=group,
        data_dir=own.data_dir,
        socket_dir=own.socket_dir,
        port=own.port,
        log_file=own.data_dir.parent / f"{own.data_dir.name}.quorate.log",
        config_file=own.config_file,
        bin_dir=own.bin_dir,
        os_user=own.os_user,
        database=own.database,
        admin=login_of(own.admin),
        replication=login_of(own.replication),
        rewind=None if own.rewind is None else login_of(own.rewind),
        tls={} if own.tls is None else own.tls.parameters,
        kept_slots=own.keep_slots,
        start_timeout_s=own.start_timeout,
        stop_timeout_s=own.stop_timeout,
        rejoin_timeout_s=own.rejoin_timeout,
        sender_timeout_s=max(SENDER_TIMEOUT_LEAST_S, SENDER_TIMEOUTS * section.standby_timeout_s),
    )
    return instance, upstreams
