"""Executors of the commands that write the lease. No other code sends a lease transaction.

This order prevents two leaders:

- An attempt is recorded before it is sent, and the lease counts from its send time.
- A takeover is on disk before it is sent.
- After an error or a timeout the outcome is unknown until the next read.
- After a commit the deadline goes to the watchdog, and the agent uses the earlier of its own and the acknowledged deadline.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from agent.coordination.coordinator import Committed
from agent.decision import failsafe, lease
from agent.decision.command import Command, FormGroup, IntentOutcome, RecoverGroup, RenewLease, TakeLease, VacateLease
from agent.decision.group import FenceLayer
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Attempt, LeaseRecord, LeaseState, Tenure
from agent.decision.quorum import is_fresh
from agent.decision.transaction import Transaction
from agent.decision.view import IntentKind
from agent.group.commands.followers import renew_vips
from agent.group.fences.watchdog_client import Armed
from agent.group.tools import ExecutorContext, Watchdog
from agent.toolkit.errors import CoordinationError, CoordinationRefused, WatchdogError
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant, has_passed, remaining_s

SHORTEST_TIMEOUT_S = 0.2
HAND_OVER_TIMEOUT_S = 0.5


async def form_group(tools: ExecutorContext, command: FormGroup) -> str:
    """Write the first lease record, or recreate a missing lease key before this node's deadline.

    A primary that the operator started keeps running. The watchdog guards it before any node can rely on the record.
    """
    wanted = _above_all_seen(tools, command.record)
    await tools.remembered.note_record(wanted)
    if not command.is_first:
        _refuse_without_time(tools, command)
    attempt = Attempt(_named(tools, wanted), tools.clock.now()) if tools.knowledge.tenure is None else _remember(tools, wanted)
    record = attempt.record
    runs = command.is_first and tools.knowledge.ran_before
    if runs:
        await tools.guard_as_it_runs(Armed(record.epoch, attempt.sent.after(record.terms.ttl_s), record.nonce))
    try:
        index = await _send(tools, lease.formation(record, _session(tools), command.words), attempt)
    except CoordinationError as error:
        if not runs:
            raise
        index = await _index_of_what_arrived(tools, record, error)
    await _hold(tools, record, index, attempt.sent)
    if command.is_first and tools.knowledge.lost_since is not None:
        # Earlier votes and promises concern a lease that no longer exists. A leader never votes, so nothing else would clear the mark.
        await tools.remembered.loss_is_over()
        tools.knowledge.lost_since = None
    return f"bootstrapped the group in epoch {record.epoch}" if command.is_first else "recreated the missing lease key"


async def _index_of_what_arrived(tools: ExecutorContext, record: LeaseRecord, error: CoordinationError) -> int:
    """Return the index of the first record if it committed despite `error`, and raise `error` otherwise.

    A refused record can never commit, because the bootstrap confirmations that it depends on have changed. The watchdog then releases the
    running primary, which is left as it was.
    """
    await tools.refresh_reading()
    found = None if tools.knowledge.reading is None else tools.knowledge.reading.lease
    if found is not None and found.entry is not None and found.record is not None and found.record.nonce == record.nonce:
        return found.entry.index
    if isinstance(error, CoordinationRefused):
        await tools.release_watchdog()
    raise error


def _above_all_seen(tools: ExecutorContext, record: LeaseRecord) -> LeaseRecord:
    """Return the record with a sequence number that no node can have read before.

    A restarted leader knows its lease from its disk, or from a read that preceded the last write of the previous process. If it continued
    from that number, the recreated key would look like a restored store, or like a lease that is not being renewed. The previous process
    may have sent MAX_ATTEMPTS renewals after the last one that it saved, and as many again after one of those.
    """
    tenure = tools.knowledge.tenure
    high = tools.knowledge.high
    if tenure is None or tenure.dated is not None or high.epoch != record.epoch:
        return record
    return replace(record, sequence=max(record.sequence, high.sequence + 2 * lease.MAX_ATTEMPTS + 1))


async def renew_lease(tools: ExecutorContext, command: RenewLease) -> str:
    """Renew the lease, expecting the index of the last write. If the old session has ended, lock the key with the new one."""
    wanted = command.record
    refused = None
    try:
        await tools.remembered.note_record(wanted)
    except StorageError as error:  # a full disk delays changes to the record, but not the renewal
        wanted = failsafe.with_charter_of(wanted, _tenure(tools, command).record)
        refused = error
    tenure = _tenure(tools, command)
    attempt = _remember(tools, wanted)
    record = attempt.record
    if command.relock_over is not None and command.relock_over.index == tenure.index:
        transaction = lease.relock(record, _session(tools), command.relock_over)
    else:
        transaction = lease.renewal(record, _session(tools), tenure.index)
    index = await _send(tools, transaction, attempt)
    await _hold(tools, record, index, attempt.sent)
    if refused is not None:
        raise refused
    return f"renewed the lease (sequence {record.sequence})"


async def vacate_lease(tools: ExecutorContext, command: VacateLease) -> str:
    """Release the lease. From now on the service stays down in this epoch, whatever the outcome of the request."""
    tenure = _tenure(tools, command)
    attempt = _remember(tools, command.record)
    record = attempt.record
    if record.state is not LeaseState.VACATED:
        raise CoordinationRefused("cannot release the lease until one of the many unconfirmed lease writes is read back")
    index = await _send(tools, lease.vacating(record, _session(tools), tenure.index), attempt)
    tools.knowledge.committed_index = max(tools.knowledge.committed_index, index)
    if tools.knowledge.tenure is not None and tools.knowledge.tenure.epoch == record.epoch:
        tools.knowledge.tenure = None
    return f"released the lease of epoch {record.epoch}: {record.cause}"


async def take_lease(tools: ExecutorContext, command: TakeLease) -> str:
    """Acquire the lease, replacing the record that was last read. The attempt is written to disk before it is sent."""
    record = _named(tools, command.record)
    knowledge = tools.knowledge
    _refuse_when_promised(tools, command)
    closing = order_closing(tools, command.order, record)
    # Set this mark before the disk write, with no await since the promise was checked. See failsafe_voter.py.
    knowledge.undecided_takeover_index = command.over.index
    try:
        await tools.remembered.note_takeover(record, command.over.index)
        attempt = Attempt(record, tools.clock.now())
        index = await _send(tools, (*closing, *lease.takeover(record, _session(tools), command.over, command.votes)), attempt)
    except (CoordinationRefused, StorageError):
        knowledge.undecided_takeover_index = None
        raise
    knowledge.closed_order = command.order or knowledge.closed_order
    await _hold(tools, record, index, attempt.sent)
    knowledge.undecided_takeover_index = None
    return f"acquired the lease for epoch {record.epoch}: {record.cause}"


async def recover_group(tools: ExecutorContext, command: RecoverGroup) -> str:
    """Replace the lease and close the order in one transaction."""
    wanted = _above_all_seen(tools, command.record)
    await tools.remembered.note_record(wanted)
    closing = order_closing(tools, command.order, wanted)
    if command.keeps_lease:
        _refuse_without_time(tools, command)
    attempt = _remember(tools, wanted) if command.keeps_lease else Attempt(_named(tools, wanted), tools.clock.now())
    record = attempt.record
    tools.knowledge.note_active(record.holder, attempt.sent)
    index = await _send(tools, (*closing, *lease.replacement(record, _session(tools), command.over)), attempt)
    tools.knowledge.closed_order = command.order
    await _hold(tools, record, index, attempt.sent)
    return f"wrote the lease of epoch {record.epoch} again" if command.keeps_lease else f"began epoch {record.epoch}: {record.cause}"


def order_closing(tools: ExecutorContext, order: str, record: LeaseRecord) -> Transaction:
    if not order:
        return ()
    return (tools.knowledge.closing(order, IntentOutcome.DONE, f"{record.holder} holds the lease of epoch {record.epoch}"),)


def _refuse_when_promised(tools: ExecutorContext, command: TakeLease) -> None:
    """Refuse the takeover if a promise given since the decision forbids it. No promise covers a released lease or this node's own."""
    over = lease.decode_record(command.over.value)
    if over.holder != tools.knowledge.node and not over.is_vacant:
        tools.refuse_when_bound(over.epoch)


def _tenure(tools: ExecutorContext, command: Command) -> Tenure:
    """Return this node's lease for the command's epoch. Raises `CoordinationRefused` if it was lost after the decision."""
    tenure = tools.knowledge.tenure
    if tenure is None or tenure.epoch != command.epoch:
        raise CoordinationRefused(f"this node no longer holds the lease of epoch {command.epoch}")
    return tenure


def _refuse_without_time(tools: ExecutorContext, command: Command) -> None:
    """Raise `CoordinationRefused` unless the lease is still valid. Only that makes it safe to recreate the key without confirmations."""
    _tenure(tools, command)
    deadline = tools.owned_deadline
    if deadline is None or has_passed(deadline, tools.clock.now()):
        raise CoordinationRefused(f"cannot recreate the lease key because the lease of epoch {command.epoch} has expired")


def _session(tools: ExecutorContext) -> str:
    if tools.knowledge.session is None:
        raise CoordinationRefused("this node has no coordinator session yet")
    return tools.knowledge.session


def _named(tools: ExecutorContext, record: LeaseRecord) -> LeaseRecord:
    """Return the record with a new nonce, which identifies this attempt."""
    return replace(record, nonce=tools.clock.nonce())


def _remember(tools: ExecutorContext, wanted: LeaseRecord) -> Attempt:
    """Record a new attempt in the held lease, with its nonce and send time, before it is sent.

    If MAX_ATTEMPTS are already unconfirmed (about a minute without a coordinator), return the newest of them instead. It is sent again with
    its original nonce and send time.
    """
    tenure = tools.knowledge.tenure
    assert tenure is not None
    if len(tenure.attempts) >= lease.MAX_ATTEMPTS:
        if tenure.attempts[-1].record.state is not LeaseState.HELD:
            raise CoordinationRefused("cannot write the lease until one of the many unconfirmed lease writes is read back")
        return tenure.attempts[-1]
    attempt = Attempt(_named(tools, wanted), tools.clock.now())
    tools.knowledge.tenure = lease.with_attempt(tenure, attempt)
    return attempt


def _timeout_s(tools: ExecutorContext) -> float:
    """Return the timeout of a lease write: two renewal periods, or half the ttl if that is less. The next write then replaces it."""
    group = tools.knowledge.group
    return max(SHORTEST_TIMEOUT_S, min(2 * group.renew_s, group.terms.ttl_s / 2))


async def _send(tools: ExecutorContext, transaction: Transaction, attempt: Attempt) -> int:
    """Run the transaction and return its index. After an error, the attempt stays unconfirmed until a read shows its outcome.

    A refused attempt is also dropped only after a read. If the request was delivered twice, the first copy may have committed.
    """
    result = await tools.coordinator.transact(transaction, _timeout_s(tools))
    if isinstance(result, Committed):
        return result.index
    await tools.refresh_reading()
    if tools.knowledge.tenure is not None and len(tools.knowledge.tenure.attempts) < lease.MAX_ATTEMPTS:
        tools.knowledge.tenure = lease.without_attempt(tools.knowledge.tenure, attempt.record.nonce)
    raise CoordinationRefused(f"the coordinator rejected the transaction at operation {result.operation} ({result.reason})")


async def _hold(tools: ExecutorContext, record: LeaseRecord, index: int, sent: Instant) -> None:
    """Apply a committed lease write: count the lease from `sent_at`, save the high-water mark, and arm the fences."""
    knowledge = tools.knowledge
    knowledge.committed_index = max(knowledge.committed_index, index)
    if knowledge.high > HighWaterMark(record.epoch, record.sequence):
        raise CoordinationRefused("ignored a late reply because the lease has changed since")
    now = tools.clock.now()
    tenure = knowledge.tenure
    if tenure is not None and tenure.epoch == record.epoch:
        knowledge.tenure = lease.settle(tenure, record, index)
    else:
        knowledge.tenure = Tenure(record, index, _session(tools), dated=sent, began=now)
    knowledge.high = max(knowledge.high, HighWaterMark(record.epoch, record.sequence))
    await tools.remembered.note_seen(record.epoch, record.sequence)
    await hand_over(tools)
    if knowledge.tenure is not None:
        with contextlib.suppress(StorageError):  # extra records on disk only make failsafe mode require more promises
            await tools.remembered.record_confirmed(knowledge.tenure)


async def hand_over(tools: ExecutorContext) -> None:
    """Pass the lease's deadline to the watchdog, and then pass the deadline that it acknowledged to the kernel fence and the VIPs.

    If the watchdog does not acknowledge it, the previous deadline stays in force.
    """
    tenure = tools.knowledge.tenure
    if tenure is None or tenure.deadline is None or tenure.record.state is not LeaseState.HELD:
        return
    if not await _hand_to_watchdog(tools, tenure.epoch, tenure.deadline, tenure.record.nonce):
        return
    deadline = tools.owned_deadline
    has_watchdog = FenceLayer.WATCHDOG in tools.knowledge.group.required_fences
    if tools.kernel is not None and (tools.knowledge.fences.suspended if has_watchdog else _stays_paused(tools)):
        await tools.kernel.stand()
    elif tools.kernel is not None and deadline is not None:
        await tools.kernel.arm(tenure.epoch, deadline)
    await renew_vips(tools)


async def _hand_to_watchdog(tools: ExecutorContext, epoch: int, deadline: Instant, nonce: str) -> bool:
    """Move the watchdog's deadline, or suspend it for a pause. Return whether it acknowledged; True if no watchdog is required."""
    knowledge = tools.knowledge
    if FenceLayer.WATCHDOG not in knowledge.group.required_fences:
        return True
    if tools.watchdog is None:
        return False
    try:
        if may_disarm(tools) and await _suspend(tools, tools.watchdog, epoch):
            return True
        armed = await tools.watchdog.hand_over(knowledge.group.name, epoch, deadline, nonce, HAND_OVER_TIMEOUT_S)
    except WatchdogError as error:
        knowledge.fences = replace(knowledge.fences, refused=str(error), watchdog_alive=tools.watchdog.alive)
        return False
    knowledge.fences = replace(
        knowledge.fences, watchdog_alive=True, armed_epoch=armed.epoch, armed_deadline=armed.deadline, refused="", suspended=False
    )
    return True


async def _suspend(tools: ExecutorContext, watchdog: Watchdog, epoch: int) -> bool:
    """Suspend the watchdog, and return whether it did so. If it refuses (full disk, nothing armed), it needs the new deadline."""
    knowledge = tools.knowledge
    try:
        await watchdog.suspend(knowledge.group.name, epoch)
    except WatchdogError:
        if knowledge.fences.suspended:
            raise
        return False
    knowledge.fences = replace(knowledge.fences, refused="", suspended=True)
    return True


def _stays_paused(tools: ExecutorContext) -> bool:
    """Return whether the pause is committed, no renewal that ends it is in flight, and no resume has been requested."""
    tenure = tools.knowledge.tenure
    reading = tools.knowledge.reading
    if tenure is None or reading is None:
        return False
    return tenure.stays_paused and not any(intent.kind is IntentKind.RESUME for intent in reading.intents)


def may_disarm(tools: ExecutorContext) -> bool:
    """Return whether a pause may disarm the fences. It may once every live voter has seen it; after that only a resume arms them."""
    knowledge = tools.knowledge
    reading = tools.knowledge.reading
    tenure = knowledge.tenure
    now = tools.clock.now()
    renew_s = knowledge.group.renew_s
    if tenure is None or reading is None or not _stays_paused(tools):
        return False
    if knowledge.fences.suspended:
        return True
    alive = [m for name, m in reading.members.items() if name in knowledge.group.voters and is_fresh(m, renew_s, now)]
    return bool(alive) and all(member.paused_epoch == tenure.epoch for member in alive)


def time_left_s(tools: ExecutorContext) -> float | None:
    """Return the time left of this node's lease, or None if it has none. Used for the agent's last log line."""
    deadline = tools.owned_deadline
    return None if deadline is None else remaining_s(deadline, tools.clock.now())


def farewell(tools: ExecutorContext) -> str | None:
    """Return a warning about what happens if this agent does not restart, or None if this node is not the leader."""
    knowledge = tools.knowledge
    tenure = tools.knowledge.tenure
    if tenure is None:
        return None
    if tenure.record.paused and knowledge.fences.suspended:
        return f"this node is the leader of {knowledge.group.name}, which is paused; no failover or fencing happens until it is resumed"
    left_s = time_left_s(tools) or 0.0
    return (
        f"this node is the leader of {knowledge.group.name}; it will be fenced in {left_s:.1f} s and the group will fail over unless the "
        "agent restarts before then"
    )
