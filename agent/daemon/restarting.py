"""Decides whether the agent may restart itself, keeping its leases, for a reloaded file that it cannot apply while it runs."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

from agent.configuration.group_spec import coordinator_sites
from agent.configuration.model import Configuration
from agent.configuration.restart_only import RestartNeeded
from agent.coordination.same_store import require_same_store
from agent.daemon.leaving import groups_to_leave, release_from_watchdog
from agent.group.loop import GroupLoop
from agent.node.parts import Parts
from agent.node.wiring import open_coordinator
from agent.toolkit.errors import ConfigurationError, CoordinationError

MIN_TTL_FOR_RESTART_S = 4.0
"""The minimum lease ttl with which a leader may restart its agent. A restart takes about a second, or three on a busy host."""


async def prepare_restart(parts: Parts, change: RestartNeeded) -> tuple[str, ...]:
    """Return the groups that the agent must leave before it restarts. Raise ConfigurationError if it must not restart."""
    if change.moves_state:
        raise change
    await _require_same_coordinators(parts, change.configuration)
    leaving = groups_to_leave(parts, change.configuration)
    if expiring := groups_with_a_short_lease(parts.groups):
        reason = f"this node is the leader of {', '.join(expiring)}, whose lease would expire during a restart of the agent"
        raise ConfigurationError((f"{reason}. Run `quorate switchover`, then reload again", *change.problems))
    await release_from_watchdog(parts, leaving)
    return leaving


def groups_with_a_short_lease(groups: Mapping[str, GroupLoop]) -> list[str]:
    """Return the groups whose lease this node might lose in a restart. A paused lease does not expire."""
    leases = {name: loop.context.runtime_state.held_lease for name, loop in groups.items()}
    return [name for name, lease in leases.items() if lease and not lease.stays_paused and lease.record.terms.ttl_s < MIN_TTL_FOR_RESTART_S]


async def _require_same_coordinators(parts: Parts, reloaded: Configuration) -> None:
    old = parts.configuration.coordination.cluster
    new = reloaded.coordination.cluster
    if old is None or new is None:
        return
    for site in coordinator_sites(reloaded) or (None,):
        connection = new.in_site(site)
        if connection == old.in_site(site):
            continue
        async with contextlib.AsyncExitStack() as stack:
            candidates = {}
            for url in connection.urls:
                section = reloaded.coordination.model_copy(update={new.kind: connection.model_copy(update={"url": url})})
                candidates[url] = await open_coordinator(reloaded.model_copy(update={"coordination": section}), parts.clock)
                stack.push_async_callback(candidates[url].close)
            try:
                await require_same_store(parts.coordinators.get(site or "", parts.coordinator), candidates, parts.node, parts.clock.nonce())
            except CoordinationError as error:
                raise ConfigurationError((f"coordination.{new.kind}: {error}",)) from None
