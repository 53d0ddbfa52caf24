"""Translates a group's configuration into the values that the PostgreSQL actions take."""

from __future__ import annotations

from actions.postgres.instance import PostgresInstance, Upstream
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.decision.group import Durability
from agent.engines.instances import login_of
from agent.engines.postgres.commit_settings import CommitPolicy

SENDER_TIMEOUT_FACTOR = 2
"""wal_sender_timeout as a multiple of sync_timeout, so that an unresponsive standby leaves the sync set before it is disconnected.

The upstream requests a reply after sync_timeout, and drops the standby after twice that. With Postgres' default of 60 s, the WAL sender of
a dead standby would keep its slot and its name, and block the standby when it returns.
"""
MIN_SENDER_TIMEOUT_S = 2.0


def instance_and_upstreams(configuration: Configuration, group: str, node: str) -> tuple[PostgresInstance, dict[str, Upstream]]:
    """Return the instance that `node` runs for `group`, and the addresses of the other members' servers."""
    section = configuration.groups[group]
    settings = postgres_of(section, node)
    upstreams = {
        name: Upstream(name, configuration.nodes[name].address, postgres_of(section, name).port) for name in section.members if name != node
    }
    instance = PostgresInstance(
        node=node,
        group=group,
        data_dir=settings.data_dir,
        socket_dir=settings.socket_dir,
        port=settings.port,
        log_file=settings.data_dir.parent / f"{settings.data_dir.name}.quorate.log",
        config_file=settings.config_file,
        bin_dir=settings.bin_dir,
        os_user=settings.os_user,
        database=settings.database,
        admin=login_of(settings.admin),
        monitor=login_of(settings.monitor),
        replication=login_of(settings.replication),
        rewind=None if settings.rewind is None else login_of(settings.rewind),
        tls={} if settings.tls is None else settings.tls.parameters,
        kept_slots=settings.keep_slots,
        other_members=tuple(upstreams),
        keeps_logical_slots=settings.logical_slots == "failover",
        is_strict=section.sync_timeout == "never",
        start_timeout_s=settings.start_timeout,
        stop_timeout_s=settings.stop_timeout,
        rejoin_timeout_s=settings.rejoin_timeout,
        sender_timeout_s=max(MIN_SENDER_TIMEOUT_S, SENDER_TIMEOUT_FACTOR * section.standby_timeout_s),
    )
    return instance, upstreams


def commit_policy(configuration: Configuration, group: str, node: str) -> CommitPolicy:
    section = configuration.groups[group]
    return CommitPolicy(section.durability is Durability.SYNC, postgres_of(section, node).durability_exceptions)
