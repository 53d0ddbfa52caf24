"""Connects this node's groups to their DNS records, proxies, Sentinel ports and lists of VIP connections."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from agent.configuration.discovery import discovery_of
from agent.configuration.engine_section import instance_of
from agent.configuration.routing import site_of_node
from agent.coordination.proxy_pauses import ProxyPauses
from agent.decision.view import EndpointView
from agent.node.parts import Parts
from agent.node.wiring import peers_of
from agent.reporting.group_reporter import report_endpoint_event
from agent.routing.connection_lists import ConnectionUpdate, UpdateReply
from agent.routing.disconnected_clients import DisconnectedClients
from agent.routing.endpoint_builder import local_endpoints
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.vip_builder import addresses_to_reset
from agent.routing.vip_connections import VipConnections
from agent.toolkit.background_import import import_in_thread
from agent.web.peers import ConnectionReceiver
lazy from agent.coordination.peers.client import PeerClient
lazy from agent.engines.redis.discovery.server import DiscoveryServer


class ClientRouting:
    """The client routing that can wait for the first renewal. The VIPs cannot, so groups.py builds them."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._discovery: list[DiscoveryServer] = []
        self._vip_connections: dict[str, VipConnections] = {}
        self._disconnected: list[DisconnectedClients] = []
        self._update_client: PeerClient | None = None
        """Sends the lists of VIP connections. It is not the client of failsafe mode, whose requests must not wait behind them."""

    async def start(self) -> None:
        self._watch_vip_connections()
        self._watch_disconnected_clients()
        await self._build_endpoints()
        await self._start_discovery()

    @property
    def problems(self) -> tuple[str, ...]:
        return tuple(server.problem for server in self._discovery if server.problem)

    @property
    def connection_receivers(self) -> dict[str, ConnectionReceiver]:
        return {name: connections.receive for name, connections in self._vip_connections.items()}

    async def _start_discovery(self) -> None:
        parts = self._parts
        if any(discovery_of(parts.configuration.groups[name], parts.node) for name in parts.groups):
            builder = await import_in_thread("agent.engines.redis.discovery.builder")
            views = {name: loop.fresh_view for name, loop in parts.groups.items()}
            self._discovery = builder.start_servers(parts.configuration, parts.node, views, parts.clock)

    def _watch_vip_connections(self) -> None:
        parts = self._parts
        all_vips = {name: loop.context.vips for name, loop in parts.groups.items()}
        all_vips |= {name: loop.follower.vips for name, loop in parts.sentinel_groups.items()}
        for name, vips in all_vips.items():
            group = parts.configuration.groups[name]
            addresses = {member: addresses_to_reset(group, site_of_node(parts.configuration, group, member)) for member in group.members}
            own_addresses = addresses.pop(parts.node, ())
            if vips is None or not own_addresses:
                continue
            if parts.peer_keys is not None and self._update_client is None:
                self._update_client = peers_of(parts.configuration, parts.node, parts.peer_keys, parts.clock)
            send = None if self._update_client is None else partial(_send_update, self._update_client, name)
            members = [member for member, theirs in addresses.items() if set(theirs) & set(own_addresses)]
            self._vip_connections[name] = VipConnections(name, own_addresses, members, send, parts.clock)
            vips.watch_connections(self._vip_connections[name])

    def _watch_disconnected_clients(self) -> None:
        parts = self._parts
        for name, loop in parts.groups.items():
            if loop.context.service is not None and (port := instance_of(parts.configuration.groups[name], parts.node).fenced_port):
                self._disconnected.append(DisconnectedClients(port))
                loop.context.wake_clients = self._disconnected[-1].wake

    async def _build_endpoints(self) -> None:
        parts = self._parts

        async def build(name: str, on_change: Callable[[tuple[EndpointView, ...]], None]) -> LeaderEndpoints | None:
            pauses = ProxyPauses(parts.coordinator, name, parts.node)
            on_event = partial(report_endpoint_event, parts.audit)
            return await local_endpoints(parts.configuration, parts.node, parts.clock, pauses, on_event, name, on_change)

        for name, loop in parts.groups.items():
            loop.context.endpoints = await build(name, loop.on_endpoints_changed)
            if loop.context.endpoints is not None:
                loop.context.runtime_state.route_faults = loop.context.endpoints.faults
            loop.wake()
        for name, sentinel in parts.sentinel_groups.items():
            sentinel.follower.endpoints = await build(name, sentinel.set_endpoints)

    async def stop(self) -> None:
        await asyncio.gather(*(server.close() for server in self._discovery))
        await asyncio.gather(*(connections.close() for connections in self._vip_connections.values()))
        await asyncio.gather(*(clients.close() for clients in self._disconnected))
        if self._update_client is not None:
            await self._update_client.close()


async def _send_update(client: PeerClient, group: str, member: str, update: ConnectionUpdate, timeout_s: float) -> UpdateReply:
    return await client.exchange(member, f"/api/v1/peers/{group}/connections", update, UpdateReply, timeout_s)
