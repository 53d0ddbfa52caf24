"""Failsafe mode, leader side: collects the voters' acknowledgements (promises), which extend the lease without the coordinator.

Each round queries all voters in parallel, with one nonce and a short timeout. The deadline moves as soon as enough have acknowledged, not
at the end of the round, so a dead voter does not devalue the others' replies. Each acknowledgement is dated by its request. One that
arrives after the deadline, or for a lease that is no longer held, is ignored. This module makes no decisions.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace

from agent.decision import failsafe
from agent.decision.command import AskPromises
from agent.decision.failsafe import PromiseReply, Question
from agent.decision.lease import Tenure
from agent.group.commands.lease import hand_over
from agent.group.tools import ExecutorContext
from agent.toolkit.errors import CoordinationRefused, PeerError
from agent.toolkit.instant import Instant, has_passed

SHORTEST_TIMEOUT_S = 0.2


async def ask_promises(tools: ExecutorContext, command: AskPromises) -> str:
    """Run one round of failsafe requests. Raises `CoordinationRefused` if too few voters acknowledge, or the lease has ended."""
    tenure = _alive(tools, command.epoch)
    asked = tools.clock.now()
    if tenure is None:
        raise CoordinationRefused(f"this node no longer holds a valid lease for epoch {command.epoch}")
    question = failsafe.question_of(tenure, tools.clock.nonce(), command.wrote_to, command.awaits)
    if tools.knowledge.went_back and not failsafe.voters_asked(tenure) and not is_unanimous(tools, (), []):
        tools.knowledge.tenure = replace(tenure, asked=asked)  # so that the next round waits for the usual interval
        raise CoordinationRefused("the coordinator's data went back in time, and not every node is a voter")
    tools.knowledge.tenure = failsafe.with_round(tenure, asked)
    _refuse_when_forgotten(tools, tenure)
    await _move_deadline(tools, tenure)  # a single voter needs no other acknowledgement
    refusals = await _ask_all(tools, question, failsafe.voters_asked(tenure), asked)
    after = tools.knowledge.tenure
    if after is None or after.epoch != tenure.epoch or after.promised is None or after.promised == tenure.promised:
        raise CoordinationRefused(f"too few failsafe acknowledgements ({'; '.join(refusals) or 'the lease ended in the meantime'})")
    counted, needed = failsafe.count_of(after)
    return f"failsafe acknowledgements: {counted} received, {needed} required"


def _refuse_when_forgotten(tools: ExecutorContext, tenure: Tenure) -> None:
    """Refuse failsafe mode after a loss of the state directory. An earlier renewal with different voters may still commit."""
    if tenure.dated is None and tools.remembered.state.lost:
        raise CoordinationRefused("the state directory was lost, so the current voters are unknown until a lease renewal commits")


async def _ask_all(tools: ExecutorContext, question: Question, voters: tuple[str, ...], asked: Instant) -> list[str]:
    """Send the request to all voters, and record each acknowledgement as it arrives. Return one message for each refusal."""
    timeout_s = max(SHORTEST_TIMEOUT_S, tools.knowledge.group.renew_s)
    tasks = [asyncio.create_task(_ask(tools, voter, question, timeout_s), name=f"ask {voter}") for voter in voters]
    refusals: list[str] = []
    conditional: list[str] = []
    try:
        for next_answer in asyncio.as_completed(tasks):
            voter, refusal, is_conditional = await next_answer
            if refusal:
                refusals.append(f"{voter}: {refusal}")
            elif is_conditional or tools.knowledge.went_back:
                conditional.append(voter)
            else:
                await _count(tools, question.epoch, voter, asked)
    finally:
        for task in tasks:
            task.cancel()
    if is_unanimous(tools, voters, refusals):
        for voter in conditional:
            await _count(tools, question.epoch, voter, asked)
    return refusals


def is_unanimous(tools: ExecutorContext, voters: tuple[str, ...], refusals: list[str]) -> bool:
    """Return whether every node has acknowledged, including any that is configured but not yet recorded as a voter."""
    return not refusals and {*tools.knowledge.group.voters} <= {*voters, tools.knowledge.node}


async def announce_recovery(tools: ExecutorContext) -> None:
    """Notify the nodes that a recovery assumed to be down. They may be using another coordinator, and would elect a leader there."""
    knowledge = tools.knowledge
    tenure = tools.knowledge.tenure
    recovery = None if tenure is None else tenure.record.last_recovery
    if tenure is None or recovery is None or _alive(tools, tenure.epoch) is None:
        return
    notice = replace(failsafe.question_of(tenure, tools.clock.nonce()), recovered_epoch=recovery.epoch)
    heard = {} if knowledge.reading is None else knowledge.reading.members
    informed = {name for name, member in heard.items() if name not in knowledge.group.voters and member.highest_epoch >= recovery.epoch}
    nodes = (node for node in tenure.record.left_out if node in knowledge.group.nodes and node not in informed)
    await asyncio.gather(*(_ask(tools, node, notice, max(SHORTEST_TIMEOUT_S, knowledge.group.renew_s)) for node in nodes))


async def _ask(tools: ExecutorContext, voter: str, question: Question, timeout_s: float) -> tuple[str, str, bool]:
    """Send the request to one voter. Return the voter, its reason for refusing or "", and whether its acknowledgement is conditional."""
    if tools.peers is None:
        return voter, "no peer key is configured (api.peer_key_file)", False
    try:
        answer: PromiseReply = await tools.peers.ask_promise(voter, question, timeout_s)
    except PeerError as error:
        return voter, str(error), False
    if not answer.fits(question, voter):
        return voter, "the reply does not match the request or comes from another node", False
    return voter, "" if answer.promised else answer.reason or "refused without a reason", answer.is_conditional


async def _count(tools: ExecutorContext, epoch: int, voter: str, asked: Instant) -> None:
    """Record an acknowledgement. It counts only in its own epoch, before the deadline, and if no release has been sent since."""
    tenure = _alive(tools, epoch)
    if tenure is not None:
        tools.knowledge.tenure = failsafe.with_promise(tenure, voter, asked)
        await _move_deadline(tools, tenure)


async def _move_deadline(tools: ExecutorContext, before: Tenure) -> None:
    """Pass the lease's deadline to the fences if it has changed."""
    after = tools.knowledge.tenure
    if after is not None and after.deadline != before.deadline:
        await hand_over(tools)


def _alive(tools: ExecutorContext, epoch: int) -> Tenure | None:
    """Return the lease that this node holds for `epoch`, or None if there is none, it has expired or it is being released."""
    tenure = tools.knowledge.tenure
    if tenure is None or tenure.epoch != epoch or tenure.vacating or tenure.deadline is None:
        return None
    return None if has_passed(tenure.deadline, tools.clock.now()) else tenure
