"""What groups need besides their leases: client routing, their status, operators' requests and their part of a reload.

app.py imports this module in a thread after the first renewal, and only on a node that is in a group.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from agent.configuration.discovery import discovery_of
from agent.configuration.engine_section import service_of
from agent.configuration.loader import locate_problems
from agent.configuration.model import Configuration
from agent.configuration.restart_only import RestartNeeded
from agent.configuration.routing import site_of_node
from agent.coordination.proxy_pauses import ProxyPauses
from agent.daemon.group_status_service import GroupStatusService
from agent.daemon.leaving import groups_to_leave, leave, release_from_watchdog
from agent.daemon.reload_result import ReloadResult, write_result
from agent.daemon.restarting import groups_with_a_short_lease
from agent.decision.group import GroupSpec
from agent.decision.view import EndpointView, ServiceState
from agent.engines.contract import SettingsRefused, SupportsHealthChecks, SupportsSettings
from agent.group.disk.state_directory import StateDirectory
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.check_report import notify_service
from agent.node.wiring import peers_of
from agent.operations.groups import GroupOperations
from agent.preconditions.definition import RunningAgent
from agent.preconditions.runner import PreconditionRunner
from agent.reporting.group_reporter import report_endpoint_event
from agent.routing.connection_lists import ConnectionUpdate, UpdateReply
from agent.routing.endpoint_builder import local_endpoints
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.vip_builder import addresses_to_reset
from agent.routing.vip_connections import VipConnections
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.threads import in_thread
from agent.web.peers import ConnectionReceiver

if TYPE_CHECKING:
    from agent.coordination.peers.client import PeerClient
    from agent.engines.redis.discovery.server import DiscoveryServer


class GroupSubsystems:
    """The subsystems of this node's groups."""

    def __init__(self, state_dir: StateDirectory, agent: RunningAgent) -> None:
        parts = self._parts = agent.parts
        self._agent = agent
        self._state_dir = state_dir
        self.preconditions = PreconditionRunner(agent)
        self.operations = GroupOperations(parts.clock, parts.coordinator, parts.audit, parts.groups, parts.sentinel_groups)
        self.status = GroupStatusService(
            parts.node,
            parts.clock,
            parts.groups,
            parts.watchdog,
            parts.sentinel_groups,
            state_dir,
            parts.watches,
            self.preconditions.compare,
        )
        self._leaving: Mapping[str, Configuration] = {}
        """The groups to leave when the agent stops, each with the configuration that lacks it."""
        self._discovery: list[DiscoveryServer] = []
        self._vip_connections: dict[str, VipConnections] = {}
        self._update_client: PeerClient | None = None
        """Sends the lists of VIP connections. It is not the client of failsafe mode, whose requests must not wait behind them."""

    async def start(self) -> None:
        """Start client routing, and pass the results of checks to the services."""
        self._watch_vip_connections()
        await self._build_endpoints()
        await self._start_discovery()
        for loop in self._parts.groups.values():
            if isinstance(loop.context.service, SupportsHealthChecks):
                self._agent.scheduler.subscribe_action(partial(notify_service, loop.context.service.on_check_result, loop.poll_service_now))

    @property
    def problems(self) -> tuple[str, ...]:
        return tuple(server.problem for server in self._discovery if server.problem)

    @property
    def connection_receivers(self) -> dict[str, ConnectionReceiver]:
        return {name: connections.receive_encoded for name, connections in self._vip_connections.items()}

    def record_writes(self, history: AvailabilityHistory) -> None:
        for name, watch in self._parts.watches.items():
            watch.on_writes = partial(history.record_writes, name)
        for name, sentinel in self._parts.sentinel_groups.items():
            sentinel.on_writes = partial(history.record_writes, name)

    def is_check_idle(self, check: str) -> bool:
        """Return whether the check is in the `health` only of services that run on the leader alone, and are not active here."""
        parts = self._parts
        idle = []
        for name, loop in parts.groups.items():
            group = parts.configuration.groups[name]
            if group.engine == "service" and parts.node in group.members and check in (service := service_of(group, parts.node)).health:
                idle.append(service.runs == "leader" and loop.context.runtime_state.service.state is not ServiceState.PRIMARY)
        return bool(idle) and all(idle)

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

    async def _build_endpoints(self) -> None:
        parts = self._parts

        async def build(name: str, on_change: Callable[[tuple[EndpointView, ...]], None]) -> LeaderEndpoints | None:
            pauses = ProxyPauses(parts.coordinator, name, parts.node)
            on_event = partial(report_endpoint_event, parts.audit)
            return await local_endpoints(parts.configuration, parts.node, parts.clock, pauses, on_event, name, on_change)

        for name, loop in parts.groups.items():
            loop.context.endpoints = await build(name, loop.context.runtime_state.set_endpoints)
            if loop.context.endpoints is not None:
                loop.context.runtime_state.endpoint_problem = loop.context.endpoints.lasting_problem
            loop.wake()
        for name, sentinel in parts.sentinel_groups.items():
            sentinel.follower.endpoints = await build(name, sentinel.set_endpoints)

    async def apply_settings(self, reloaded: Configuration) -> tuple[str, ...]:
        """Apply the file's settings to this node's servers, and describe them. If one refuses, restore the others and raise an error."""
        all_services: dict[str, object] = {name: loop.context.service for name, loop in self._parts.groups.items()}
        services = [(name, service) for name, service in all_services.items() if isinstance(service, SupportsSettings)]
        notes: list[str] = []
        for number, (name, service) in enumerate(services):
            try:
                notes += (f"{name}: {note}" for note in await service.apply_settings(reloaded))
            except SettingsRefused as error:
                for _, changed in services[:number]:
                    with contextlib.suppress(SettingsRefused):
                        await changed.apply_settings(self._parts.configuration)
                problems = await in_thread(locate_problems, self._agent.configuration_path, self._agent.environment, error.problems)
                raise ConfigurationError(problems) from None
        return tuple(notes)

    async def reconfigure(self, specs: Mapping[str, GroupSpec]) -> None:
        for name, loop in self._parts.groups.items():
            loop.reconfigure(specs[name])
            await loop.context.persistent_state.note_shared_settings(loop.context.runtime_state.group.shared_settings)

    async def prepare_restart(self, change: RestartNeeded) -> None:
        """Note the groups that the agent must leave before it restarts. Raise ConfigurationError if it must not restart."""
        parts = self._parts
        leaving = groups_to_leave(parts, change.configuration)
        if expiring := groups_with_a_short_lease(parts.groups):
            reason = f"this node is the leader of {', '.join(expiring)}, whose lease would expire during a restart of the agent"
            raise ConfigurationError((f"{reason}. Run `quorate switchover`, then reload again", *change.problems))
        await release_from_watchdog(parts, leaving)
        self._leaving = dict.fromkeys(leaving, change.configuration)

    async def stop(self) -> None:
        await asyncio.gather(*(server.close() for server in self._discovery))
        await asyncio.gather(*(connections.close() for connections in self._vip_connections.values()))
        if self._update_client is not None:
            await self._update_client.close()

    async def leave_removed_groups(self) -> None:
        failures = await asyncio.gather(*(leave(self._parts, self._state_dir, name, reloaded) for name, reloaded in self._leaving.items()))
        if unfinished := tuple(failure for of_group in failures for failure in of_group):
            await write_result(self._parts.directory, ReloadResult(self._parts.clock.wall_s(), unfinished=unfinished))


async def _send_update(client: PeerClient, group: str, member: str, update: ConnectionUpdate, timeout_s: float) -> UpdateReply:
    return await client.exchange(member, f"/api/v1/peers/{group}/connections", update, UpdateReply, timeout_s)
