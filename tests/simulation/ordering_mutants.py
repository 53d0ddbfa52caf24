"""Mutants that let an agent both vote against the leader and acknowledge it. Only exploring the order of single steps catches them."""

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.coordination.values import VoteValue, encode
from agent.decision.command import CastVote, Command
from agent.decision.failsafe import new_promise, refusal_reason
from agent.decision.lease import vote_key
from agent.decision.promise import PromiseReply, PromiseRequest
from agent.decision.transaction import Operation, Verb
from agent.group.commands import executor
from agent.group.commands import votes as vote_writer
from agent.group.context import ExecutorContext
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import SentVote
from agent.group.failsafe_voter import FailsafeVoter, voter_state
from tests.simulator.mutants.patching import patch_everywhere, patch_member


def promise_marked_after_disk_write() -> AbstractContextManager[None]:
    async def handle_request(voter: FailsafeVoter, request: PromiseRequest) -> PromiseReply:
        runtime_state = voter._runtime_state
        now = voter._clock.now()
        reason = refusal_reason(request, voter_state(runtime_state, request.epoch, now), now)
        if reason:
            return voter._reply(request, reason)
        promise = new_promise(request, runtime_state.promise, runtime_state.group.terms, None, now)
        assert promise.stored_form is not None
        await voter._persistent_state.note_promise(promise.stored_form)
        runtime_state.promise = promise
        return voter._reply(request, "")

    return patch_member(FailsafeVoter, "handle_request", handle_request)


def promise_not_on_disk() -> AbstractContextManager[None]:
    async def note_promise(persistent_state: PersistentGroupState, promise: object) -> None:
        """Skip saving the failsafe acknowledgement to disk, so that it exists only in memory."""

    return patch_member(PersistentGroupState, "note_promise", note_promise)


def vote_marked_after_disk_write() -> AbstractContextManager[None]:
    async def cast_vote(ctx: ExecutorContext, command: Command) -> str:
        assert isinstance(command, CastVote)
        runtime_state = ctx.runtime_state
        vote = SentVote(command.epoch, command.down, command.expected_index)
        lease_checks = (await vote_writer._check_lease_unchanged(ctx, command.epoch),) if command.down else ()
        if command.down:
            ctx.refuse_if_promised(command.epoch)
        await ctx.persistent_state.note_vote(vote)
        runtime_state.own_vote = vote
        value = encode(VoteValue(command.epoch, command.down, command.evidence))
        key = vote_key(runtime_state.group.name, runtime_state.node)
        await vote_writer.commit(ctx, (*lease_checks, Operation(Verb.CAS, key, index=command.expected_index, value=value)))
        runtime_state.own_vote = replace(vote, settled=True)
        return "voted"

    return patch_everywhere(executor.EXECUTORS, {**executor.EXECUTORS, CastVote: cast_vote})
