"""Rules that keep a vote and a promise apart between two steps of one agent, taken away: only the order of single steps can show them."""

from __future__ import annotations

from contextlib import AbstractContextManager
from dataclasses import replace

from agent.coordination.values import VoteValue, encode
from agent.decision.command import CastVote, Command
from agent.decision.failsafe import PromiseReply, Question, promise_to, why_not_promise
from agent.decision.lease import vote_key
from agent.decision.transaction import Operation, Verb
from agent.group.commands import executor
from agent.group.commands import votes as vote_writer
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import SentVote
from agent.group.failsafe_voter import FailsafeVoter, standing_of
from agent.group.tools import ExecutorContext
from agent.simulation.mutants.patching import everywhere, member


def promise_marked_after_its_disk() -> AbstractContextManager[None]:
    async def answer(desk: FailsafeVoter, question: Question) -> PromiseReply:
        knowledge = desk._knowledge
        now = desk._clock.now()
        reason = why_not_promise(question, standing_of(knowledge, question.epoch, now), now)
        if reason:
            return desk._say(question, reason)
        promise = promise_to(question, knowledge.promise, knowledge.group.terms, None, now)
        assert promise.kept is not None
        await desk._remembered.note_promise(promise.kept)
        knowledge.promise = promise
        return desk._say(question, "")

    return member(FailsafeVoter, "answer", answer)


def promise_not_on_disk() -> AbstractContextManager[None]:
    async def note_promise(remembered: PersistentGroupState, promise: object) -> None:
        """It is in memory alone."""

    return member(PersistentGroupState, "note_promise", note_promise)


def vote_marked_after_its_disk() -> AbstractContextManager[None]:
    async def cast_vote(tools: ExecutorContext, command: Command) -> str:
        assert isinstance(command, CastVote)
        knowledge = tools.knowledge
        vote = SentVote(command.epoch, command.down, command.over_index)
        seen = (await vote_writer._lease_as_decided(tools, command.epoch),) if command.down else ()
        if command.down:
            tools.refuse_when_bound(command.epoch)
        await tools.remembered.note_vote(vote)
        knowledge.own_vote = vote
        value = encode(VoteValue(command.epoch, command.down, command.evidence))
        key = vote_key(knowledge.group.name, knowledge.node)
        await vote_writer.commit(tools, (*seen, Operation(Verb.CAS, key, index=command.over_index, value=value)))
        knowledge.own_vote = replace(vote, settled=True)
        return "voted"

    return everywhere(executor.EXECUTORS, {**executor.EXECUTORS, CastVote: cast_vote})
