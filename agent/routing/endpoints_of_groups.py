"""Builds a group's DNS and proxy updaters from the configuration. Client libraries are imported only if they are needed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from functools import partial

from pydantic import BaseModel

from actions.base import ActionError, Guard
from actions.endpoint import AnyEndpoint, EndpointEvent, EndpointState, Leader, LeaderEndpoint
from actions.loading import Folder, known_kinds, load_kind
from agent.configuration.engine_section import instance_of
from agent.configuration.followers import applies_in, site_in
from agent.configuration.model import Configuration, FollowsLeaderEntry, Group
from agent.decision.view import EndpointView
from agent.routing.endpoints import LeaderEndpoints
from agent.toolkit.clock import Clock

EXTRAS: Mapping[str, str] = {"dns": "dns", "boto3": "route53"}
"""The quorate extra that installs each library."""


def signposts_of(name: str, group: Group, site: str | None = None) -> tuple[AnyEndpoint, ...]:
    """Return the endpoints of a leader in `site`, in configuration order. One whose package is missing reports that on every use."""
    entries = enumerate(group.follows_leader)
    return tuple(made for number, follower in entries for made in _made(f"groups.{name}.follows_leader[{number}]", follower, site))


def _made(place: str, follower: FollowsLeaderEntry, site: str | None) -> Iterator[AnyEndpoint]:
    if follower.dns is not None and applies_in(site, follower.dns):
        yield _signpost(place, "dns", load_kind(Folder.DNS, follower.dns.provider), follower.dns)
    for kind in known_kinds(Folder.PROXIES):
        if (options := getattr(follower, kind)) is not None and applies_in(site, options):
            yield _signpost(place, kind, load_kind(Folder.PROXIES, kind), options)


def _signpost(place: str, key: str, kind: type[AnyEndpoint], options: BaseModel) -> AnyEndpoint:
    try:
        return kind(options)
    except ImportError as error:
        package = (error.name or "").partition(".")[0]
        needed = f"pip install 'quorate[{EXTRAS.get(package, package)}]'"
        return Lacking(options, f"{key} of {place}", f"{place} requires the Python package {package}. Install it with {needed}")


class Lacking(LeaderEndpoint[BaseModel]):
    """Placeholder for an updater whose package is missing. It reports the error instead of stopping the agent of a healthy leader."""

    def __init__(self, options: BaseModel, name: str, sentence: str) -> None:
        super().__init__(options)
        self._name = name
        self._sentence = sentence

    @property
    def name(self) -> str:
        return self._name

    async def read_state(self, leader: Leader) -> EndpointState:  # noqa: ARG002
        raise ActionError(self._sentence)

    async def update(self, leader: Leader, guard: Guard) -> None:  # noqa: ARG002
        raise ActionError(self._sentence)


def leader_here(configuration: Configuration, group: str, node: str) -> Leader:
    """Return how clients reach the group's service on this node. The epoch is filled in at each election."""
    of = configuration.groups[group]
    return Leader(group, 0, node, configuration.nodes[node].address, instance_of(of, node).outer_port, site_in(configuration, of, node))


async def signposts_here(
    configuration: Configuration,
    node: str,
    clock: Clock,
    tell: Callable[[str, EndpointEvent], None],
    group: str,
    changed: Callable[[tuple[EndpointView, ...]], None],
) -> LeaderEndpoints | None:
    """Return the endpoints that `node` updates while it leads the group, or None if it has none. Libraries are imported in a thread."""
    of = configuration.groups[group]
    made = await asyncio.to_thread(signposts_of, group, of, site_in(configuration, of, node)) if node in of.members else ()
    return LeaderEndpoints(made, leader_here(configuration, group, node), clock, changed, partial(tell, group)) if made else None
