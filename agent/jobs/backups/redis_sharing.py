"""Checks that all members see the same repositories.

A directory on a local disk has the same name on each member, but a different restic ID. Each member therefore records in the coordinator
which ID it last saw.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, replace

from actions.base import ActionError
from agent.configuration.model import Configuration
from agent.coordination.coordinator import Coordinator
from agent.coordination.values import decode, encode
from agent.decision.transaction import Operation, Verb
from agent.engines.redis.backups import RedisBackups, restic_of
from agent.node.ownership import open_guarded_coordinator
from agent.reporting.backup_status import RepositoryStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import QuorateError
from agent.toolkit.threads import in_thread

REQUEST_TIMEOUT_S = 3.0
MAX_AGE_S = 1800.0
"""Older observations are ignored. A running agent refreshes its observation about every 15 minutes."""


@dataclass(frozen=True, slots=True)
class RepositoryObservation:
    """The ID that one member found in one repository."""

    identity: str
    wall_s: float
    changed_wall_s: float = 0.0
    """When this member found that the repository had been replaced."""


def differing_members(local: RepositoryObservation, others: Mapping[str, RepositoryObservation]) -> list[str]:
    """Return the members that reported a different repository ID than this member sees.

    Reports are ignored if they are older than MAX_AGE_S or were made before this member saw the repository being replaced.
    """
    since_wall_s = max(local.changed_wall_s, local.wall_s - MAX_AGE_S)
    return sorted(name for name, other in others.items() if other.identity != local.identity and other.wall_s > since_wall_s)


async def exchange_observations(coordinator: Coordinator, key_prefix: str, node: str, local: RepositoryObservation) -> list[str]:
    """Publish the repository ID that this member sees, and return the members that see a different ID.

    May raise CoordinationError.
    """
    entries = (await coordinator.read(key_prefix, REQUEST_TIMEOUT_S)).entries
    observations = {
        key.removeprefix(key_prefix): observation
        for key, entry in entries.items()
        if (observation := decode(RepositoryObservation, entry.value))
    }
    if (previous := observations.pop(node, None)) is not None:
        local = replace(local, changed_wall_s=previous.changed_wall_s if previous.identity == local.identity else local.wall_s)
    await coordinator.transact((Operation(Verb.SET, f"{key_prefix}{node}", value=encode(local)),), REQUEST_TIMEOUT_S)
    return differing_members(local, observations)


async def sharing_problem(configuration: Configuration, group: str, node: str, number: int) -> str:
    """Return a message if another member is known to see a different repository, or else an empty string.

    Coordinator errors are ignored, because backups and restores must also work without the coordinator. May raise ActionError.
    """
    if configuration.coordination.local is not None:  # all members are on one host
        return ""
    clock = SystemClock()
    others = []
    local = RepositoryObservation(await (await in_thread(restic_of, configuration, group, node)).identity(number), clock.wall_s())
    with contextlib.suppress(QuorateError, OSError):
        coordinator = await open_guarded_coordinator(configuration, group, node, clock, configuration.nodes[node].site)
        try:
            others = await exchange_observations(coordinator, f"_backups/{group}/repositories/{number}/", node, local)
        finally:
            await coordinator.close()
    if names := ", ".join(name for name in others if name in configuration.groups[group].members):
        return f"it is a different repository on {node} than on {names}. Mount the same shared directory on every member"
    return ""


class SharedRedisBackups(RedisBackups):
    """Redis backups that also compare the repositories between members, which the engine cannot do because it has no coordinator."""

    async def prepare(self) -> bool:
        await super().prepare()
        numbers = await self.repository_numbers()
        if problems := [f"repository {number}: {problem}" for number in numbers if (problem := await self.access_problem(number))]:
            raise ActionError(". ".join(problems))
        return True

    async def read(self, number: int) -> RepositoryStatus:
        status = await super().read(number)
        return replace(status, warning=await self.access_problem(number) or status.warning)

    async def access_problem(self, number: int) -> str:
        try:
            return await sharing_problem(self.configuration, self.group, self.node, number)
        except ActionError as error:
            return str(error)
