"""Probe another member's Redis over the network, as the `monitor` user, to see whether it accepts writes."""

from __future__ import annotations

from agent.configuration.engine_section import redis_of
from agent.configuration.model import Configuration
from agent.configuration.redis_tls import redis_context
from agent.engines.redis.builder import address_of
from agent.engines.redis.reader import server_of
from checks.redis.commands import is_primary, is_writable


class RedisProbe:
    """Probes the members of one group."""

    def __init__(self, configuration: Configuration, group: str) -> None:
        self._group = group
        section = configuration.groups[group]
        tls = {name: redis_context(redis_of(section, name)) for name in section.members}
        self._addresses = {name: address_of(configuration, group, name, tls[name]) for name in section.members}

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Return whether the member accepts writes, and a message.

        The result is None if it is unknown: the password is wrong, no connection is free, or the member is only in a newer configuration.
        """
        if node not in self._addresses:
            return None, f"{node} is not a member of group {self._group} in this node's configuration"
        return await is_writable(server_of(self._addresses[node]), timeout_s)

    async def probe_role(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        if node not in self._addresses:
            return await self.probe_writable(node, timeout_s)
        return await is_primary(server_of(self._addresses[node]), timeout_s)
