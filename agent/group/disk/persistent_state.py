"""The executors' interface to a group's persistent state. All but the high-water mark is durable BEFORE anything is sent."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

from agent.decision import failsafe
from agent.decision.command import HookRole
from agent.decision.failsafe import KeptPromise
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import LeaseRecord, Tenure
from agent.decision.view import LastHookRun
from agent.group.disk.state_folder import GroupState, OwnPromotion, SentVote, TakeoverIntent, Writer
from agent.toolkit.files import PerhapsWritten, StorageError


class Folder(Protocol):
    """Storage for the groups' states (state_folder.StateFolder)."""

    @property
    def writer(self) -> Writer: ...
    def load(self, group: str) -> GroupState: ...
    async def save(self, group: str, state: GroupState, durable: bool) -> bool: ...


class PersistentGroupState:
    """One group's state in the node's state directory. A change that could not be written is not applied in memory either."""

    _is_in_doubt = False
    """Whether the disk may hold something else than `state`."""

    def __init__(self, folder: Folder, group: str) -> None:
        self._folder = folder
        self._group = group
        self._turn = asyncio.Lock()
        self.state: GroupState = folder.load(group)
        self._promises: tuple[object, ...] | None = None

    async def note_seen(self, epoch: int, sequence: int, promises: tuple[object, ...] | None = None) -> None:
        """Keep the height of the record: durably when its epoch is new or what it promises is something else; else it is worth no fsync.

        (Coordination restored from before a change of the set would have a member chosen that lacks what was acknowledged since; from
        before a pause, or longer terms, it would have a holder taken for dead that still leads.)
        """
        mark = HighWaterMark(epoch, sequence)
        highest = self.state.highest
        if mark <= highest:
            return
        differs = promises is not None and promises != self._promises
        await self._save(lambda state: _seen(state, mark), durable=epoch > highest.epoch or differs)
        if differs:
            self._promises = promises

    async def note_store(self, identity: str) -> None:
        """Keep the identity of the coordinator's store."""
        await self._save(lambda state: replace(state, coordinator=identity))

    async def adopt_store(self, identity: str, recovered_epoch: int, forgets_below: int) -> None:
        """A recovery has chosen this store. Votes and takeovers against epochs below `forgets_below` were sent to another one."""
        site = self.state.site

        def adopted(state: GroupState) -> GroupState:
            if state.site != site:
                return state
            vote = None if state.vote is None or state.vote.epoch < forgets_below else state.vote
            takeover = None if state.takeover is None or state.takeover.epoch <= forgets_below else state.takeover
            return replace(
                state, coordinator=identity, recovered_epoch=max(state.recovered_epoch, recovered_epoch), vote=vote, takeover=takeover
            )

        await self._save(adopted)

    async def note_move_consent(self, epoch: int) -> None:
        """This node is about to consent to a move that begins `epoch`; 0: that move has failed."""
        await self._save(lambda state: replace(state, move_epoch=epoch))

    async def note_move(self, site: str) -> None:
        """This node is about to use the other site's coordinator."""
        await self._save(lambda state: replace(state, site=site, coordinator=None, vote=None, takeover=None, kept_records=()))

    async def note_joined(self, epoch: int) -> None:
        """The local data is about to become part of the history that an override began in `epoch`."""
        await self._save(lambda state: replace(state, joined_epoch=max(state.joined_epoch, epoch)))

    async def note_takeover(self, record: LeaseRecord, over_index: int) -> None:
        """A takeover is about to be sent: until its index is seen gone it counts as done. A promise that would forbid it is over."""
        intent = TakeoverIntent(record.epoch, over_index)
        await self._save(
            lambda state: replace(state, takeover=intent, promise=None, kept_records=failsafe.kept_with(state.kept_records, record))
        )

    async def note_vote(self, vote: SentVote) -> None:
        """A vote is about to be sent. When it is `down`, a promise that would forbid it is over."""
        await self._save(lambda state: replace(state, vote=vote, promise=None if vote.down else state.promise))

    async def vote_committed(self, vote: SentVote) -> None:
        """What this node says of the leader is known again."""
        await self._save(lambda state: replace(state, vote=vote) if state.vote == replace(vote, settled=False) else state)

    async def vote_read(self, sent: SentVote, read: SentVote) -> None:
        """What was sent is decided: the vote was read. Not when another one was sent meanwhile."""
        await self._save(lambda state: replace(state, vote=read) if state.vote == sent else state)

    async def note_promise(self, promise: KeptPromise) -> None:
        """A promise is about to be given. The next ones like it write nothing: what is on disk counts anew from each start."""
        highest = HighWaterMark(promise.epoch, 0)
        await self._save(lambda state: replace(_raised(state, highest), promise=promise))

    async def loss_is_over(self) -> None:
        """Nothing that was said before the state folder was lost can count any more."""
        await self._save(lambda state: replace(state, lost=False))

    async def note_record(self, record: LeaseRecord) -> None:
        """A lease record is about to be sent. Only one with other voters or terms costs a write."""
        await self._save(lambda state: replace(state, kept_records=failsafe.kept_with(state.kept_records, record)))

    async def record_confirmed(self, tenure: Tenure) -> None:
        """The own lease stands by `tenure.record`: what was sent before it is done with."""
        await self._save(lambda state: replace(state, kept_records=failsafe.kept_after(state.kept_records, tenure)))

    async def note_promotion(self, epoch: int, timeline: int) -> None:
        """A promotion is about to begin, or its timeline is known by now."""
        mine = OwnPromotion(epoch, timeline)

        def with_it(state: GroupState) -> GroupState:
            kept = tuple(p for p in state.own_promotions if p.epoch != epoch or p.timeline < timeline)
            return state if mine in state.own_promotions else replace(state, own_promotions=(*kept, mine))

        await self._save(with_it)

    async def forget_promotions(self) -> None:
        """The data was replaced by a copy. A timeline with the number of one of its own promotions is now the leader's."""
        await self._save(lambda state: replace(state, own_promotions=()))

    async def note_took_writes(self) -> None:
        """A service that takes writes before the first lease is about to be stopped: afterwards nothing else tells whose data counts."""
        await self._save(lambda state: replace(state, took_writes=True))

    async def note_shared(self, shared: str) -> str:
        """Keep the shared terms that the file says now; answers those of before. A disk that refuses only forgets them."""
        with contextlib.suppress(StorageError):
            await self._save(lambda state: state if state.shared == shared else replace(state, shared=shared, shared_before=state.shared))
        return self.state.shared_before

    async def note_told(self, epoch: int, role: HookRole) -> None:
        """The hooks were told, and ended well."""
        await self._save(lambda state: replace(state, told=LastHookRun(epoch, role)))

    @property
    def told(self) -> LastHookRun | None:
        """What the hooks were told last."""
        return self.state.told

    @property
    def own_timelines(self) -> tuple[tuple[int, int], ...]:
        return tuple((p.epoch, p.timeline) for p in self.state.own_promotions)

    @property
    def is_of_this_boot(self) -> bool:
        """Whether the state was written since the machine started."""
        return not self.state.lost and self.state.writer is not None and self.state.writer.boot == self._folder.writer.boot

    async def _save(self, change: Callable[[GroupState], GroupState], *, durable: bool = True) -> None:
        """One change after the other, so that none is lost. What is so already is not written again, unless the disk may say otherwise.

        (A vote whose writing was given up may still have landed, and taken an earlier promise off the disk.)
        """
        async with self._turn:
            state = change(self.state)
            in_doubt = self._is_in_doubt
            if state == self.state and not (in_doubt and durable):
                return
            self._is_in_doubt = in_doubt or durable
            try:
                await self._folder.save(self._group, state, durable)
            except StorageError as error:
                self._is_in_doubt = in_doubt or isinstance(error, PerhapsWritten)
                raise
            self.state = state
            self._is_in_doubt = in_doubt and not durable


def _seen(state: GroupState, mark: HighWaterMark) -> GroupState:
    """A record of the epoch that an own takeover would begin is read: that takeover has happened, or it never will."""
    done = state.takeover is not None and mark.epoch >= state.takeover.epoch
    return replace(_raised(state, mark), takeover=None if done else state.takeover)


def _raised(state: GroupState, mark: HighWaterMark) -> GroupState:
    return replace(state, highest=max(state.highest, mark), joined_epoch=state.joined_epoch or state.highest.epoch or mark.epoch)
