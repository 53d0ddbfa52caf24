"""Executors for votes, bootstrap confirmations and the outcomes of operator requests.

A vote is on disk before it is sent, and is sent only after a fresh read of the lease.
"""

from __future__ import annotations

from dataclasses import replace

from agent.coordination.coordinator import Committed
from agent.coordination.intents import StoredIntent, finishing
from agent.coordination.values import ConsentValue, VoteValue, decode, encode
from agent.decision.command import CastVote, Command, FinishIntent
from agent.decision.lease import LeaseRecord, UnreadableRecord, decode_record, formation_key, intent_key, lease_key, vote_key
from agent.decision.transaction import Operation, Transaction, Verb
from agent.decision.view import ServiceState
from agent.group.disk.state_folder import SentVote
from agent.group.tools import ExecutorContext
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.files import StorageError


async def cast_vote(tools: ExecutorContext, command: CastVote) -> str:
    """Write the vote, expecting the index at which its key was last read. A `down` vote also requires an unchanged lease."""
    knowledge = tools.knowledge
    seen = (await _lease_as_decided(tools, command.epoch),) if command.down else ()
    vote = SentVote(command.epoch, command.down, command.over_index)
    before = knowledge.own_vote
    if command.down:
        tools.refuse_when_bound(command.epoch)
    knowledge.own_vote = vote  # Set this mark before the disk write, with no await since the promise was checked. See failsafe_voter.py.
    try:
        await tools.remembered.note_vote(vote)
    except StorageError:
        knowledge.own_vote = before  # it was not sent
        raise
    value = encode(VoteValue(command.epoch, command.down, command.evidence))
    await commit(tools, (*seen, Operation(Verb.CAS, vote_key(knowledge.group.name, knowledge.node), index=command.over_index, value=value)))
    if command.down:  # a withdrawn vote still counts until it is read back with the epoch unchanged (decision/failsafe.py)
        settled = replace(vote, settled=True)
        if knowledge.own_vote == vote:
            knowledge.own_vote = settled
        await tools.remembered.vote_committed(settled)
    action = "voted for a failover" if command.down else "withdrew the failover vote"
    return f"{action} in epoch {command.epoch}" + (f" (last probe: {command.evidence})" if command.evidence else "")


async def _lease_as_decided(tools: ExecutorContext, epoch: int) -> Operation:
    """Verify by a fresh read that the lease is the one on which the `down` vote was decided. Return a check for its transaction.

    Without that check, a delayed copy of the vote could count against a new lease after the group's keys were deleted and recreated.
    """
    group = tools.knowledge.group
    reading = tools.knowledge.reading
    snapshot = await tools.coordinator.read(lease_key(group.name), group.renew_s * 2)
    entry = snapshot.entries.get(lease_key(group.name))
    try:
        record = None if entry is None else decode_record(entry.value)
    except UnreadableRecord:
        record = None
    seen = None if reading is None else reading.lease.record
    if entry is None or record is None or seen is None or record.epoch != epoch or _height(record) != _height(seen):
        raise CoordinationRefused("the lease changed before the vote was sent")
    return Operation(Verb.CHECK_INDEX, lease_key(group.name), index=entry.index)


def _height(record: LeaseRecord) -> tuple[int, int]:
    return record.epoch, record.sequence


async def give_word(tools: ExecutorContext, _: Command) -> str:
    """Write this member's bootstrap confirmation: its service is read-only, and stays so without a lease."""
    knowledge = tools.knowledge
    service = knowledge.service
    if service.state not in (ServiceState.STANDBY, ServiceState.DOWN):
        raise CoordinationRefused("cannot confirm the bootstrap because the local service may accept writes")
    word = ConsentValue(
        knowledge.incarnation,
        service.position,
        service.system_identifier,
        service.history,
        service.replication_id,
        service.took_writes,
    )
    await commit(tools, (Operation(Verb.SET, formation_key(knowledge.group.name, knowledge.node), value=encode(word)),))
    return "confirmed for the bootstrap that the local service stays read-only without a lease"


async def finish_intent(tools: ExecutorContext, command: FinishIntent) -> str:
    """Store the outcome of an operator request. It is then no longer pending, and the requester can read the outcome."""
    group = tools.knowledge.group
    key = intent_key(group.name, command.identity)
    snapshot = await tools.coordinator.read(key, group.renew_s * 2)
    stored = None if key not in snapshot.entries else decode(StoredIntent, snapshot.entries[key].value)
    if stored is None:
        raise CoordinationRefused("the request no longer exists")
    await commit(tools, finishing(group.name, command.identity, command.index, stored, command.outcome, command.sentence))
    return f"{command.outcome.value}: {command.sentence}"


async def commit(tools: ExecutorContext, transaction: Transaction) -> None:
    """Run the transaction and record its commit index. Raises `CoordinationRefused` if it was refused."""
    group = tools.knowledge.group
    result = await tools.coordinator.transact(transaction, group.renew_s * 2)
    if isinstance(result, Committed):
        tools.knowledge.committed_index = max(tools.knowledge.committed_index, result.index)
        return
    await tools.refresh_reading()
    raise CoordinationRefused(f"the coordinator rejected the transaction at operation {result.operation} ({result.reason})")
