"""Executors for votes, bootstrap confirmations and the outcomes of operator requests.

A vote is on disk before it is sent, and is sent only after a fresh read of the lease.
"""

from __future__ import annotations

from dataclasses import replace

from agent.coordination.coordinator import Committed
from agent.coordination.intents import StoredIntent, finish_transaction
from agent.coordination.values import ConsentValue, VoteValue, decode, encode
from agent.decision.command import CastVote, Command, FinishIntent
from agent.decision.lease import LeaseRecord, UnreadableRecord, bootstrap_key, decode_record, intent_key, lease_key, vote_key
from agent.decision.transaction import Operation, Transaction, Verb
from agent.decision.view import ServiceState
from agent.group.context import ExecutorContext
from agent.group.disk.state_directory import SentVote
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.files import StorageError


async def cast_vote(context: ExecutorContext, command: CastVote) -> str:
    """Write the vote, expecting the index at which its key was last read. A `down` vote also requires an unchanged lease."""
    runtime_state = context.runtime_state
    lease_check = (await _check_lease_unchanged(context, command.epoch),) if command.down else ()
    vote = SentVote(command.epoch, command.down, command.expected_index)
    previous_vote = runtime_state.own_vote
    if command.down:
        context.refuse_if_promised(command.epoch)
    runtime_state.own_vote = (
        vote  # Set this mark before the disk write, with no await since the promise was checked. See failsafe_voter.py.
    )
    try:
        await context.persistent_state.note_vote(vote)
    except StorageError:
        runtime_state.own_vote = previous_vote  # it was not sent
        raise
    value = encode(VoteValue(command.epoch, command.down, command.evidence))
    await commit(
        context,
        (
            *lease_check,
            Operation(Verb.CAS, vote_key(runtime_state.group.name, runtime_state.node), index=command.expected_index, value=value),
        ),
    )
    if command.down:  # a withdrawn vote still counts until it is read back with the epoch unchanged (decision/failsafe.py)
        settled = replace(vote, settled=True)
        if runtime_state.own_vote == vote:
            runtime_state.own_vote = settled
        await context.persistent_state.note_vote_committed(settled)
    action = "voted for a failover" if command.down else "withdrew the failover vote"
    return f"{action} in epoch {command.epoch}" + (f" (last probe: {command.evidence})" if command.evidence else "")


async def _check_lease_unchanged(context: ExecutorContext, epoch: int) -> Operation:
    """Verify by a fresh read that the lease is unchanged since this node decided to vote `down`.

    Return an operation that repeats this check in the vote's transaction. Without it, a delayed copy of the vote could count against a new
    lease after the group's keys were deleted and recreated.
    """
    group = context.runtime_state.group
    reading = context.runtime_state.reading
    snapshot = await context.coordinator.read(lease_key(group.name), group.renew_s * 2)
    entry = snapshot.entries.get(lease_key(group.name))
    try:
        record = None if entry is None else decode_record(entry.value)
    except UnreadableRecord:
        record = None
    decided_on = None if reading is None else reading.lease.record
    if (
        entry is None
        or record is None
        or decided_on is None
        or record.epoch != epoch
        or _epoch_and_sequence(record) != _epoch_and_sequence(decided_on)
    ):
        raise CoordinationRefused("the lease changed before the vote was sent")
    return Operation(Verb.CHECK_INDEX, lease_key(group.name), index=entry.index)


def _epoch_and_sequence(record: LeaseRecord) -> tuple[int, int]:
    return record.epoch, record.sequence


async def confirm_bootstrap(context: ExecutorContext, _: Command) -> str:
    """Write this member's bootstrap confirmation: its service is read-only, and stays so without a lease."""
    runtime_state = context.runtime_state
    service = runtime_state.service
    if service.state not in (ServiceState.STANDBY, ServiceState.DOWN):
        raise CoordinationRefused("cannot confirm the bootstrap because the local service may accept writes")
    confirmation = ConsentValue(
        runtime_state.incarnation,
        service.position,
        service.system_identifier,
        service.history,
        service.replication_id,
        service.was_primary_before_bootstrap,
    )
    await commit(context, (Operation(Verb.SET, bootstrap_key(runtime_state.group.name, runtime_state.node), value=encode(confirmation)),))
    return "confirmed for the bootstrap that the local service stays read-only without a lease"


async def finish_intent(context: ExecutorContext, command: FinishIntent) -> str:
    """Store the outcome of an operator request. It is then no longer pending, and the requester can read the outcome."""
    group = context.runtime_state.group
    key = intent_key(group.name, command.identity)
    snapshot = await context.coordinator.read(key, group.renew_s * 2)
    stored = None if key not in snapshot.entries else decode(StoredIntent, snapshot.entries[key].value)
    if stored is None:
        raise CoordinationRefused("the request no longer exists")
    await commit(context, finish_transaction(group.name, command.identity, command.index, stored, command.outcome, command.sentence))
    return f"{command.outcome.value}: {command.sentence}"


async def commit(context: ExecutorContext, transaction: Transaction) -> None:
    """Run the transaction and record its commit index. Raises `CoordinationRefused` if it was refused."""
    group = context.runtime_state.group
    result = await context.coordinator.transact(transaction, group.renew_s * 2)
    if isinstance(result, Committed):
        context.runtime_state.committed_index = max(context.runtime_state.committed_index, result.index)
        return
    await context.refresh_reading()
    raise CoordinationRefused(f"the coordinator rejected the transaction at operation {result.operation} ({result.reason})")
