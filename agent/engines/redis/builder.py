"""Builds the Redis adapter, and the descriptions of a group's servers, from the configuration."""

from __future__ import annotations

import functools
import math
import ssl
from collections.abc import Mapping
from pathlib import Path

from actions.redis.hold.control import HolderControl
from actions.redis.hold.messages import Endpoint, TlsFiles
from actions.redis.hold.packet_filter import AGENT_ADDRESS
from actions.redis.instance import LOOPBACK, Address, RedisInstance, Upstream
from agent.configuration.engine_section import redis_of
from agent.configuration.group_spec import is_on_loopback
from agent.configuration.model import Configuration
from agent.configuration.redis_tls import redis_context, redis_tls
from agent.engines.instances import log_of, login_of
from agent.engines.redis.adapter import RedisAdapter
from agent.toolkit.security.tls import Tls
from agent.toolkit.system.redis_programs import find_server_program

MIN_MAX_LAG_S = 2
"""The lowest min-replicas-max-lag. Redis counts whole seconds, and replicas acknowledge once a second."""


def redis_service(configuration: Configuration, group: str, node: str) -> RedisAdapter:
    """Build the adapter of the instance that `node` runs for `group`."""
    section = configuration.groups[group]
    instance = redis_instance(configuration, group, node)
    upstreams = {}
    monitor_addresses = {}
    for name in section.members:
        if name != node:
            monitor_addresses[name] = address_of(configuration, group, name, instance.local.tls)
            upstreams[name] = Upstream(name, monitor_addresses[name].host, monitor_addresses[name].port)
    holder = None if instance.local.source is None else _holder(configuration, group, node, instance.local, monitor_addresses)
    return RedisAdapter(instance, upstreams, monitor_addresses, section.lease.fence_budget, configuration.api.peer_key_file, holder)


def _holder(configuration: Configuration, group: str, node: str, local: Address, members: Mapping[str, Address]) -> HolderControl:
    tls = redis_tls(redis_of(configuration.groups[group], node))
    files = None if tls is None else _tls_files(tls)
    return HolderControl(group, node, _endpoint(local, files), {name: _endpoint(address, files) for name, address in members.items()})


def _tls_files(tls: Tls) -> TlsFiles:
    ca, cert, key = (None if file is None else str(file) for file in (tls.ca, tls.cert, tls.key))
    return TlsFiles(ca=ca, cert=cert, key=key, verify=tls.verify, verify_name=tls.verify_name, server_name=tls.server_name)


def _endpoint(address: Address, tls: TlsFiles | None) -> Endpoint:
    socket = None if address.socket is None else str(address.socket)
    user = address.login.user
    password = address.login.password
    return Endpoint(host=address.host, port=address.port, socket=socket, source=address.source, user=user, password=password, tls=tls)


def redis_instance(configuration: Configuration, group: str, node: str) -> RedisInstance:
    section = configuration.groups[group]
    settings = redis_of(section, node)
    log_file, program = _log_and_program(settings.data_dir, settings.bin_dir, settings.control)
    source = None if is_on_loopback(configuration, group) or len(section.members) < 2 else AGENT_ADDRESS
    return RedisInstance(
        node=node,
        data_dir=settings.data_dir,
        config_file=settings.config_file,
        local=Address(LOOPBACK, settings.port, login_of(settings.admin), settings.socket, redis_context(settings), source),
        log_file=log_file,
        program=program,
        os_user=settings.os_user,
        replication=login_of(settings.replication),
        min_replicas=settings.min_replicas_to_write,
        min_replicas_max_lag_s=max(MIN_MAX_LAG_S, math.ceil(section.lease.ttl)),
        start_timeout_s=settings.start_timeout,
        stop_timeout_s=settings.stop_timeout,
        rejoin_timeout_s=settings.rejoin_timeout,
    )


@functools.lru_cache
def _log_and_program(data_dir: Path, bin_dir: Path | None, name: str | None) -> tuple[Path, str]:
    """Look for these once, when the adapter is built, so that a job can describe the instance without a file call."""
    return log_of(data_dir), find_server_program(bin_dir, name)


def address_of(configuration: Configuration, group: str, name: str, tls: ssl.SSLContext | None) -> Address:
    """Return a member's network address with the `monitor` login."""
    member = redis_of(configuration.groups[group], name)
    return Address(configuration.nodes[name].address, member.port, login_of(member.monitor), None, tls)
