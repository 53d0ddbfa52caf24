"""Whether Consul survives the loss of a host, which the leader of each group tests, and how it is set up."""

from __future__ import annotations

from collections.abc import AsyncIterator

from agent.coordination.consul.coordinator import ConsulCoordinator
from agent.decision.severity import Severity
from agent.preconditions import coordinator
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.toolkit.errors import CoordinationError


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="the failure of a host would take Consul down too, and there would be no failover",
    remedy="Run three Consul servers on separate hosts, and list all of them in coordination.consul.url",
    needs_agent=True,
    runs_while=lambda context: context.is_leader,
    every_s=15.0,
    confirm_s=25.0,  # a server may be restarted
)
async def consul_tolerance(context: Context) -> AsyncIterator[Observation]:
    """Consul keeps its quorum, and stays reachable, if any one host is lost."""
    consul = coordinator.running_coordinator(context, ConsulCoordinator)
    async for observation in coordinator.tolerance_failures(
        context, consul, "consul operator raft remove-peer -id=", '. The token needs operator = "read"'
    ):
        yield observation


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="agents cannot reach that Consul server from then on",
    remedy="Renew its certificate, and run `consul reload` there",
    applies=coordinator.https_urls,
    every_s=coordinator.CERTIFICATE_INTERVAL_S,
    confirm_s=0.0,
)
def consul_certificate(context: Context) -> AsyncIterator[Observation]:
    """No certificate that Consul serves at an `https` URL [expires soon](security.md#certificates)."""
    return coordinator.certificate_expiries(context)


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="its problems are unknown",
    remedy="Correct the cause, or run this on a node if only the nodes can reach it",
    topic="consul_unreachable",
    in_doctor=Severity.CRITICAL,
)
async def consul_responds(context: Context) -> AsyncIterator[Observation]:
    """Consul can be examined."""
    for observation in await coordinator.unreachable_clusters(context, ConsulCoordinator):
        yield observation


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="no failover is possible while one is down",
    remedy="Run three servers, on separate hosts",
    in_doctor=Severity.CRITICAL,
)
async def consul_servers(context: Context) -> AsyncIterator[Observation]:
    """Consul has at least three servers."""
    for observation in await coordinator.small_clusters(context, ConsulCoordinator):
        yield observation


@precondition(Scope.DOCTOR, Severity.INFO, consequence="", remedy="Use the settings in docs/install.md#consul")
async def consul_timing(context: Context) -> AsyncIterator[Observation]:
    """Consul has the [recommended settings](install.md#consul). Only a server's URL and a permitted token reveal them."""
    for name, warnings in await coordinator.ask(context, ConsulCoordinator, ConsulCoordinator.setting_warnings):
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
    for observation in await coordinator.open_clusters(context, ConsulCoordinator, "token"):
        yield observation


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
    for observation in await coordinator.missing_permissions(context, ConsulCoordinator):
        yield observation
