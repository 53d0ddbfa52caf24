"""Failsafe mode, voter side: promises the leader not to replace it, and persists the promise before replying.

A promise excludes both a vote and a takeover, in every interleaving. All three run on one event loop. Each sets its own mark in memory and
checks the other's with no `await` in between, and before its disk write begins. A vote marks `GroupRuntimeState.own_vote`, a takeover
`undecided_takeover_index`, and this module `promise`. The second one therefore sees the first one's mark and refuses, however slow the disk
is. A mark is cleared only when a read, a commit or elapsed time proves it obsolete.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from agent.decision.context import BLIND_PERIODS
from agent.decision.failsafe import Promise, PromiseReply, Question, VoterState, promise_to, why_not_promise
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import LeaseRecord
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.group.site_reading import SiteReading
from agent.toolkit.clock import Clock
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant, observer_elapsed_s


class FailsafeVoter:
    """Handles the failsafe requests that this node receives for one group."""

    def __init__(self, knowledge: GroupRuntimeState, remembered: PersistentGroupState, clock: Clock) -> None:
        self._knowledge = knowledge
        self._remembered = remembered
        self._clock = clock

    async def answer(self, question: Question) -> PromiseReply:
        """Give the promise, or reply with the reason for refusing. On return, a promise is in force and on disk, so it survives a crash."""
        knowledge = self._knowledge
        now = self._clock.now()
        knowledge.hear_leader(question, now)
        if question.recovered_epoch:
            await self._note_recovery(question.recovered_epoch)
            return self._say(question, "the notice was received")
        standing = standing_of(knowledge, question.epoch, now)
        reason = why_not_promise(question, standing, now)
        if reason:
            return self._say(question, reason)
        # There must be no await between the check above and setting the mark. See the module docstring.
        promise = promise_to(question, knowledge.promise, knowledge.group.terms, _record(knowledge), now)
        knowledge.promise = promise
        knowledge.high = max(knowledge.high, HighWaterMark(question.epoch, 0))
        kept = promise.kept
        assert kept is not None
        try:
            await self._remembered.note_promise(kept)
        except StorageError as error:
            return self._say(question, str(error))
        return replace(self._say(question, self._confirm(promise)), is_conditional=standing.went_back)

    async def _note_recovery(self, epoch: int) -> None:
        """Handle the notice of a recovery: distrust every earlier epoch. A primary on this node loses its lease, and is fenced."""
        knowledge = self._knowledge
        mark = HighWaterMark(epoch, 0)
        if knowledge.high < mark:
            knowledge.high = mark
            knowledge.tenure = None
            knowledge.went_back = True
        with contextlib.suppress(StorageError):  # the leader repeats the notice
            await self._remembered.note_seen(epoch, 0)

    def _confirm(self, promise: Promise) -> str:
        """Start the saved promise's period now, at the time of the reply. Return "", or a reason if its epoch ended during the write."""
        current = self._knowledge.promise
        if current is None or current.epoch != promise.epoch:
            return "the epoch ended while the acknowledgement was being saved"
        self._knowledge.promise = replace(current, wait_s=max(current.wait_s, promise.wait_s), since=self._clock.now())
        return ""

    def _say(self, question: Question, reason: str) -> PromiseReply:
        return PromiseReply(self._knowledge.node, question.group, question.epoch, question.nonce, promised=not reason, reason=reason)


def standing_of(knowledge: GroupRuntimeState, epoch: int, now: Instant) -> VoterState:
    """Return the current facts about this node that could forbid a promise in `epoch`."""
    answered = knowledge.sightings.answered
    return VoterState(
        node=knowledge.node,
        leads=knowledge.tenure is not None,
        highest_epoch=knowledge.high.epoch,
        hears=answered is not None and observer_elapsed_s(answered, now) <= BLIND_PERIODS * knowledge.group.renew_s,
        record=_record(knowledge),
        went_back=knowledge.went_back or knowledge.foreign_store,
        takeover_is_out=knowledge.undecided_takeover_index is not None,
        vote_is_out=knowledge.vote_is_out(epoch),
        lost=knowledge.lost_since is not None,
        called_unusable_since=knowledge.called_unusable_since,
        patience_s=knowledge.group.patience_s,
        standbys=knowledge.standbys(now),
        has_namesake=knowledge.node in knowledge.namesakes(now),
    )


def _record(knowledge: GroupRuntimeState) -> LeaseRecord | None:
    return None if knowledge.reading is None else knowledge.reading.lease.record


def recall(knowledge: GroupRuntimeState, state: GroupState, now: Instant) -> None:
    """Initialise the runtime state from disk. A saved promise is binding again in full, because the previous process's times are lost."""
    knowledge.own_vote = state.vote
    knowledge.joined_epoch = state.joined_epoch or state.highest.epoch
    knowledge.undecided_takeover_index = None if state.takeover is None else state.takeover.over_index
    if (known := knowledge.group.sites) is not None and known.active is not None:
        active = state.site if state.site in known.of.values() else known.active
        knowledge.group = knowledge.group.with_active_site(active)
        knowledge.move_epoch = state.move_epoch
        knowledge.standby_site = SiteReading(min({*known.of.values()} - {active}))
    if state.lost:
        knowledge.lost_since = now
        knowledge.promise = Promise(None, "", knowledge.group.terms.takeover_wait_s, now)
    elif state.promise is not None:
        knowledge.promise = Promise(state.promise.epoch, state.promise.holder, state.promise.wait_s, now)


async def settle_vote(knowledge: GroupRuntimeState, remembered: PersistentGroupState) -> None:
    """Save this node's vote as it was read back, once that shows the outcome of the last one sent. If saving fails, it stays uncertain."""
    sent = remembered.state.vote
    read = knowledge.own_vote
    if sent is None or sent.settled or read is None or not read.settled or read.over_index <= sent.over_index:
        return
    with contextlib.suppress(StorageError):
        await remembered.vote_read(sent, read)


async def forget_loss(knowledge: GroupRuntimeState, remembered: PersistentGroupState, now: Instant) -> None:
    """Clear the mark of a lost state directory once no promise, vote or takeover from before the loss can count any more."""
    if knowledge.loss_is_over(now):
        await remembered.loss_is_over()
        knowledge.lost_since = None
