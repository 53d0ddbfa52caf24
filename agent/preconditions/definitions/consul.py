"""Whether Consul survives the loss of a host. The leader of a group tests it, so that Consul gets one request for each group."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from urllib.parse import urlsplit

from agent.configuration.address import is_local_only
from agent.coordination.consul.coordinator import ConsulCoordinator
from agent.coordination.consul.requests import RaftVoter
from agent.coordination.measured import MeasuredCoordinator
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.toolkit.errors import CoordinationError, CoordinationRefused


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="the failure of a host would take Consul down too, and there would be no failover",
    remedy="Run three Consul servers on separate hosts, and list all of them in coordination.consul.urls",
    needs_agent=True,
    runs_while=lambda context: context.is_leader,
    every_s=15.0,
    confirm_s=25.0,  # a Consul server may be restarted
)
async def consul_tolerance(context: Context) -> AsyncIterator[Observation]:
    """Consul keeps its quorum, and stays reachable, if any one host is lost."""
    assert context.agent is not None
    assert context.configuration.coordination.consul is not None
    coordinator = context.agent.parts.coordinator
    assert isinstance(coordinator, MeasuredCoordinator)
    assert isinstance(coordinator.inner, ConsulCoordinator)
    nodes = context.configuration.nodes
    members = {nodes[name].address for name in context.group.members if not is_local_only(nodes[name].address)}
    member_hosts = members if len(members) > 1 else set()
    urls = context.configuration.coordination.consul.in_site(nodes[context.node].site).urls
    if len(url_hosts := {urlsplit(url).hostname for url in urls}) == 1 and url_hosts <= member_hosts:
        yield failed("urls", f"{context.node} reaches Consul only at {urls[0]}, which is on the host of a member")
    try:
        voters = await coordinator.inner.voters()
    except CoordinationError as error:
        hint = '. The token needs operator = "read"' if isinstance(error, CoordinationRefused) else ""
        yield unknown("", f"{context.node} cannot read the state of Consul's servers: {error}{hint}")
        return
    for observation in quorum_failures(voters, member_hosts):
        yield observation


def quorum_failures(voters: Sequence[RaftVoter], member_hosts: Collection[str]) -> Iterator[Observation]:
    """Yield a failure if the loss of one host would leave too few voters. A small Consul counts only if it shares a member's host."""
    quorum = len(voters) // 2 + 1
    healthy_hosts = [voter.host for voter in voters if voter.is_healthy]
    dead = [voter for voter in voters if not voter.is_healthy]
    if dead and len(healthy_hosts) <= quorum:
        names = ", ".join(f"{voter.name} at {voter.host}" for voter in dead)
        remedy = f"Repair it. Only if it is gone for good, run: consul operator raft remove-peer -id={dead[0].identity}"
        yield failed("", f"only {len(healthy_hosts)} of Consul's {len(voters)} voting servers are healthy (not {names})", remedy=remedy)
    elif hosts := sorted(
        {host for host in healthy_hosts if host in member_hosts and len(healthy_hosts) - healthy_hosts.count(host) < quorum}
    ):
        yield failed("", f"Consul has no quorum without {' or '.join(hosts)}, where a member runs too")
