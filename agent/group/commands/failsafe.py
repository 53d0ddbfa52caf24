"""Failsafe mode, leader side: collects the voters' acknowledgements (promises), which extend the lease without the coordinator.

Each round queries all voters in parallel, with one nonce and a short timeout. The deadline moves as soon as enough have acknowledged, not
at the end of the round, so a dead voter does not devalue the others' replies. Each acknowledgement is dated by its request. One that
arrives after the deadline, or for a tenure that has ended, is ignored. This module makes no decisions.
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
    """Ask once around. Raises `CoordinationRefused` when the promises do not suffice, or there is no lease to ask for any more."""
    tenure = _alive(tools, command.epoch)
    asked = tools.clock.now()
    if tenure is None:
        raise CoordinationRefused(f"this node no longer holds a valid lease for epoch {command.epoch}")
    question = failsafe.question_of(tenure, tools.clock.nonce(), command.wrote_to, command.awaits)
    if tools.knowledge.went_back and not failsafe.voters_asked(tenure) and not is_unanimous(tools, (), []):
        tools.knowledge.tenure = replace(tenure, asked=asked)  # the next round waits for its time
        raise CoordinationRefused("the coordinator's data went back in time, and not every node is a voter")
    tools.knowledge.tenure = failsafe.with_round(tenure, asked)
    _refuse_when_forgotten(tools, tenure)
    await _move_deadline(tools, tenure)  # a lone voter needs nobody else
    refusals = await _ask_all(tools, question, failsafe.voters_asked(tenure), asked)
    after = tools.knowledge.tenure
    if after is None or after.epoch != tenure.epoch or after.promised is None or after.promised == tenure.promised:
        raise CoordinationRefused(f"too few failsafe acknowledgements ({'; '.join(refusals) or 'the lease ended in the meantime'})")
    counted, needed = failsafe.count_of(after)
    return f"failsafe acknowledgements: {counted} received, {needed} required"


def _refuse_when_forgotten(tools: ExecutorContext, tenure: Tenure) -> None:
    """A renewal with other voters may have been sent before the state folder was lost, and may yet commit."""
    if tenure.dated is None and tools.remembered.state.lost:
        raise CoordinationRefused("the state directory was lost, so the current voters are unknown until a lease renewal commits")


async def _ask_all(tools: ExecutorContext, question: Question, voters: tuple[str, ...], asked: Instant) -> list[str]:
    """Take each promise as it comes; why the others did not promise, one sentence each."""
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
    for voter in conditional if is_unanimous(tools, voters, refusals) else ():
        await _count(tools, question.epoch, voter, asked)
    return refusals


def is_unanimous(tools: ExecutorContext, voters: tuple[str, ...], refusals: list[str]) -> bool:
    """Whether every node has promised, including any that is configured but not yet recorded as a voter."""
    return not refusals and {*tools.knowledge.group.voters} <= {*voters, tools.knowledge.node}


async def announce_recovery(tools: ExecutorContext) -> None:
    """Tell the nodes that a recovery left out. They may use another coordinator, and would elect a leader there."""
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
    """The voter, its reason if it did not promise, and whether its promise is conditional."""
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
    """A promise counts only inside its epoch, before the deadline has passed, and when no give-up was sent meanwhile."""
    tenure = _alive(tools, epoch)
    if tenure is not None:
        tools.knowledge.tenure = failsafe.with_promise(tenure, voter, asked)
        await _move_deadline(tools, tenure)


async def _move_deadline(tools: ExecutorContext, before: Tenure) -> None:
    """Hand it over when it moved on."""
    after = tools.knowledge.tenure
    if after is not None and after.deadline != before.deadline:
        await hand_over(tools)


def _alive(tools: ExecutorContext, epoch: int) -> Tenure | None:
    """The own tenure of this epoch, unless its time is over or it is being given up."""
    tenure = tools.knowledge.tenure
    if tenure is None or tenure.epoch != epoch or tenure.vacating or tenure.deadline is None:
        return None
    return None if has_passed(tenure.deadline, tools.clock.now()) else tenure
