"""The executors' interface to a group's persistent state. All but the high-water mark is durable before anything is sent."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

from agent.decision import failsafe
from agent.decision.command import HookRole
from agent.decision.high_water_mark import INITIAL_MARK, HighWaterMark
from agent.decision.lease import HeldLease, LeaseRecord
from agent.decision.promise import StoredPromise
from agent.decision.view import LastHookRun
from agent.group.disk.state_directory import GroupState, OwnPromotion, SentVote, TakeoverIntent, Writer
from agent.toolkit.files import StorageError, WriteOutcomeUnknown


class StateStorage(Protocol):
    """Storage for the groups' states, implemented in state_directory.py."""

    @property
    def writer(self) -> Writer: ...
    def load(self, group: str) -> GroupState: ...
    async def save(self, group: str, state: GroupState, durable: bool) -> bool: ...


class PersistentGroupState:
    """One group's state in the node's state directory. A change that could not be written is not applied in memory either."""

    _is_in_doubt = False
    """Whether the disk may hold a different state than `state`, because a write has an unknown outcome."""

    def __init__(self, storage: StateStorage, group: str) -> None:
        self._storage = storage
        self._group = group
        self._lock = asyncio.Lock()
        self.state: GroupState = storage.load(group)
        self._promise_on_disk = self.state.promise
        """The failsafe acknowledgement that is on disk whatever the outcome of any unfinished write."""
        self._synced_mark = INITIAL_MARK
        self._saved_guarantees: tuple[object, ...] | None = None

    async def note_seen(self, epoch: int, sequence: int, guarantees: tuple[object, ...] | None = None, timeline: int = 0) -> None:
        """Save the highest lease epoch and sequence that this node has seen (its high-water mark).

        The file is synced to disk only if the epoch is new or `guarantees` have changed. Those changes must survive a crash, so that a
        restore of the coordinator is detected. A coordinator restored to before a change of the sync set would elect a member that lacks
        acknowledged writes. A coordinator restored to before a pause or an increase of the timeouts would let a running leader be presumed
        dead. A higher `timeline` is synced too, so that its number is not used again if the coordinator is lost.
        """
        mark = HighWaterMark(epoch, sequence)
        highest = self.state.highest
        if mark <= highest:
            return
        has_changed = guarantees is not None and guarantees != self._saved_guarantees
        is_durable = epoch > highest.epoch or has_changed or timeline > self.state.seen_timeline
        await self._save(lambda state: _with_seen_record(state, mark, timeline), durable=is_durable)
        if has_changed:
            self._saved_guarantees = guarantees

    async def sync_high_water_mark(self) -> None:
        """Make the high-water mark durable, so that a power failure does not erase the evidence of a restored coordinator."""
        mark = self.state.highest
        if mark > self._synced_mark:
            await self._save(lambda state: state, is_forced=True)
            self._synced_mark = mark

    async def note_store(self, identity: str) -> None:
        """Save the identity of the coordinator's store."""
        await self._save(lambda state: replace(state, coordinator=identity))

    async def adopt_store(self, identity: str, recovered_epoch: int, forget_below_epoch: int) -> None:
        """Save the identity of the coordinator's store that a recovery has chosen.

        Saved votes and takeovers against epochs below `forget_below_epoch` are dropped, because they were sent to another store.
        """
        site = self.state.site

        def adopt(state: GroupState) -> GroupState:
            if state.site != site:
                return state
            vote = None if state.vote is None or state.vote.epoch < forget_below_epoch else state.vote
            takeover = None if state.takeover is None or state.takeover.epoch <= forget_below_epoch else state.takeover
            return replace(
                state, coordinator=identity, recovered_epoch=max(state.recovered_epoch, recovered_epoch), vote=vote, takeover=takeover
            )

        await self._save(adopt)

    async def note_move_consent(self, epoch: int) -> None:
        """Record that this node is about to consent to moving the group to the other site, where it will begin `epoch`.

        An epoch of 0 records that the move has failed.
        """
        await self._save(lambda state: replace(state, move_epoch=epoch))

    async def note_move(self, site: str) -> None:
        """Record that this node is about to use the other site's coordinator."""
        await self._save(lambda state: replace(state, site=site, coordinator=None, vote=None, takeover=None, kept_records=()))

    async def note_joined(self, epoch: int) -> None:
        """Record that the local data is about to join the history that began with an operator's failover or recovery in `epoch`."""
        await self._save(lambda state: replace(state, joined_epoch=max(state.joined_epoch, epoch)))

    async def note_takeover(self, record: LeaseRecord, over_index: int) -> None:
        """Record that a takeover of the lease is about to be sent, and clear this node's expired failsafe acknowledgement.

        The takeover is assumed to have committed until a read shows that the lease key no longer has the index `over_index`.
        """
        intent = TakeoverIntent(record.epoch, over_index)
        await self._save(
            lambda state: replace(
                state, takeover=intent, promise=None, kept_records=failsafe.records_to_store_before(state.kept_records, record)
            )
        )

    async def note_vote(self, vote: SentVote) -> None:
        """Record that a vote is about to be sent.

        A `down` vote also clears this node's expired failsafe acknowledgement, which would have forbidden the vote.
        """
        await self._save(lambda state: replace(state, vote=vote, promise=None if vote.down else state.promise))

    async def note_vote_committed(self, vote: SentVote) -> None:
        """Record that the vote has committed, unless another one has been sent since."""
        await self._save(lambda state: replace(state, vote=vote) if state.vote == replace(vote, settled=False) else state)

    async def note_vote_read(self, sent: SentVote, read: SentVote) -> None:
        """Replace the saved vote `sent` with `read`, the vote read back from the coordinator, unless a newer vote has been sent since."""
        await self._save(lambda state: replace(state, vote=read) if state.vote == sent else state)

    async def note_promise(self, promise: StoredPromise) -> None:
        """Record that a failsafe acknowledgement is about to be given.

        If the disk has one for the same leader that lasts at least as long, this returns at once, even while the disk hangs. After a
        restart, a stored acknowledgement is binding for its full duration again.
        """
        stored = self._promise_on_disk
        if stored is not None and (stored.epoch, stored.holder) == (promise.epoch, promise.holder) and stored.wait_s >= promise.wait_s:
            return
        highest = HighWaterMark(promise.epoch, 0)
        await self._save(lambda state: replace(_with_high_water_mark(state, highest), promise=promise))

    async def clear_lost_mark(self) -> None:
        """Record that no vote, takeover or failsafe acknowledgement from before the loss of the state directory can count any more."""
        await self._save(lambda state: replace(state, lost=False))

    async def note_record(self, record: LeaseRecord) -> None:
        """Record that a lease record is about to be sent. This writes to disk only if its voters or timeouts are new."""
        await self._save(lambda state: replace(state, kept_records=failsafe.records_to_store_before(state.kept_records, record)))

    async def note_record_confirmed(self, held_lease: HeldLease) -> None:
        """Record that `held_lease.record` has committed, and drop the records that were sent before it."""
        await self._save(lambda state: replace(state, kept_records=failsafe.records_to_store_after(state.kept_records, held_lease)))

    async def note_promotion(self, epoch: int, timeline: int) -> None:
        """Record that a promotion is about to begin, or that its timeline is now known."""
        promotion = OwnPromotion(epoch, timeline)

        def add_promotion(state: GroupState) -> GroupState:
            others = tuple(past for past in state.own_promotions if past.epoch != epoch or past.timeline < timeline)
            return state if promotion in state.own_promotions else replace(state, own_promotions=(*others, promotion))

        await self._save(add_promotion)

    async def forget_promotions(self) -> None:
        """Forget this node's promotions after its data was replaced by a copy. Timelines with those numbers are now the leader's."""
        await self._save(lambda state: replace(state, own_promotions=()))

    async def note_took_writes(self) -> None:
        """Record that the service was the primary before the bootstrap. Once it is stopped, nothing else shows whose data counts."""
        await self._save(lambda state: replace(state, took_writes=True))

    async def note_shared_settings(self, shared: str) -> str:
        """Save the summary of the currently configured shared settings, and return the previous one. A failed write is ignored."""
        with contextlib.suppress(StorageError):
            await self._save(lambda state: state if state.shared == shared else replace(state, shared=shared, shared_before=state.shared))
        return self.state.shared_before

    async def note_hook_run(self, epoch: int, role: HookRole) -> None:
        """Record that the hooks for this epoch and role have run successfully."""
        await self._save(lambda state: replace(state, told=LastHookRun(epoch, role)))

    @property
    def is_saving(self) -> bool:
        return self._lock.locked()

    @property
    def last_hook_run(self) -> LastHookRun | None:
        """The epoch and role for which the hooks last ran."""
        return self.state.told

    @property
    def own_timelines(self) -> tuple[tuple[int, int], ...]:
        return tuple((past.epoch, past.timeline) for past in self.state.own_promotions)

    @property
    def is_from_this_boot(self) -> bool:
        """Whether the state was written during the current boot."""
        return not self.state.lost and self.state.writer is not None and self.state.writer.boot == self._storage.writer.boot

    async def _save(self, change: Callable[[GroupState], GroupState], *, durable: bool = True, is_forced: bool = False) -> None:
        """Apply and save one change at a time, so that none is lost. An unchanged state is written only if the disk may differ from it.

        For example, a vote whose write timed out may still have reached the disk, and erased an earlier promise there.
        """
        async with self._lock:
            state = change(self.state)
            in_doubt = self._is_in_doubt
            if state == self.state and not is_forced and not (in_doubt and durable):
                self._promise_on_disk = self._promise_on_disk if in_doubt else state.promise
                return
            self._is_in_doubt = in_doubt or durable
            if state.promise != self._promise_on_disk:
                self._promise_on_disk = None
            try:
                await self._storage.save(self._group, state, durable)
            except StorageError as error:
                self._is_in_doubt = in_doubt or isinstance(error, WriteOutcomeUnknown)
                raise
            self.state = state
            self._is_in_doubt = in_doubt and not durable
            if not self._is_in_doubt:
                self._promise_on_disk = state.promise


def _with_seen_record(state: GroupState, mark: HighWaterMark, timeline: int) -> GroupState:
    """Return the state with `mark` as the highest lease epoch and sequence seen, if it is higher than the previous value.

    A pending takeover is dropped once its epoch has been reached, because it has then either committed or never will.
    """
    is_takeover_decided = state.takeover is not None and mark.epoch >= state.takeover.epoch
    takeover = None if is_takeover_decided else state.takeover
    return replace(_with_high_water_mark(state, mark), takeover=takeover, seen_timeline=max(state.seen_timeline, timeline))


def _with_high_water_mark(state: GroupState, mark: HighWaterMark) -> GroupState:
    return replace(state, highest=max(state.highest, mark), joined_epoch=state.joined_epoch or state.highest.epoch or mark.epoch)
