"""Failsafe mode, voter side: promises the leader not to replace it, and persists the promise before replying.

A promise excludes both a vote and a takeover, in every interleaving. All three run on one event loop. Each sets its own mark in memory and
checks the other's with no `await` in between, and before its disk write begins. A vote marks `GroupRuntimeState.own_vote`, a takeover
`undecided_takeover_index`, and this module `promise`. The second one therefore sees the first one's mark and refuses, however slow the disk
is. A mark is cleared only when a read, a commit or elapsed time proves it obsolete.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace

from agent.decision.context import UNREACHABLE_AFTER_PERIODS
from agent.decision.failsafe import VoterState, is_in_force, new_promise, refusal_reason
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import LeaseRecord, LeaseState
from agent.decision.promise import Promise, PromiseReply, PromiseRequest, StoredPromise
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.group.site_reading import SiteReading
from agent.toolkit.clock import Clock
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant, observer_elapsed_s


class FailsafeVoter:
    """Handles the failsafe requests that this node receives for one group."""

    def __init__(self, runtime_state: GroupRuntimeState, persistent_state: PersistentGroupState, clock: Clock) -> None:
        self._runtime_state = runtime_state
        self._persistent_state = persistent_state
        self._clock = clock

    async def handle_request(self, request: PromiseRequest) -> PromiseReply:
        """Give a failsafe acknowledgement, or reply with the reason for refusing.

        An acknowledgement is in force and saved to disk before this returns, so it survives a crash.
        """
        runtime_state = self._runtime_state
        now = self._clock.now()
        runtime_state.note_failsafe_request(request, now)
        if request.recovered_epoch:
            await self._note_recovery(request.recovered_epoch)
            return self._reply(request, "the notice was received")
        voter = voter_state(runtime_state, request.epoch, now)
        reason = refusal_reason(request, voter, now)
        if reason:
            return self._reply(request, reason)
        # There must be no await between the check above and setting the mark. See the module docstring.
        promise = new_promise(request, runtime_state.promise, runtime_state.group.terms, _current_record(runtime_state), now)
        runtime_state.promise = promise
        runtime_state.highest_seen = max(runtime_state.highest_seen, HighWaterMark(request.epoch, 0))
        stored_promise = promise.stored_form
        assert stored_promise is not None
        try:
            await self._persistent_state.note_promise(stored_promise)
        except StorageError as error:
            return self._reply(request, str(error))
        return replace(self._reply(request, self._confirm(promise)), is_conditional=voter.went_back)

    async def _note_recovery(self, epoch: int) -> None:
        """Handle the notice of a recovery: distrust every earlier epoch. A primary on this node loses its lease, and is fenced."""
        runtime_state = self._runtime_state
        mark = HighWaterMark(epoch, 0)
        if runtime_state.highest_seen < mark:
            runtime_state.highest_seen = mark
            runtime_state.held_lease = None
            runtime_state.went_back = True
        with contextlib.suppress(StorageError):  # the leader repeats the notice
            await self._persistent_state.note_seen(epoch, 0)

    def _confirm(self, promise: Promise) -> str:
        """Start the binding period of the saved failsafe acknowledgement now, as the reply is about to be sent.

        Return "", or a reason for refusing if its epoch ended while it was being saved.
        """
        current = self._runtime_state.promise
        if current is None or current.epoch != promise.epoch:
            return "the epoch ended while the acknowledgement was being saved"
        self._runtime_state.promise = replace(current, wait_s=max(current.wait_s, promise.wait_s), since=self._clock.now())
        return ""

    def _reply(self, request: PromiseRequest, reason: str) -> PromiseReply:
        return PromiseReply(self._runtime_state.node, request.group, request.epoch, request.nonce, promised=not reason, reason=reason)


def voter_state(runtime_state: GroupRuntimeState, epoch: int, now: Instant) -> VoterState:
    """Return the current facts about this node that could forbid a failsafe acknowledgement in `epoch`."""
    last_read_at = runtime_state.observed_times.last_read_at
    return VoterState(
        node=runtime_state.node,
        is_leader=runtime_state.held_lease is not None,
        highest_epoch=runtime_state.highest_seen.epoch,
        has_recent_read=last_read_at is not None
        and observer_elapsed_s(last_read_at, now) <= UNREACHABLE_AFTER_PERIODS * runtime_state.group.renew_s,
        record=_current_record(runtime_state),
        went_back=runtime_state.went_back or runtime_state.is_foreign_store,
        has_pending_takeover=runtime_state.undecided_takeover_index is not None,
        has_pending_vote=runtime_state.is_vote_outstanding(epoch),
        has_lost_state=runtime_state.lost_since is not None,
        voted_out_since=runtime_state.voted_out_since,
        patience_s=runtime_state.group.patience_s,
        standbys=runtime_state.live_standbys(now),
        has_duplicate_name=runtime_state.node in runtime_state.duplicate_names(now),
    )


def _current_record(runtime_state: GroupRuntimeState) -> LeaseRecord | None:
    return None if runtime_state.reading is None else runtime_state.reading.lease.record


async def store_promise_in_advance(runtime_state: GroupRuntimeState, persistent_state: PersistentGroupState, now: Instant) -> None:
    """Store the acknowledgement that the current leader may request. Consul often stalls because of storage that this node uses too.

    It binds this node only once it is given, or after a restart of the agent, which cannot know whether it was.
    """
    promise = _expected_promise(runtime_state, now)
    if promise is not None:
        with contextlib.suppress(StorageError):
            await persistent_state.note_promise(promise)


def _expected_promise(runtime_state: GroupRuntimeState, now: Instant) -> StoredPromise | None:
    """Return the acknowledgement that this node would give to the recorded leader now, or None if it would refuse."""
    record = _current_record(runtime_state)
    group = runtime_state.group
    if record is None or record.state is not LeaseState.HELD or not group.failsafe or runtime_state.node not in record.voters:
        return None
    request = PromiseRequest(group.name, record.epoch, "", record.holder, record.longest_wait_s)
    if refusal_reason(request, voter_state(runtime_state, record.epoch, now), now):
        return None
    given = runtime_state.promise
    if given is not None and is_in_force(given, group.terms, record, now):
        return None  # the stored form of an acknowledgement that is binding must not be replaced
    return new_promise(request, None, group.terms, record, now).stored_form


def restore_saved_state(runtime_state: GroupRuntimeState, state: GroupState, now: Instant) -> None:
    """Initialise the runtime state from the state that was saved on disk.

    A saved failsafe acknowledgement is binding for its full duration again, because the time at which the previous process gave it is not
    known.
    """
    runtime_state.own_vote = state.vote
    runtime_state.saved_timeline = state.last_timeline
    runtime_state.joined_epoch = state.joined_epoch or state.highest.epoch
    runtime_state.undecided_takeover_index = None if state.takeover is None else state.takeover.over_index
    if (sites := runtime_state.group.sites) is not None and sites.active is not None:
        active_site = state.site if state.site in sites.of.values() else sites.active
        runtime_state.group = runtime_state.group.with_active_site(active_site)
        runtime_state.move_epoch = state.move_epoch
        runtime_state.standby_site = SiteReading(min({*sites.of.values()} - {active_site}))
    if state.lost:
        runtime_state.lost_since = now
        runtime_state.promise = Promise(None, "", runtime_state.group.terms.takeover_wait_s, now)
    elif state.promise is not None:
        runtime_state.promise = Promise(state.promise.epoch, state.promise.holder, state.promise.wait_s, now)


async def save_settled_vote(runtime_state: GroupRuntimeState, persistent_state: PersistentGroupState) -> None:
    """Save this node's vote as read back from the coordinator, once that read shows the outcome of the last vote sent.

    If saving fails, the outcome stays marked as uncertain on disk.
    """
    sent = persistent_state.state.vote
    read = runtime_state.own_vote
    if sent is None or sent.settled or read is None or not read.settled or read.over_index <= sent.over_index:
        return
    with contextlib.suppress(StorageError):
        await persistent_state.note_vote_read(sent, read)


async def clear_lost_mark_if_safe(runtime_state: GroupRuntimeState, persistent_state: PersistentGroupState, now: Instant) -> None:
    """Clear the flag for a lost state directory, once nothing that this node did before the loss can count any more.

    That covers its failsafe acknowledgements, votes and takeovers.
    """
    if runtime_state.can_clear_lost_mark(now):
        await persistent_state.clear_lost_mark()
        runtime_state.lost_since = None
