"""Checks that all members see the same repositories.

A directory on a local disk has the same name on each member, but a different restic ID. Each member therefore records in the coordinator
which ID it last saw.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import ClassVar

from actions.base import ActionError
from agent.configuration.model import Configuration
from agent.coordination.coordinator import Coordinator
from agent.coordination.values import decode, encode
from agent.decision.transaction import Operation, Verb
from agent.engines.redis.backups import RedisBackups, restic_of
from agent.reporting.backup_status import RepositoryStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import QuorateError
from agent.wiring import open_coordinator

ANSWER_S = 3.0
FRESH_S = 900.0
"""Older observations are ignored. A running agent refreshes its observation at least every five minutes."""


@dataclass(frozen=True, slots=True)
class Sighting:
    """The ID that one member found in one repository."""

    may_grow: ClassVar[bool] = True
    identity: str
    wall_s: float
    changed_wall_s: float = 0.0
    """When this member found that the repository had been replaced."""


def differing(own: Sighting, others: Mapping[str, Sighting]) -> list[str]:
    """Return the members that see a different repository ID, ignoring observations from before the repository was replaced."""
    since_wall_s = max(own.changed_wall_s, own.wall_s - FRESH_S)
    return sorted(name for name, each in others.items() if each.identity != own.identity and each.wall_s > since_wall_s)


async def exchange(coordinator: Coordinator, folder: str, node: str, own: Sighting) -> list[str]:
    """Store this member's observation, and return the members that see another repository. May raise CoordinationError."""
    entries = (await coordinator.read(folder, ANSWER_S)).entries
    sightings = {key.removeprefix(folder): found for key, entry in entries.items() if (found := decode(Sighting, entry.value))}
    if (last := sightings.pop(node, None)) is not None:
        own = replace(own, changed_wall_s=last.changed_wall_s if last.identity == own.identity else own.wall_s)
    await coordinator.transact((Operation(Verb.SET, f"{folder}{node}", value=encode(own)),), ANSWER_S)
    return differing(own, sightings)


async def sharing_problem(configuration: Configuration, group: str, node: str, number: int) -> str:
    """Return a message if another member is known to see a different repository, or else an empty string.

    Coordinator errors are ignored, because backups and restores must also work without the coordinator. May raise ActionError.
    """
    if configuration.coordination.local is not None:  # all members are on one host
        return ""
    clock = SystemClock()
    others = []
    own = Sighting(await restic_of(configuration, group, node).identity(number), clock.wall_s())
    with contextlib.suppress(QuorateError, OSError):
        coordinator = await open_coordinator(configuration, clock, configuration.nodes[node].site)
        try:
            others = await exchange(coordinator, f"_backups/{group}/repositories/{number}/", node, own)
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
