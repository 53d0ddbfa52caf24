"""Builds the agent's components from the configuration. Client libraries are imported only if they are needed."""

from __future__ import annotations

from agent.configuration.model import Configuration
from agent.coordination.coordinator import Coordinator
from agent.coordination.peers.keys import AcceptedKeys
from agent.toolkit.clock import Clock
lazy from agent.coordination.consul.access import Access, ConsulConfig
lazy from agent.coordination.consul.coordinator import ConsulCoordinator
lazy from agent.coordination.etcd.client import EtcdConfig
lazy from agent.coordination.etcd.coordinator import EtcdCoordinator
lazy from agent.coordination.local.coordinator import LocalCoordinator
lazy from agent.coordination.peers.client import PeerClient, peer_tls_context


def peers_of(configuration: Configuration, node: str, keys: AcceptedKeys, clock: Clock) -> PeerClient:
    """Build the client for requests to the other agents."""
    tls = configuration.api.tls
    addresses = {name: other.api for name, other in configuration.nodes.items()}
    return PeerClient(node, addresses, keys, clock, None if tls is None else peer_tls_context(tls))


async def open_coordinator(configuration: Configuration, clock: Clock, site: str | None = None) -> Coordinator:
    """Return the configured coordinator, for this site if each has its own. No server is contacted, so an agent starts without one."""
    settings = configuration.coordination
    if settings.local is not None:
        return await LocalCoordinator.open(settings.local.path, clock)
    if settings.etcd is not None:
        etcd = settings.etcd.in_site(site)
        password = None if etcd.password is None else etcd.password.get_secret_value()
        return EtcdCoordinator(EtcdConfig(etcd.urls, etcd.prefix, etcd.user, password, etcd.password_file, etcd.client_tls), clock)
    assert settings.consul is not None
    consul = settings.consul.in_site(site)
    token = consul.token
    consul_config = ConsulConfig(
        urls=consul.urls,
        prefix=consul.prefix,
        token=None if token is None else token.get_secret_value(),
        token_file=consul.token_file,
        tls=consul.client_tls,
    )
    return ConsulCoordinator(consul_config, Access(consul_config), clock)
