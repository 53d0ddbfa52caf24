"""The tests that Consul's and etcd's preconditions share."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from urllib.parse import urlsplit

from agent.configuration.address import is_local_only
from agent.configuration.group_spec import coordinator_sites
from agent.configuration.sections.coordination import Cluster
from agent.coordination.admission import GuardedCoordinator
from agent.coordination.cluster.coordinator import ClusterCoordinator, Voter
from agent.coordination.measured import MeasuredCoordinator
from agent.coordination.permissions import check_permissions
from agent.node.wiring import open_coordinator
from agent.preconditions.certificates import HANDSHAKE_ERRORS, expiry, no_handshake, served_certificate
from agent.preconditions.definition import Context, Observation, failed, unknown
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.text import pluralise

HTTPS_PORT = 443
CERTIFICATE_INTERVAL_S = 180.0
MIN_SERVERS = 3
TIMEOUT_S = 9.0


def connection_of(context: Context) -> Cluster:
    """Return the connection to the coordinator of this node's site."""
    cluster = context.configuration.coordination.cluster
    assert cluster is not None
    return cluster.in_site(context.configuration.nodes[context.node].site if cluster.sites else None)


# ------------------------------------------------------------------ in an agent


def running_coordinator[C: ClusterCoordinator](context: Context, kind: type[C]) -> C:
    """Return the agent's own client for the coordinator of this node's site."""
    assert context.agent is not None
    guarded = context.agent.parts.coordinator
    assert isinstance(guarded, GuardedCoordinator)
    coordinator = guarded.inner
    assert isinstance(coordinator, MeasuredCoordinator)
    assert isinstance(coordinator.inner, kind)
    return coordinator.inner


async def tolerance_failures(
    context: Context, coordinator: ClusterCoordinator, removal_command: str, privilege_hint: str = ""
) -> AsyncIterator[Observation]:
    """Yield each reason why the coordinator would not survive the loss of one host. `removal_command` is followed by a server's ID."""
    connection = connection_of(context)
    nodes = context.configuration.nodes
    members = {nodes[name].address for name in context.group.members if not is_local_only(nodes[name].address)}
    member_hosts = members if len(members) > 1 else set()
    if len(url_hosts := {urlsplit(url).hostname for url in connection.urls}) == 1 and url_hosts <= member_hosts:
        yield failed("urls", f"{context.node} reaches {connection.title} only at {connection.urls[0]}, which is on the host of a member")
    try:
        voters = await coordinator.voters()
    except CoordinationError as error:
        hint = privilege_hint if isinstance(error, CoordinationRefused) else ""
        yield unknown("", f"{context.node} cannot read the state of {connection.title}'s servers: {error}{hint}")
        return
    for observation in quorum_failures(voters, member_hosts, connection.title, removal_command):
        yield observation


def quorum_failures(voters: Sequence[Voter], member_hosts: Collection[str], title: str, removal_command: str) -> Iterator[Observation]:
    """Yield a failure if the loss of one host would leave too few voters. A small cluster counts only if it shares a member's host."""
    quorum = len(voters) // 2 + 1
    healthy_hosts = [voter.host for voter in voters if voter.is_healthy]
    dead = [voter for voter in voters if not voter.is_healthy]
    if dead and len(healthy_hosts) <= quorum:
        names = ", ".join(f"{voter.name} at {voter.host}" for voter in dead)
        remedy = f"Repair it. Only if it is gone for good, run: {removal_command}{dead[0].identity}"
        yield failed("", f"only {len(healthy_hosts)} of {title}'s {len(voters)} voting servers are healthy (not {names})", remedy=remedy)
    elif hosts := sorted(
        {host for host in healthy_hosts if host in member_hosts and len(healthy_hosts) - healthy_hosts.count(host) < quorum}
    ):
        yield failed("", f"{title} has no quorum without {' or '.join(hosts)}, where a member runs too")


def https_urls(context: Context) -> list[str]:
    return [url for url in connection_of(context).urls if url.startswith("https:")]


async def certificate_expiries(context: Context) -> AsyncIterator[Observation]:
    """Examine the certificate at each `https` URL."""
    connection = connection_of(context)
    tls = connection.client_tls
    for url in https_urls(context):
        address = urlsplit(url)
        try:
            certificate = await served_certificate(address.hostname or "", address.port or HTTPS_PORT, tls)
        except HANDSHAKE_ERRORS as error:
            yield no_handshake(context, url, f"{connection.title} at {url}", error)
            continue
        if certificate is not None:
            what = f"the certificate that {connection.title} at {url} serves to {context.node}"
            yield expiry(context, url, what, certificate, is_verified=tls.verify)


# ------------------------------------------------------------------ in `doctor` and `config check`, over their own connections


async def ask[C: ClusterCoordinator, T](
    context: Context, kind: type[C], question: Callable[[C], Awaitable[T]]
) -> list[tuple[str, T | CoordinationError]]:
    """Return the name of each site's coordinator, with its answer or its error."""
    title = context.configuration.coordination.title

    async def ask_site(site: str | None) -> tuple[str, T | CoordinationError]:
        name = title if site is None else f"{title} in {site}"
        async with contextlib.AsyncExitStack() as stack:
            coordinator = await open_coordinator(context.configuration, context.clock, site)
            stack.push_async_callback(coordinator.close)
            assert isinstance(coordinator, kind)
            try:
                return name, await asyncio.wait_for(question(coordinator), TIMEOUT_S)
            except CoordinationError as error:
                return name, error
            except TimeoutError:
                return name, CoordinationError(f"no response within {TIMEOUT_S:g} s")

    return await asyncio.gather(*map(ask_site, coordinator_sites(context.configuration) or (None,)))


async def unreachable_clusters(context: Context, kind: type[ClusterCoordinator]) -> list[Observation]:
    answers = await ask(context, kind, kind.servers)
    return [failed(name, f"{name} could not be examined ({answer})") for name, answer in answers if isinstance(answer, CoordinationError)]


async def small_clusters(context: Context, kind: type[ClusterCoordinator]) -> list[Observation]:
    return [
        failed(name, f"{name} has {pluralise(len(servers), 'server')}")
        for name, servers in await ask(context, kind, kind.servers)
        if not isinstance(servers, CoordinationError) and len(servers) < MIN_SERVERS
    ]


async def open_clusters(context: Context, kind: type[ClusterCoordinator], credential: str) -> list[Observation]:
    observations = []
    for name, is_open in await ask(context, kind, kind.is_readable_anonymously):
        if isinstance(is_open, CoordinationError):
            observations.append(unknown(name, f"{name} could not be asked without a {credential}"))
        elif is_open:
            observations.append(failed(name, f"{name} answers requests without a {credential}"))
    return observations


async def missing_permissions(context: Context, kind: type[ClusterCoordinator]) -> list[Observation]:
    async def check_groups(coordinator: ClusterCoordinator) -> None:
        for name, group in context.configuration.groups_with_a_lease.items():
            if context.node in group.members or context.node in group.witnesses:
                await check_permissions(coordinator, name, context.node)

    observations = []
    for name, error in await ask(context, kind, check_groups):
        if isinstance(error, CoordinationRefused):
            observations.append(failed(name, f"{name} refuses {context.node} ({error})"))
        elif error is not None:  # an agent can start without its coordinator
            observations.append(unknown(name, f"{context.node} cannot reach {name}: {error}"))
    return observations
