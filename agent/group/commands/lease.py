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
from agent.decision.command import BootstrapGroup, Command, IntentOutcome, RecoverGroup, RenewLease, TakeLease, VacateLease
from agent.decision.election.quorum import is_fresh
from agent.decision.group import FenceLayer
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Attempt, HeldLease, LeaseRecord, LeaseState
from agent.decision.suspension import SUSPENSION_LIMIT_S
from agent.decision.transaction import Transaction
from agent.decision.view import IntentKind, ServiceState
from agent.engines.contract import SupportsSuspension
from agent.group.commands.routing import renew_vips
from agent.group.context import ExecutorContext, Watchdog
from agent.group.fences.watchdog_client import Armed
from agent.toolkit.errors import CoordinationError, CoordinationRefused, WatchdogError
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant, has_passed, remaining_s

MIN_TIMEOUT_S = 0.2
HAND_OVER_TIMEOUT_S = 0.5
SUSPENSION_RETRY_S = 30.0
"""Each request makes the watchdog scan /proc."""


async def bootstrap_group(context: ExecutorContext, command: BootstrapGroup) -> str:
    """Write the first lease record, or recreate a missing lease key before this node's deadline.

    A primary that the operator started keeps running. The watchdog guards it before any node can rely on the record.
    """
    proposed = _with_unused_sequence(context, command.record)
    await context.persistent_state.note_record(proposed)
    if not command.is_first_lease:
        _refuse_if_expired(context, command)
    attempt = (
        Attempt(_with_nonce(context, proposed), context.clock.now())
        if context.runtime_state.held_lease is None
        else _record_attempt(context, proposed)
    )
    record = attempt.record
    keeps_running = command.is_first_lease and context.runtime_state.is_unmanaged_primary
    if keeps_running:
        await context.guard_running_primary(Armed(record.epoch, attempt.sent_at.after(record.terms.ttl_s), record.nonce))
    try:
        index = await _send(context, lease.bootstrap_transaction(record, _require_session(context), command.confirmations), attempt)
    except CoordinationError as error:
        if not keeps_running:
            raise
        index = await _index_if_committed(context, record, error)
    await _apply_commit(context, record, index, attempt.sent_at)
    if command.is_first_lease and context.runtime_state.lost_since is not None:
        # Earlier votes and promises concern a lease that no longer exists. A leader never votes, so nothing else would clear the mark.
        await context.persistent_state.clear_lost_mark()
        context.runtime_state.lost_since = None
    return f"bootstrapped the group in epoch {record.epoch}" if command.is_first_lease else "recreated the missing lease key"


async def _index_if_committed(context: ExecutorContext, record: LeaseRecord, error: CoordinationError) -> int:
    """Return the lease key's index if the first lease record was committed despite `error`, and otherwise raise `error`.

    A write that was refused can never commit, because the bootstrap confirmations that it depends on have changed. In that case the
    watchdog stops guarding the running primary, which is left as it was.
    """
    await context.refresh_reading()
    lease_view = None if context.runtime_state.reading is None else context.runtime_state.reading.lease
    if (
        lease_view is not None
        and lease_view.entry is not None
        and lease_view.record is not None
        and lease_view.record.nonce == record.nonce
    ):
        return lease_view.entry.index
    if isinstance(error, CoordinationRefused):
        await context.release_watchdog()
    raise error


def _with_unused_sequence(context: ExecutorContext, record: LeaseRecord) -> LeaseRecord:
    """Return the lease record with a sequence number that no node can have read before.

    A restarted leader knows its lease from its disk, or from a read that preceded the last write of the previous agent process. If it
    continued from that sequence number, the recreated key would look like a restored coordinator, or like a lease that is not being
    renewed. So 2 * MAX_ATTEMPTS numbers are skipped: the previous process may have sent MAX_ATTEMPTS renewals after the last one that it
    saved, and as many again after one of those committed.
    """
    held_lease = context.runtime_state.held_lease
    highest_seen = context.runtime_state.highest_seen
    if held_lease is None or held_lease.confirmed_sent_at is not None or highest_seen.epoch != record.epoch:
        return record
    return replace(record, sequence=max(record.sequence, highest_seen.sequence + 2 * lease.MAX_ATTEMPTS + 1))


async def renew_lease(context: ExecutorContext, command: RenewLease) -> str:
    """Renew the lease, expecting the index of the last write. If the old session has ended, lock the key with the new one."""
    proposed = command.record
    disk_error = None
    try:
        await context.persistent_state.note_record(proposed)
    except StorageError as error:  # a full disk delays changes to the record, but not the renewal
        proposed = failsafe.with_failsafe_fields_of(proposed, _require_lease(context, command).record)
        disk_error = error
    held_lease = _require_lease(context, command)
    attempt = _record_attempt(context, proposed)
    record = attempt.record
    if command.relock_entry is not None and command.relock_entry.index == held_lease.index:
        transaction = lease.relock_transaction(record, _require_session(context), command.relock_entry)
    else:
        transaction = lease.renewal_transaction(record, _require_session(context), held_lease.index)
    index = await _send(context, transaction, attempt)
    await _apply_commit(context, record, index, attempt.sent_at)
    if disk_error is not None:
        raise disk_error
    return f"renewed the lease (sequence {record.sequence})"


async def release_lease(context: ExecutorContext, command: VacateLease) -> str:
    """Release the lease. From now on the service stays down in this epoch, whatever the outcome of the request."""
    held_lease = _require_lease(context, command)
    attempt = _record_attempt(context, command.record)
    record = attempt.record
    if record.state is not LeaseState.VACATED:
        raise CoordinationRefused("cannot release the lease until one of the many unconfirmed lease writes is read back")
    index = await _send(context, lease.release_transaction(record, _require_session(context), held_lease.index), attempt)
    context.runtime_state.committed_index = max(context.runtime_state.committed_index, index)
    if context.runtime_state.held_lease is not None and context.runtime_state.held_lease.epoch == record.epoch:
        context.runtime_state.held_lease = None
    return f"released the lease of epoch {record.epoch}: {record.cause}"


async def acquire_lease(context: ExecutorContext, command: TakeLease) -> str:
    """Acquire the lease, replacing the record that was last read. The attempt is written to disk before it is sent."""
    record = _with_nonce(context, command.record)
    runtime_state = context.runtime_state
    _refuse_if_promised(context, command)
    close_order = close_order_operations(context, command.order, record)
    # Set this mark before the disk write, with no await since the promise was checked. See failsafe_voter.py.
    runtime_state.undecided_takeover_index = command.replaced_entry.index
    try:
        await context.persistent_state.note_takeover(record, command.replaced_entry.index)
        attempt = Attempt(record, context.clock.now())
        index = await _send(
            context,
            (*close_order, *lease.takeover_transaction(record, _require_session(context), command.replaced_entry, command.votes)),
            attempt,
        )
    except CoordinationRefused, StorageError:
        runtime_state.undecided_takeover_index = None
        raise
    runtime_state.closed_order = command.order or runtime_state.closed_order
    await _apply_commit(context, record, index, attempt.sent_at)
    runtime_state.undecided_takeover_index = None
    return f"acquired the lease for epoch {record.epoch}: {record.cause}"


async def recover_group(context: ExecutorContext, command: RecoverGroup) -> str:
    """Replace the lease and close the order in one transaction."""
    proposed = _with_unused_sequence(context, command.record)
    await context.persistent_state.note_record(proposed)
    close_order = close_order_operations(context, command.order, proposed)
    if command.keeps_lease:
        _refuse_if_expired(context, command)
    attempt = _record_attempt(context, proposed) if command.keeps_lease else Attempt(_with_nonce(context, proposed), context.clock.now())
    record = attempt.record
    context.runtime_state.note_active(record.holder, attempt.sent_at)
    index = await _send(
        context, (*close_order, *lease.recovery_transaction(record, _require_session(context), command.replaced_entry)), attempt
    )
    context.runtime_state.closed_order = command.order
    await _apply_commit(context, record, index, attempt.sent_at)
    return f"wrote the lease of epoch {record.epoch} again" if command.keeps_lease else f"began epoch {record.epoch}: {record.cause}"


def close_order_operations(context: ExecutorContext, order: str, record: LeaseRecord) -> Transaction:
    if not order:
        return ()
    return (
        context.runtime_state.close_order_operation(order, IntentOutcome.DONE, f"{record.holder} holds the lease of epoch {record.epoch}"),
    )


def _refuse_if_promised(context: ExecutorContext, command: TakeLease) -> None:
    """Raise `CoordinationRefused` if a failsafe acknowledgement that this node gave since the decision forbids the takeover.

    An acknowledgement never forbids taking a released lease, or reacquiring this node's own lease.
    """
    replaced = lease.decode_record(command.replaced_entry.value)
    if replaced.holder != context.runtime_state.node and not replaced.is_cleanly_released:
        context.refuse_if_promised(replaced.epoch)


def _require_lease(context: ExecutorContext, command: Command) -> HeldLease:
    """Return this node's lease for the command's epoch. Raises `CoordinationRefused` if it was lost after the decision."""
    held_lease = context.runtime_state.held_lease
    if held_lease is None or held_lease.epoch != command.epoch:
        raise CoordinationRefused(f"this node no longer holds the lease of epoch {command.epoch}")
    return held_lease


def _refuse_if_expired(context: ExecutorContext, command: Command) -> None:
    """Raise `CoordinationRefused` unless this node's lease is still valid.

    Only a valid lease makes it safe to recreate the lease key without the members' bootstrap confirmations.
    """
    _require_lease(context, command)
    deadline = context.effective_deadline
    if deadline is None or has_passed(deadline, context.clock.now()):
        raise CoordinationRefused(f"cannot recreate the lease key because the lease of epoch {command.epoch} has expired")


def _require_session(context: ExecutorContext) -> str:
    if context.runtime_state.session is None:
        raise CoordinationRefused("this node has no coordinator session yet")
    return context.runtime_state.session


def _with_nonce(context: ExecutorContext, record: LeaseRecord) -> LeaseRecord:
    """Return the record with a new nonce, which identifies this attempt."""
    return replace(record, nonce=context.clock.nonce())


def _record_attempt(context: ExecutorContext, proposed: LeaseRecord) -> Attempt:
    """Record a new attempt in the held lease, with its nonce and send time, before it is sent.

    If MAX_ATTEMPTS are already unconfirmed (about a minute without a coordinator), return the newest of them instead. It is sent again with
    its original nonce and send time.
    """
    held_lease = context.runtime_state.held_lease
    assert held_lease is not None
    if len(held_lease.attempts) >= lease.MAX_ATTEMPTS:
        if held_lease.attempts[-1].record.state is not LeaseState.HELD:
            raise CoordinationRefused("cannot write the lease until one of the many unconfirmed lease writes is read back")
        return held_lease.attempts[-1]
    attempt = Attempt(_with_nonce(context, proposed), context.clock.now())
    context.runtime_state.held_lease = lease.with_attempt(held_lease, attempt)
    return attempt


def _timeout_s(context: ExecutorContext) -> float:
    """Return the timeout of a lease write: two renewal periods, or half the ttl if that is less.

    After the timeout, the next renewal is sent in its place.
    """
    group = context.runtime_state.group
    return max(MIN_TIMEOUT_S, min(2 * group.renew_s, group.terms.ttl_s / 2))


async def _send(context: ExecutorContext, transaction: Transaction, attempt: Attempt) -> int:
    """Run the transaction and return its index. After an error, the attempt stays unconfirmed until a read shows its outcome.

    A refused attempt is also dropped only after a read. If the request was delivered twice, the first copy may have committed.
    """
    result = await context.coordinator.transact(transaction, _timeout_s(context))
    if isinstance(result, Committed):
        return result.index
    await context.refresh_reading()
    if context.runtime_state.held_lease is not None and len(context.runtime_state.held_lease.attempts) < lease.MAX_ATTEMPTS:
        context.runtime_state.held_lease = lease.without_attempt(context.runtime_state.held_lease, attempt.record.nonce)
    raise CoordinationRefused(f"the coordinator rejected the transaction at operation {result.operation} ({result.reason})")


async def _apply_commit(context: ExecutorContext, record: LeaseRecord, index: int, sent_at: Instant) -> None:
    """Apply a committed lease write: count the lease from `sent_at`, save the high-water mark, and arm the fences."""
    runtime_state = context.runtime_state
    runtime_state.committed_index = max(runtime_state.committed_index, index)
    if runtime_state.is_outdated(record):
        raise CoordinationRefused("ignored a late reply because the lease has changed since")
    now = context.clock.now()
    held_lease = runtime_state.held_lease
    if held_lease is not None and held_lease.epoch == record.epoch:
        runtime_state.held_lease = lease.reconcile(held_lease, record, index)
    else:
        runtime_state.held_lease = HeldLease(record, index, _require_session(context), confirmed_sent_at=sent_at, acquired_at=now)
    runtime_state.highest_seen = max(runtime_state.highest_seen, HighWaterMark(record.epoch, record.sequence))
    await context.persistent_state.note_seen(record.epoch, record.sequence)
    await arm_fences(context)
    if runtime_state.held_lease is not None:
        with contextlib.suppress(StorageError):  # extra records on disk only make failsafe mode require more promises
            await context.persistent_state.note_record_confirmed(runtime_state.held_lease)


async def arm_fences(context: ExecutorContext) -> None:
    """Pass the lease's deadline to the watchdog, and then pass the deadline that it acknowledged to the kernel fence and the VIPs.

    If the watchdog does not acknowledge it, the previous deadline stays in force. It acknowledges none for a suspended service.
    """
    held_lease = context.runtime_state.held_lease
    if held_lease is None or held_lease.deadline is None or held_lease.record.state is not LeaseState.HELD:
        return
    if not await _arm_watchdog(context, held_lease.epoch, held_lease.deadline, held_lease.record.nonce):
        return
    deadline = context.effective_deadline
    has_watchdog = FenceLayer.WATCHDOG in context.runtime_state.group.required_fences
    if context.kernel is not None and (context.runtime_state.fences.paused if has_watchdog else _stays_paused(context)):
        await context.kernel.open_permanently()
    elif context.kernel is not None and deadline is not None:
        await context.kernel.arm(held_lease.epoch, deadline)
    await renew_vips(context)
    await _allow_suspension(context, held_lease.epoch)


async def _allow_suspension(context: ExecutorContext, epoch: int) -> None:
    """Ask the watchdog to suspend the running primary at its deadline instead of killing it, unless it has agreed or just refused."""
    runtime_state = context.runtime_state
    fences = runtime_state.fences
    spared = runtime_state.service.replica_peers
    has_agreed = (fences.suspendable_epoch, fences.spared_peers) == (epoch, spared)
    is_guarded = fences.armed_epoch == epoch and not fences.paused and runtime_state.service.state is ServiceState.PRIMARY
    if context.watchdog is None or not is_guarded or has_agreed or not isinstance(context.service, SupportsSuspension):
        return
    now = context.clock.now()
    if runtime_state.suspension_retry_at is not None and not has_passed(runtime_state.suspension_retry_at, now):
        return
    try:
        await context.watchdog.allow_suspension(runtime_state.group.name, epoch, SUSPENSION_LIMIT_S, spared, HAND_OVER_TIMEOUT_S)
    except WatchdogError:
        runtime_state.suspension_retry_at = now.after(SUSPENSION_RETRY_S)
        return
    if runtime_state.fences.armed_epoch == epoch:
        runtime_state.fences = replace(runtime_state.fences, suspendable_epoch=epoch, spared_peers=spared)


async def _arm_watchdog(context: ExecutorContext, epoch: int, deadline: Instant, nonce: str) -> bool:
    """Move the watchdog's deadline, or pause it. Return whether it acknowledged; True if no watchdog is required."""
    runtime_state = context.runtime_state
    if FenceLayer.WATCHDOG not in runtime_state.group.required_fences:
        return True
    if context.watchdog is None:
        return False
    try:
        if can_disarm(context) and await _pause_watchdog(context, context.watchdog, epoch):
            return True
        armed = await context.watchdog.hand_over(runtime_state.group.name, epoch, deadline, nonce, HAND_OVER_TIMEOUT_S)
    except WatchdogError as error:
        runtime_state.fences = replace(runtime_state.fences, watchdog_refusal=str(error), watchdog_alive=context.watchdog.alive)
        return False
    runtime_state.fences = replace(
        runtime_state.fences,
        watchdog_alive=True,
        armed_epoch=armed.epoch,
        armed_deadline=armed.deadline,
        watchdog_refusal="",
        paused=False,
    )
    return True


async def _pause_watchdog(context: ExecutorContext, watchdog: Watchdog, epoch: int) -> bool:
    """Pause the watchdog, and return whether it accepted.

    It may refuse because its disk is full or no deadline is armed. The caller must then send it the new deadline instead.
    """
    runtime_state = context.runtime_state
    try:
        await watchdog.pause(runtime_state.group.name, epoch)
    except WatchdogError:
        if runtime_state.fences.paused:
            raise
        return False
    runtime_state.fences = replace(runtime_state.fences, watchdog_refusal="", paused=True)
    return True


def _stays_paused(context: ExecutorContext) -> bool:
    """Return whether the pause is committed, no renewal that ends it is in flight, and no resume has been requested."""
    held_lease = context.runtime_state.held_lease
    reading = context.runtime_state.reading
    if held_lease is None or reading is None:
        return False
    return held_lease.stays_paused and not any(intent.kind is IntentKind.RESUME for intent in reading.intents)


def can_disarm(context: ExecutorContext) -> bool:
    """Return whether the fences may be disarmed for a pause.

    They may once every live voter has seen the pause. From then on, only a resume arms them again.
    """
    runtime_state = context.runtime_state
    reading = context.runtime_state.reading
    held_lease = runtime_state.held_lease
    now = context.clock.now()
    renew_s = runtime_state.group.renew_s
    if held_lease is None or reading is None or not _stays_paused(context):
        return False
    if runtime_state.fences.paused:
        return True
    live_voters = [
        member for name, member in reading.members.items() if name in runtime_state.group.voters and is_fresh(member, renew_s, now)
    ]
    return bool(live_voters) and all(member.paused_epoch == held_lease.epoch for member in live_voters)


def lease_time_left_s(context: ExecutorContext) -> float | None:
    """Return the time left of this node's lease, or None if it has none. Used for the agent's last log line."""
    deadline = context.effective_deadline
    return None if deadline is None else remaining_s(deadline, context.clock.now())


def shutdown_warning(context: ExecutorContext) -> str | None:
    """Return a warning about what happens if this agent does not restart, or None if this node is not the leader."""
    runtime_state = context.runtime_state
    held_lease = context.runtime_state.held_lease
    if held_lease is None:
        return None
    if held_lease.record.paused and runtime_state.fences.paused:
        return f"this node is the leader of {runtime_state.group.name}, which is paused; no failover or fencing happens until it is resumed"
    left_s = lease_time_left_s(context) or 0.0
    return (
        f"this node is the leader of {runtime_state.group.name}; "
        f"it will be fenced in {left_s:.1f} s and the group will fail over unless the "
        "agent restarts before then"
    )
