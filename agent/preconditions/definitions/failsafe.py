"""Whether failsafe mode would work. The leader otherwise contacts the voters only when the coordinator has already failed."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from agent.decision.election.quorum import is_fresh
from agent.decision.failsafe import promises_needed
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition, unknown
from agent.toolkit.errors import PeerError
lazy from agent.coordination.peers.client import PeerClient

TIMEOUT_S = 3.0


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="failsafe mode would fail, and a coordinator outage that outlasts the lease would stop the primary",
    remedy="Give every node the same api.peer_key_file, and let the nodes reach each other's API port",
    applies=lambda context: context.agent and context.agent.parts.peers,
    runs_while=lambda context: context.is_leader and context.view and context.view.group.failsafe,
    needs_agent=True,
    confirm_s=15.0,  # an agent that has restarted opens its API last
)
async def failsafe_voters(context: Context) -> AsyncIterator[Observation]:
    """Enough voters accept the leader's signed requests for failsafe mode. If only a spare one does not, that is a warning."""
    view = context.view
    assert context.agent is not None
    assert context.agent.parts.peers is not None
    assert view is not None
    assert view.held_lease is not None
    record = view.held_lease.record
    voters = [voter for voter in record.voters if voter != context.node]
    errors = await asyncio.gather(*(_error_from(context.agent.parts.peers, voter, context.group_name) for voter in voters))
    has_enough = 1 + errors.count("") >= promises_needed(len(record.voters), record.votes_needed)
    members = (context.view or view).members
    for voter, error in zip(voters, errors, strict=True):
        sentence = f"{context.node} cannot send a failsafe request to {voter} ({error})"
        if not error:
            yield passed(voter)
        elif not is_fresh(members.get(voter), view.group.renew_s, context.clock.now()):
            yield unknown(voter, f"the agent of {voter} is unreachable")
        elif has_enough:
            yield failed(voter, sentence, severity=Severity.WARNING, consequence="failsafe mode has one voter fewer")
        else:
            yield failed(voter, sentence)


async def _error_from(peers: PeerClient, voter: str, group: str) -> str:
    try:
        await peers.ping(voter, group, TIMEOUT_S)
    except PeerError as error:
        return str(error)
    return ""
