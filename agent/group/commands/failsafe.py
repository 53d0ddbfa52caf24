"""Failsafe mode, leader side: collects the voters' acknowledgements (promises), which extend the lease without the coordinator.

Each round queries all voters in parallel, with one nonce and a short timeout. The deadline moves as soon as enough have acknowledged, not
at the end of the round, so a dead voter does not devalue the others' replies. Each acknowledgement is dated by its request. One that
arrives after the deadline is ignored unless the primary is suspended, as is one for a lease that is no longer held. This module makes no
decisions.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace

from agent.decision import failsafe
from agent.decision.command import RequestPromises
from agent.decision.lease import HeldLease
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.group.commands.lease import arm_fences
from agent.group.context import ExecutorContext
from agent.toolkit.errors import CoordinationRefused, PeerError
from agent.toolkit.instant import Instant, has_passed

MIN_TIMEOUT_S = 0.2


async def request_promises(context: ExecutorContext, command: RequestPromises) -> str:
    """Run one round of failsafe requests. Raises `CoordinationRefused` if too few voters acknowledge, or the lease has ended."""
    held_lease = _valid_lease(context, command.epoch)
    sent_at = context.clock.now()
    if held_lease is None:
        raise CoordinationRefused(f"this node no longer holds a valid lease for epoch {command.epoch}")
    request = failsafe.build_request(held_lease, context.clock.nonce(), command.wrote_to, command.awaited_standbys)
    request = replace(request, required=command.required)
    if context.runtime_state.went_back and not failsafe.voters_to_contact(held_lease) and not is_unanimous(context, (), []):
        context.runtime_state.held_lease = replace(held_lease, last_round_at=sent_at)  # so that the next round waits for the usual interval
        raise CoordinationRefused("the coordinator's data went back in time, and not every node is a voter")
    context.runtime_state.held_lease = failsafe.with_round(held_lease, sent_at)
    _refuse_if_state_lost(context, held_lease)
    await _arm_if_extended(context, held_lease)  # a single voter needs no other acknowledgement
    refusals = await _request_from_all(context, request, failsafe.voters_to_contact(held_lease), sent_at)
    current = context.runtime_state.held_lease
    if not refusals and current is not None and current.epoch == held_lease.epoch and current.acquired_at != held_lease.acquired_at:
        return "the lease was adopted from the coordinator in the meantime"
    if current is None or current.epoch != held_lease.epoch or current.extended_at is None or current.extended_at == held_lease.extended_at:
        raise CoordinationRefused(f"too few failsafe acknowledgements ({'; '.join(refusals) or 'the lease ended in the meantime'})")
    received, required = failsafe.promise_count(current)
    return f"failsafe acknowledgements: {received} received, {required} required"


def _refuse_if_state_lost(context: ExecutorContext, held_lease: HeldLease) -> None:
    """Refuse failsafe mode after a loss of the state directory. An earlier renewal with different voters may still commit."""
    if held_lease.confirmed_sent_at is None and context.persistent_state.state.lost:
        raise CoordinationRefused("the state directory was lost, so the current voters are unknown until a lease renewal commits")


async def _request_from_all(context: ExecutorContext, request: PromiseRequest, voters: tuple[str, ...], sent_at: Instant) -> list[str]:
    """Send the request to all voters, and record each acknowledgement as it arrives. Return one message for each refusal."""
    timeout_s = max(MIN_TIMEOUT_S, context.runtime_state.group.renew_s)
    tasks = [asyncio.create_task(_request_from(context, voter, request, timeout_s), name=f"ask {voter}") for voter in voters]
    refusals: list[str] = []
    conditional_voters: list[str] = []
    try:
        for next_reply in asyncio.as_completed(tasks):
            voter, refusal, is_conditional = await next_reply
            if refusal:
                refusals.append(f"{voter}: {refusal}")
            elif is_conditional or context.runtime_state.went_back:
                conditional_voters.append(voter)
            else:
                await _record_promise(context, request.epoch, voter, sent_at)
    finally:
        for task in tasks:
            task.cancel()
    if is_unanimous(context, voters, refusals):
        for voter in conditional_voters:
            await _record_promise(context, request.epoch, voter, sent_at)
    return refusals


def is_unanimous(context: ExecutorContext, voters: tuple[str, ...], refusals: list[str]) -> bool:
    """Return whether every node has acknowledged, including any that is configured but not yet recorded as a voter."""
    return not refusals and {*context.runtime_state.group.voters} <= {*voters, context.runtime_state.node}


async def announce_recovery(context: ExecutorContext) -> None:
    """Notify the nodes that were assumed to be down in a recovery that the recovery has happened.

    They may be using another coordinator, and would elect a leader there.
    """
    runtime_state = context.runtime_state
    held_lease = context.runtime_state.held_lease
    recovery = None if held_lease is None else held_lease.record.last_recovery
    if held_lease is None or recovery is None or _valid_lease(context, held_lease.epoch) is None:
        return
    notice = replace(failsafe.build_request(held_lease, context.clock.nonce()), recovered_epoch=recovery.epoch)
    members = {} if runtime_state.reading is None else runtime_state.reading.members
    informed = {
        name for name, member in members.items() if name not in runtime_state.group.voters and member.highest_epoch >= recovery.epoch
    }
    nodes = (node for node in held_lease.record.excluded_nodes if node in runtime_state.group.nodes and node not in informed)
    await asyncio.gather(*(_request_from(context, node, notice, max(MIN_TIMEOUT_S, runtime_state.group.renew_s)) for node in nodes))


async def _request_from(context: ExecutorContext, voter: str, request: PromiseRequest, timeout_s: float) -> tuple[str, str, bool]:
    """Request a failsafe acknowledgement from one voter.

    Return the voter's name, its reason for refusing ("" if it acknowledged), and whether its acknowledgement is conditional.
    """
    if context.peers is None:
        return voter, "no peer key is configured (api.peer_key_file)", False
    try:
        reply: PromiseReply = await context.peers.request_promise(voter, request, timeout_s)
    except PeerError as error:
        return voter, str(error), False
    if not reply.is_reply_to(request, voter):
        return voter, "the reply does not match the request or comes from another node", False
    return voter, "" if reply.promised else reply.reason or "refused without a reason", reply.is_conditional


async def _record_promise(context: ExecutorContext, epoch: int, voter: str, sent_at: Instant) -> None:
    """Record an acknowledgement. It counts only while the lease that it was requested for is still valid."""
    held_lease = _valid_lease(context, epoch)
    if held_lease is not None:
        context.runtime_state.held_lease = failsafe.with_promise(held_lease, voter, sent_at)
        await _arm_if_extended(context, held_lease)


async def _arm_if_extended(context: ExecutorContext, previous: HeldLease) -> None:
    """Pass the lease's deadline to the fences if it has changed."""
    current = context.runtime_state.held_lease
    if current is not None and current.deadline != previous.deadline:
        await arm_fences(context)


def _valid_lease(context: ExecutorContext, epoch: int) -> HeldLease | None:
    """Return the lease that this node holds for `epoch`, or None if there is none or it is being released.

    An expired lease counts only while its primary is suspended.
    """
    held_lease = context.runtime_state.held_lease
    if held_lease is None or held_lease.epoch != epoch or held_lease.is_releasing or held_lease.deadline is None:
        return None
    now = context.clock.now()
    return None if has_passed(held_lease.deadline, now) and not context.runtime_state.fences.suspends_at(now) else held_lease
