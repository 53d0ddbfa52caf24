"""All attempts that one node makes as the application of one group."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from importlib import import_module

from agent.configuration.routing import leader_hosts
from agent.decision.findings import FindingState
from agent.decision.preconditions import CLIENT_CONNECTION, CLIENT_ROUTE, ClientReport
from agent.decision.routing.client_route import client_reports, running_leader
from agent.decision.view import View
from agent.preconditions.client.candidate import CandidateTest
from agent.preconditions.client.connection import Connection
from agent.preconditions.client.pace import MIN_INTERVAL_S
from agent.preconditions.client.route import RouteTest
from agent.preconditions.definition import Context, Observation
from agent.toolkit.instant import Instant
from agent.toolkit.waiting import wait_for_event

CANDIDATE_INTERVAL_S = 120.0
CHECK_INTERVAL_S = 300.0
"""The average time between two attempts of these kinds, however many candidates and checks there are."""
_CHECK_TYPES = {"postgres": "postgres", "redis": "redis", "service": "http"}


def connections_of(context: Context) -> dict[str, Connection]:
    """Return the connections of this node's checks that follow the leader, and under an empty name that of the `client`. It imports."""
    group = context.group
    hosts = leader_hosts(group)
    checks = {
        name: entry.options
        for name, entry in context.configuration.checks.items()
        if hosts and entry.type == _CHECK_TYPES.get(group.engine) and context.node in (entry.on or context.configuration.nodes)
    }
    if group.has_external_failover or not (checks or group.application_client):
        return {}
    engine = import_module(f"{__package__}.{group.engine}")
    found = {name: engine.of_check(context, options) for name, options in checks.items()}
    connections = {name: entry for name, entry in found.items() if entry and entry.hosts[0].address.lower().rstrip(".") in hosts}
    return connections if group.application_client is None else {"": engine.of_client(context, group.application_client), **connections}


class ClientAttempts:
    """It outlives a reload, so that the results stay until the new connections have been tried."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._route = RouteTest(context)
        self._candidates: dict[tuple[str, str], CandidateTest] = {}
        self._changed = asyncio.Event()
        self._situation: object = None

    @classmethod
    def of(cls, context: Context) -> ClientAttempts:
        attempts: ClientAttempts = context.memory.get("attempts") or context.memory.setdefault("attempts", cls(context))
        return attempts

    @property
    def has_candidates(self) -> bool:
        return bool(self._candidates)

    async def observe(self) -> list[Observation]:
        connections = await self._context.once_in_thread(connections_of)
        client = connections.get("")
        if self._route.pace.tried_at is None:  # the route shows whether there is a pooler
            return await self._observe_route(client) + await self._observe_candidates(connections)
        route, candidates = await asyncio.gather(self._observe_route(client), self._observe_candidates(connections))
        return route + candidates

    async def _observe_route(self, client: Connection | None) -> list[Observation]:
        if client is None or (view := self._context.view) is None:
            self._route = RouteTest(self._context)
            return []
        return [(await self._route.observe(client, view, running_leader(view, self._context.clock.now()))).named(CLIENT_ROUTE)]

    async def _observe_candidates(self, connections: dict[str, Connection]) -> list[Observation]:
        context = self._context
        if not connections or (view := context.view) is None:
            self._candidates = {}
            return []
        leader = running_leader(view, context.clock.now())
        members = [
            name
            for name, entry in view.group.members.items()
            if entry.priority > 0 and not entry.nofailover and name not in (view.node, leader)
        ]
        self._candidates = {
            (check, name): self._candidates.get((check, name)) or CandidateTest(context, name, check)
            for check, connection in connections.items()
            for name in members
            if {name, leader or name} <= connection.members.keys()
        }
        tests = self._candidates.values()
        for test in tests:
            test.pace.interval_s = CHECK_INTERVAL_S * len(tests) if test.check else CANDIDATE_INTERVAL_S * len(members)
        runs = (test.observe(connections[test.check], view, leader, self._route) for test in tests)
        return [observation.named(CLIENT_CONNECTION) for observation in await asyncio.gather(*runs)]

    def passes(self) -> dict[str, Instant]:
        """Return the candidates on which the `client` works, each with the time of its test."""
        tests = (test for test in self._candidates.values() if not test.check and test.is_in(FindingState.PASSED))
        return {test.member: test.pace.tried_at for test in tests if test.pace.tried_at is not None}

    def report(self) -> ClientReport | None:
        return None if self._context.group.application_client is None else replace(self._route.report, works_on=tuple(self.passes()))

    def on_view(self, view: View) -> None:
        """End the pause when the leader, its routes or another node's result has changed."""
        if self._context.group.application_client is None:
            return
        now = self._context.clock.now()
        leader = view.members.get(running_leader(view, now) or "")
        routes = leader and (leader.name, [vip.state for vip in leader.vips], [endpoint.here for endpoint in leader.endpoints])
        situation = view.lease.record and view.lease.record.epoch, routes, client_reports(view, now)
        if situation != self._situation:
            self._situation = situation
            self._changed.set()

    async def pause(self, limit_s: float) -> None:
        """Wait until the next run is useful."""
        await asyncio.sleep(MIN_INTERVAL_S)
        pace = self._route.pace
        await wait_for_event(self._changed, min(limit_s, pace.remaining_s(self._context.clock.now())) if pace.failing_since else limit_s)
        self._changed.clear()
