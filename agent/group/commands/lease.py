"""Executors of the commands that write the lease. No other code sends a lease transaction.

This order prevents two holders:
- An attempt is recorded BEFORE it is sent, and its send time dates the lease.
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
    """Write the first record, or make a lost key anew under the live deadline.

    A service that runs as its operator started it goes on: the watchdog guards it before anybody can count on the record.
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
        # whatever was said before spoke of epochs of a lease that is gone; a holder never votes, so nothing else would ever settle it
        await tools.remembered.loss_is_over()
        tools.knowledge.lost_since = None
    return f"bootstrapped the group in epoch {record.epoch}" if command.is_first else "recreated the missing lease key"


async def _index_of_what_arrived(tools: ExecutorContext, record: LeaseRecord, error: CoordinationError) -> int:
    """A first record around a service that runs may be there although nobody said so. Raises `error` when it is not.

    After a refusal it never will be, for the words that it was built upon have changed: the service is left as it ran.
    """
    await tools.refresh_reading()
    found = None if tools.knowledge.reading is None else tools.knowledge.reading.lease
    if found is not None and found.entry is not None and found.record is not None and found.record.nonce == record.nonce:
        return found.entry.index
    if isinstance(error, CoordinationRefused):
        await tools.release_watchdog()
    raise error


def _above_all_seen(tools: ExecutorContext, record: LeaseRecord) -> LeaseRecord:
    """The record with a sequence that nobody has read before.

    A restarted holder knows its lease by its disk, or by a reading of before the last write of its earlier life arrived. Numbered on from
    there, the key that it makes anew would be taken for the past come back, or for a lease that stands still. That life may have sent as
    many renewals as a tenure remembers over the last that it noted, and as many again over one of them.
    """
    tenure = tools.knowledge.tenure
    high = tools.knowledge.high
    if tenure is None or tenure.dated is not None or high.epoch != record.epoch:
        return record
    return replace(record, sequence=max(record.sequence, high.sequence + 2 * lease.MAX_ATTEMPTS + 1))


async def renew_lease(tools: ExecutorContext, command: RenewLease) -> str:
    """Renew over what was written last; under a new session when the old one ended."""
    wanted = command.record
    refused = None
    try:
        await tools.remembered.note_record(wanted)
    except StorageError as error:  # a full disk keeps the changes back, not the lease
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
    """Give the lease up. The service stays down in this epoch from here on, whatever the answer."""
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
    """Take the lease over from the record last seen. The intent is on disk before it is sent."""
    record = _named(tools, command.record)
    knowledge = tools.knowledge
    _refuse_when_promised(tools, command)
    closing = order_closing(tools, command.order, record)
    knowledge.undecided_takeover_index = command.over.index  # no await since the look at the promise, and before the disk: failsafe.py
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
    """A promise may have been given since the decision. It is no promise to take nothing back from oneself."""
    over = lease.decode_record(command.over.value)
    if over.holder != tools.knowledge.node and not over.is_vacant:
        tools.refuse_when_bound(over.epoch)


def _tenure(tools: ExecutorContext, command: Command) -> Tenure:
    """The own lease of the command's epoch. Raises when it went away since the decision."""
    tenure = tools.knowledge.tenure
    if tenure is None or tenure.epoch != command.epoch:
        raise CoordinationRefused(f"this node no longer holds the lease of epoch {command.epoch}")
    return tenure


def _refuse_without_time(tools: ExecutorContext, command: Command) -> None:
    """No word of any member stands behind a key that is made anew: only the live deadline of its holder does."""
    _tenure(tools, command)
    deadline = tools.owned_deadline
    if deadline is None or has_passed(deadline, tools.clock.now()):
        raise CoordinationRefused(f"cannot recreate the lease key because the lease of epoch {command.epoch} has expired")


def _session(tools: ExecutorContext) -> str:
    if tools.knowledge.session is None:
        raise CoordinationRefused("this node has no coordinator session yet")
    return tools.knowledge.session


def _named(tools: ExecutorContext, record: LeaseRecord) -> LeaseRecord:
    """The record with the name of this very attempt in it."""
    return replace(record, nonce=tools.clock.nonce())


def _remember(tools: ExecutorContext, wanted: LeaseRecord) -> Attempt:
    """Name the attempt, note it in the tenure and take its SENT time, before anything leaves.

    Where as many are undecided as a tenure remembers (a minute without a coordinator), the newest of them is sent once more: under its
    own name, and dated by when it was first sent.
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
    """A lease write that takes longer than two renewals, or than half the ttl, is as good as lost: the next one is sent."""
    group = tools.knowledge.group
    return max(SHORTEST_TIMEOUT_S, min(2 * group.renew_s, group.terms.ttl_s / 2))


async def _send(tools: ExecutorContext, transaction: Transaction, attempt: Attempt) -> int:
    """Run it. After an error it stays undecided, and a reading judges. After a refusal, too, it is forgotten only after a reading.

    What was sent twice, by us or by whoever carried it, may be refused now because it was done before.
    """
    result = await tools.coordinator.transact(transaction, _timeout_s(tools))
    if isinstance(result, Committed):
        return result.index
    await tools.refresh_reading()
    if tools.knowledge.tenure is not None and len(tools.knowledge.tenure.attempts) < lease.MAX_ATTEMPTS:
        tools.knowledge.tenure = lease.without_attempt(tools.knowledge.tenure, attempt.record.nonce)
    raise CoordinationRefused(f"the coordinator rejected the transaction at operation {result.operation} ({result.reason})")


async def _hold(tools: ExecutorContext, record: LeaseRecord, index: int, sent: Instant) -> None:
    """The write is committed: date the tenure by SENT, remember the high water, and hand the deadline over."""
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
        with contextlib.suppress(StorageError):  # more records on disk than are needed only ask for more promises
            await tools.remembered.record_confirmed(knowledge.tenure)


async def hand_over(tools: ExecutorContext) -> None:
    """Give the deadline of the own tenure to what fences by itself: the watchdog, then the kernel what the watchdog acknowledged.

    Without an acknowledgement the deadline of before stays in force.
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
    """Move the watchdog's deadline, or suspend it for a pause. Whether it acknowledged, or need not."""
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
    """Whether the watchdog is suspended. One that refuses (its disk is full, or nothing is armed) needs the new deadline instead."""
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
    """The pause is committed, no renewal that lifts it is in flight, and no resume is requested."""
    tenure = tools.knowledge.tenure
    reading = tools.knowledge.reading
    if tenure is None or reading is None:
        return False
    return tenure.stays_paused and not any(intent.kind is IntentKind.RESUME for intent in reading.intents)


def may_disarm(tools: ExecutorContext) -> bool:
    """A pause disarms the fences once every live voter has confirmed it. From then on only a resume arms them."""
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
    """Seconds left of the own lease, for the agent's last line; None without one."""
    deadline = tools.owned_deadline
    return None if deadline is None else remaining_s(deadline, tools.clock.now())


def farewell(tools: ExecutorContext) -> str | None:
    """What happens if this node's agent does not come back; None: nothing, it does not lead."""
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
