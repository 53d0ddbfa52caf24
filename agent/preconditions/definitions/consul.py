"""Whether Consul survives the loss of a host, which the leader of each group tests, and how it is set up."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

from agent.configuration.sections.coordination import Consul
from agent.coordination.consul.coordinator import ConsulCoordinator
from agent.decision.severity import Severity
from agent.preconditions import coordinator
from agent.preconditions.definition import Context, Observation, ResultName, Scope, failed, passed, precondition, unknown
from agent.preconditions.expiry import expiry_at
from agent.toolkit.errors import CoordinationError

TOKEN_EXPIRY = "consul_token_expiry"  # noqa: S105 - a precondition's name


def _uses_token(context: Context) -> bool:
    consul = coordinator.connection_of(context)
    return context.agent is not None and isinstance(consul, Consul) and (consul.token or consul.token_file) is not None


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
        context, consul, "quorate coordinator run consul operator raft remove-peer -id=", '. The token needs operator = "read"'
    ):
        yield observation


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="agents cannot reach that Consul server from then on",
    remedy="Renew its certificate, and run `systemctl reload consul` there",
    names=(
        ResultName(
            "consul_certificate",
            "No certificate that Consul serves at an `https` URL [expires soon](security.md#certificates).",
            coordinator.https_urls,
        ),
        ResultName(TOKEN_EXPIRY, "The node's Consul token does not [expire soon](security.md#roles-and-tokens).", _uses_token),
    ),
    applies=lambda context: coordinator.https_urls(context) or _uses_token(context),
    every_s=coordinator.CERTIFICATE_INTERVAL_S,
    confirm_s=0.0,
)
async def consul_expiry(context: Context) -> AsyncIterator[Observation]:
    """Nothing that the connection to Consul needs expires soon."""
    async for observation in coordinator.certificate_expiries(context):
        yield observation
    if _uses_token(context):
        yield (await _token_expiry(context)).named(TOKEN_EXPIRY)


async def _token_expiry(context: Context) -> Observation:
    try:
        validity = await coordinator.running_coordinator(context, ConsulCoordinator).token_validity()
    except CoordinationError as error:
        return unknown("", f"{context.node} cannot read its Consul token: {error}")
    if validity is None:
        return passed()
    created_wall_s, expires_wall_s = validity
    return replace(
        expiry_at(context, "", f"the Consul token of {context.node}", expires_wall_s, expires_wall_s - created_wall_s),
        consequence="that node cannot take part in its groups from then on",
        remedy="Create a new token, and put it in `token_file`",
    )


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
    remedy="Require client certificates (docs/maintenance.md#close-an-open-coordinator), or enable ACLs",
)
async def consul_acls(context: Context) -> AsyncIterator[Observation]:
    """Consul requires a token or a client certificate."""
    for observation in await coordinator.open_clusters(context, ConsulCoordinator, "token or client certificate"):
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
