"""Remembers the routers that have worked. Traefik drops the routers and services of a dead container without reporting an error.

Services need no list of their own, because Traefik disables each router whose service is gone.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from itertools import islice

from pydantic import TypeAdapter

from checks.findings import Cause, Finding, alert_only
from checks.network import Progress, join_some
from checks.state_file import StateFile
from checks.stored_entries import StoredEntries
from checks.traefik.facts import Router, State

MAX_ROUTERS = 10_000


@dataclass(frozen=True, slots=True)
class KnownRouter:
    """A router that has been enabled. `lost_wall_s` is None while it still is."""

    rule: str
    entry_points: tuple[str, ...]
    lost_wall_s: float | None = None


_STORED = TypeAdapter(dict[str, dict[str, KnownRouter]])


def updated_routers(
    known: Mapping[str, KnownRouter], routers: Sequence[Router], now_wall_s: float, forget_after_s: float
) -> dict[str, KnownRouter]:
    """Return the routers to remember: those that are enabled now, and those that disappeared less than `forget_after_s` ago.

    A router does not count as having disappeared if another router now has the same rule and entry points. This function does no I/O.
    """
    result = {router.name: KnownRouter(router.rule, router.entry_points) for router in routers if router.status is not State.DISABLED}
    served = set(result.values())
    for name, router in known.items():
        if name in result or replace(router, lost_wall_s=None) in served:
            continue
        lost_wall_s = now_wall_s if router.lost_wall_s is None else router.lost_wall_s
        if now_wall_s - lost_wall_s < forget_after_s:
            result[name] = replace(router, lost_wall_s=lost_wall_s)
    return dict(islice(result.items(), MAX_ROUTERS))


def _findings(known: Mapping[str, KnownRouter], routers: Sequence[Router]) -> Iterator[Finding]:
    lost = {name for name, router in known.items() if router.lost_wall_s is not None}
    if gone := sorted(lost - {router.name for router in routers}):
        yield alert_only(Cause.NOT_FOUND, f"router(s) {join_some(gone, limit=3)} disappeared (if that is intended, set optional_routers)")
    for router in routers:
        if router.name in lost:
            yield alert_only(Cause.CONFIGURATION_ERROR, f"router {router.name} is disabled: {join_some(router.error, '; ')}")


class KnownRouters:
    """The routers of one check. If its file cannot be used, they are kept in memory, and the run's log says why."""

    def __init__(self, url: str, optional: Sequence[str], forget_after_s: float, file: StateFile | None) -> None:
        self._optional = (*optional, "*@internal")
        self._forget_after_s = forget_after_s
        self._stored = StoredEntries(file, url, _STORED, "known routers")
        self._known: dict[str, KnownRouter] = {}

    async def compare(self, routers: Sequence[Router], now_wall_s: float, progress: Progress) -> list[Finding]:
        """Remember the current routers, and return findings for the previously known routers that have disappeared."""
        self._known = await self._stored.load_once(progress) | self._known
        known = updated_routers(self._known, routers, now_wall_s, self._forget_after_s)
        self._known = {name: router for name, router in known.items() if not matches_any(name, self._optional)}
        await self._stored.save(self._known, progress)
        return list(_findings(self._known, routers))


def matches_any(name: str, patterns: Sequence[str]) -> bool:
    """Return whether a pattern matches the router's name, with or without its provider."""
    return any(fnmatchcase(name, pattern) or fnmatchcase(name, f"{pattern}@*") for pattern in patterns)
