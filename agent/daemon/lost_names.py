"""Probes a member whose name has not resolved since this agent started, at the addresses in its last heartbeat.

A pod's name disappears with the pod, and a restarted agent has no last known address. Without one, it could never vote. The published
addresses are used only while the member's heartbeat is stale, so a DNS outage does not count against a healthy leader even if they are
wrong. They come from the coordinator, so nothing is sent to them: the probe only tests whether a connection is accepted.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping

from agent.configuration.address import host_and_port
from agent.configuration.engine_section import instance_of
from agent.configuration.model import Configuration
from agent.configuration.sections.instances import Service
from agent.decision.election.quorum import is_fresh
from agent.engines.contract import KeepsConnections, LeaderProbe
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.clock import Clock
from agent.toolkit.resolver import RESOLVER, UnresolvedName, is_address
from agent.toolkit.waiting import cancel_and_wait
from checks.network import LAST_KNOWN, MAY_STILL_SERVE, explain_os_error

MAX_ADDRESSES = 4
LOOKUP_INTERVAL_S = 20.0
LOOKUP_RETRY_S = 2.0


def probed_endpoints(configuration: Configuration, group: str) -> dict[str, tuple[str, int]]:
    """Return the host and port at which each member is probed."""
    section = configuration.groups[group]
    endpoints = {}
    for name in section.members:
        instance = instance_of(section, name)
        port = instance.probe_port if isinstance(instance, Service) else instance.port
        node = configuration.nodes[name]
        endpoints[name] = host_and_port(node.api) if port is None else (node.address, port)
    return endpoints


class LostNameProbe:
    """An engine's probe with that fallback. It also keeps this member's own addresses in its heartbeat until it is closed."""

    def __init__(
        self, probe: LeaderProbe, endpoints: Mapping[str, tuple[str, int]], runtime_state: GroupRuntimeState, clock: Clock
    ) -> None:
        self._probe = probe
        self._endpoints = endpoints
        self._runtime_state = runtime_state
        self._clock = clock
        self._lookups = asyncio.create_task(self._publish_own_addresses(), name="look up the own name")

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        published = self._published_addresses(node)
        if not published:
            return await self._probe.probe_writable(node, timeout_s)
        port = self._endpoints[node][1]
        addresses = published - self._addresses_of_others(node, port)
        connections = asyncio.gather(*(_is_silent(address, port, timeout_s) for address in addresses))
        result, are_silent = await asyncio.gather(self._probe.probe_writable(node, timeout_s), connections)
        if result[0] is None and all(are_silent) and self._published_addresses(node) == published:
            return False, f"the name of {node} does not resolve, and it does not respond at its last address {min(published)}"
        return result

    async def close(self) -> None:
        await cancel_and_wait(self._lookups)
        if isinstance(self._probe, KeepsConnections):
            await self._probe.close()

    def _published_addresses(self, node: str) -> set[str]:
        """Return the addresses in the member's heartbeat, if that is stale and there are no better ones."""
        reading = self._runtime_state.reading
        member = None if reading is None else reading.members.get(node)
        if member is None or node not in self._endpoints or LAST_KNOWN.has_address(self._endpoints[node][0]):
            return set()
        if is_fresh(member, self._runtime_state.group.renew_s, self._clock.now()):
            return set()
        return set(filter(is_address, member.addresses[:MAX_ADDRESSES]))

    def _addresses_of_others(self, node: str, port: int) -> set[str]:
        """Return where another member listens on this port now. It may have been given the address that `node` had."""
        now = self._clock.now()
        view = self._runtime_state.view(now)
        others = (view.members.get(name) for name, (_, other_port) in self._endpoints.items() if name != node and other_port == port)
        return {address for other in others if other and is_fresh(other, view.group.renew_s, now) for address in other.addresses}

    async def _publish_own_addresses(self) -> None:
        """Keep the last addresses if the name stops resolving. The resolver uses one thread however long the name service hangs."""
        own = self._endpoints.get(self._runtime_state.node)
        while own is not None:
            with contextlib.suppress(UnresolvedName, TimeoutError):
                async with asyncio.timeout(LOOKUP_INTERVAL_S):
                    self._runtime_state.addresses = tuple(sorted(await RESOLVER.resolve(own[0]))[:MAX_ADDRESSES])
            await asyncio.sleep(LOOKUP_INTERVAL_S if self._runtime_state.addresses else LOOKUP_RETRY_S)


async def _is_silent(address: str, port: int, timeout_s: float) -> bool:
    """Return whether no connection is accepted, for a reason other than a problem of this host."""
    try:
        async with asyncio.timeout(timeout_s):
            transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, address, port)
    except OSError as error:
        return explain_os_error(error, address).reason not in MAY_STILL_SERVE
    transport.abort()
    return False
