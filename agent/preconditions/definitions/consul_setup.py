"""How Consul is set up, as `quorate doctor` and `config check --node` see it over their own connections."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeVar

from agent.configuration.group_spec import consul_sites
from agent.coordination.consul.coordinator import ConsulCoordinator
from agent.coordination.consul.permissions import check_permissions
from agent.daemon.wiring import open_coordinator
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.text import pluralise

T = TypeVar("T")
MIN_SERVERS = 3
TIMEOUT_S = 9.0


async def _ask(context: Context, question: Callable[[ConsulCoordinator], Awaitable[T]]) -> list[tuple[str, T | CoordinationError]]:
    """Return the name of each site's Consul, with its answer or its error."""

    async def ask(site: str | None) -> tuple[str, T | CoordinationError]:
        name = "Consul" if site is None else f"Consul in {site}"
        async with contextlib.AsyncExitStack() as stack:
            coordinator = await open_coordinator(context.configuration, context.clock, site)
            stack.push_async_callback(coordinator.close)
            assert isinstance(coordinator, ConsulCoordinator)
            try:
                return name, await asyncio.wait_for(question(coordinator), TIMEOUT_S)
            except CoordinationError as error:
                return name, error
            except TimeoutError:
                return name, CoordinationError(f"no response within {TIMEOUT_S:g} s")

    return await asyncio.gather(*map(ask, consul_sites(context.configuration) or (None,)))


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="its problems are unknown",
    remedy="Run this on a node",
    topic="consul_unreachable",
    in_doctor=Severity.CRITICAL,
)
async def consul_responds(context: Context) -> AsyncIterator[Observation]:
    """Consul can be examined."""
    for name, answer in await _ask(context, ConsulCoordinator.servers):
        if isinstance(answer, CoordinationError):
            yield failed(name, f"{name} could not be examined ({answer})")


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="no failover is possible while one is down",
    remedy="Run three servers, on separate hosts",
    in_doctor=Severity.CRITICAL,
)
async def consul_servers(context: Context) -> AsyncIterator[Observation]:
    """Consul has at least three servers."""
    for name, servers in await _ask(context, ConsulCoordinator.servers):
        if not isinstance(servers, CoordinationError) and len(servers) < MIN_SERVERS:
            yield failed(name, f"{name} has {pluralise(len(servers), 'server')}")


@precondition(Scope.DOCTOR, Severity.INFO, consequence="", remedy="Use the settings in docs/install.md#consul")
async def consul_timing(context: Context) -> AsyncIterator[Observation]:
    """Consul has the [recommended settings](install.md#consul). Only a server's URL and a permitted token reveal them."""
    for name, warnings in await _ask(context, ConsulCoordinator.setting_warnings):
        if isinstance(warnings, CoordinationError):
            yield unknown(name, f"the settings of {name} could not be read")
            continue
        for warning in warnings:
            yield failed(warning, warning)


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="anyone who can reach it can cause a failover",
    remedy="Enable ACLs (docs/security.md#consul-with-access-control-and-tls)",
)
async def consul_acls(context: Context) -> AsyncIterator[Observation]:
    """Consul requires a token."""
    for name, is_open in await _ask(context, ConsulCoordinator.is_readable_without_token):
        if isinstance(is_open, CoordinationError):
            yield unknown(name, f"{name} could not be asked without a token")
        elif is_open:
            yield failed(name, f"{name} answers requests without a token")


@precondition(
    Scope.NODE,
    Severity.INFO,
    consequence="the node cannot take part in its groups",
    remedy="Use a valid ACL token with the policy in config/consul/policy.hcl",
    only_in_check=True,
    in_check=Severity.CRITICAL,
)
async def consul_permissions(context: Context) -> AsyncIterator[Observation]:
    """The node's token may read and write the keys of its groups."""

    async def check_groups(coordinator: ConsulCoordinator) -> None:
        for name, group in context.configuration.groups_with_a_lease.items():
            if context.node in group.members or context.node in group.witnesses:
                await check_permissions(coordinator, name, context.node)

    for name, error in await _ask(context, check_groups):
        if isinstance(error, CoordinationRefused):
            yield failed(name, f"{name} refuses {context.node} ({error})")
        elif error is not None:  # an agent can start without Consul
            yield unknown(name, f"{context.node} cannot reach {name}: {error}")
