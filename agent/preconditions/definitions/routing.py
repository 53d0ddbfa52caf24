"""Whether a member could point the group's DNS records, proxies and floating addresses to itself."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import dataclass

from actions.base import ActionError
from actions.endpoint import AccessUnknown, AnyEndpoint, RateLimited
from actions.vip.options import CloudVipOptions, Mode
from agent.configuration.model import Group
from agent.configuration.routing import applies_in, site_of_node, vips_of
from agent.decision.election.fitness import planned_change
from agent.decision.findings import FindingState
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition, unknown, untestable
from agent.routing.endpoint_builder import build_endpoints, local_leader
from agent.toolkit.instant import Instant, observer_elapsed_s

INTERVAL_S = 40.0
"""The least time between two tests of one route. The runs in between use the last result."""
REQUESTS_PER_INTERVAL = 3
"""What the members together may send one provider in that time, which makes 270 an hour."""
CONFIRM_S = 15.0
TIMEOUT_S = 6.0
FIRST_ATTEMPT_SHARE = 0.55
"""Before a planned change, which one failure would refuse, a shorter attempt comes first. Both end within a test's deadline."""


@dataclass(slots=True)
class _Route:
    """One route, and its last test. The routes of one provider share its rate limit, so each is tested less often."""

    endpoint: AnyEndpoint
    interval_s: float
    last: Observation | None = None
    tested_at: Instant | None = None
    failing_since: Instant | None = None

    def is_due(self, now: Instant) -> bool:
        if self.tested_at is None:
            return True
        is_unconfirmed = self.failing_since is not None and observer_elapsed_s(self.failing_since, self.tested_at) < CONFIRM_S
        return is_unconfirmed or observer_elapsed_s(self.tested_at, now) >= self.interval_s

    async def test(self, context: Context, now: Instant, *, is_planned_change: bool) -> None:
        found = await _observe(context, self.endpoint, FIRST_ATTEMPT_SHARE * TIMEOUT_S) if is_planned_change else None
        self.last = await _observe(context, self.endpoint, TIMEOUT_S) if found is None or found.state is FindingState.FAILED else found
        self.tested_at = now
        self.failing_since = (self.failing_since or now) if self.last.state is FindingState.FAILED else None


def _has_routes(context: Context) -> bool:
    site = site_of_node(context.configuration, context.group, context.node)
    entries = (
        entry
        for entry in context.group.follows_leader
        if entry.hook is None and (entry.vip is None or entry.vip.mode in (Mode.CLOUD, Mode.EXEC))
    )
    return any(options is not None and applies_in(site, options) for entry in entries for _, options in entry)


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="clients would not be sent to it as the leader",
    remedy="Correct the credentials, the permissions or the network. If no client uses this route, accept the failure",
    applies=_has_routes,
    rules_out_successor=True,
    every_s=10.0,
    confirm_s=CONFIRM_S,
)
async def routing_access(context: Context) -> AsyncIterator[Observation]:
    """Each member could update every DNS record, proxy and floating address."""
    routes = await context.once_in_thread(_build_routes)
    change = "" if context.view is None else planned_change(context.view)
    is_new_change = change not in ("", context.memory.get("change"))
    now = context.clock.now()
    await asyncio.gather(
        *(route.test(context, now, is_planned_change=is_new_change) for route in routes if is_new_change or route.is_due(now))
    )
    context.memory["change"] = change
    for route in routes:
        assert route.last is not None
        yield route.last


def _build_routes(context: Context) -> list[_Route]:
    groups = (group for group in context.configuration.groups.values() if context.node in group.members)
    requests = sum(map(_requests_per_round, groups), Counter[str]())
    endpoints = build_endpoints(context.group_name, context.group, site_of_node(context.configuration, context.group, context.node))
    kinds = ((endpoint, getattr(endpoint, "kind", "")) for endpoint in endpoints)
    return [_Route(endpoint, INTERVAL_S * max(1, requests[kind] / REQUESTS_PER_INTERVAL)) for endpoint, kind in kinds]


def _requests_per_round(group: Group) -> Counter[str]:
    """Return how many requests each provider receives when every member tests every route. A small group counts as three members."""
    requests = Counter(entry.dns.provider for entry in group.follows_leader if entry.dns is not None)
    for _, options in vips_of(group):
        if isinstance(options, CloudVipOptions):
            requests[options.cloud.provider] += options.cloud.requests_per_test
    return Counter({provider: count * max(REQUESTS_PER_INTERVAL, len(group.members)) for provider, count in requests.items()})


async def _observe(context: Context, endpoint: AnyEndpoint, timeout_s: float) -> Observation:
    candidate = local_leader(context.configuration, context.group_name, context.node)
    try:
        async with asyncio.timeout(timeout_s):
            await endpoint.verify_access(candidate)
            if _fails_on_the_leader(context, endpoint.name):  # an update begins with a read, which may be what fails
                await endpoint.read_state(candidate)
    except AccessUnknown as error:
        return untestable(endpoint.name, f"{candidate.node} cannot test {endpoint.name} ({error})")
    except RateLimited as error:
        return unknown(endpoint.name, f"{candidate.node} cannot test {endpoint.name} ({error})")
    except (ActionError, TimeoutError) as error:
        reason = str(error) or f"no response within {timeout_s:g} s"
        return failed(endpoint.name, f"{candidate.node} could not update {endpoint.name} ({reason})")
    finally:
        await endpoint.close()
    return passed(endpoint.name)


def _fails_on_the_leader(context: Context, name: str) -> bool:
    """Return whether the leader's own requests for this route fail."""
    view = context.view
    leader = None if view is None or view.lease.record is None else view.members.get(view.lease.record.holder)
    return leader is not None and any(route.name == name and route.here is None and route.sentence for route in leader.endpoints)
