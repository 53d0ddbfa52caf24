"""Submits a switchover, pause or resume, waits for its outcome, and verifies that clients can use the group.

The command line reaches the group through the API, which may be that of an older agent. Jobs and remediations use their own agent.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar

from agent.coordination.intents import StoredIntent
from agent.decision.command import IntentOutcome
from agent.decision.view import IntentKind
from agent.reporting import client_access
from agent.reporting.client_access import client_problem, needs_operator
from agent.reporting.status import GroupStatus
from agent.toolkit.errors import QuorateError
from agent.toolkit.polling import Polling

POLL_S = 0.2
REQUEST_TIMEOUT_S = 120.0
"""Longer than an agent keeps a request open, so that its outcome is seen."""


@dataclass(frozen=True, slots=True)
class RequestResult:
    """How a request ended. The outcome is None if that is unknown, and EXPIRED also if clients cannot use the group afterwards."""

    outcome: IntentOutcome | None
    sentence: str = ""
    status: GroupStatus | None = None
    """The status that was verified, if the request got that far."""
    error: QuorateError | None = None
    """What prevented the verification."""


@dataclass(kw_only=True)
class GroupRequest(ABC):
    """One request to a group. A subclass provides the way to reach the group."""

    unreachable_error: ClassVar[type[QuorateError]]
    """The error after which a read is repeated."""
    group: str
    identity: str = ""
    is_interrupted: Callable[[], bool] = lambda: False
    show: Callable[[str], None] = lambda _line: None

    @abstractmethod
    async def submit(self, kind: IntentKind, node: str | None = None) -> None:
        """Store the request, and set `identity`."""

    @abstractmethod
    async def _read_intent(self) -> StoredIntent | None:
        """Return the stored request, or None if it is lost."""

    @abstractmethod
    async def _show_pending(self) -> None:
        """Report what the group is doing."""

    @abstractmethod
    async def _read_status(self) -> GroupStatus | None:
        """Return the status to verify, or None if the request has verified itself."""

    async def run(self, kind: IntentKind, node: str | None = None, leader: str | None = None, epoch: int | None = None) -> RequestResult:
        """Submit the request unless it has an identity already, wait for it, and verify its effect.

        A switchover must replace `leader`. If `epoch` says when that member led, this applies only if the request is for the same epoch.
        """
        if not self.identity:
            await self.submit(kind, node)
        intent = await self.wait()
        if intent is None:
            return RequestResult(None)
        if intent.outcome is not IntentOutcome.DONE or kind is IntentKind.PAUSE:
            return RequestResult(intent.outcome, intent.sentence)
        return await self.verify(intent.sentence, node, leader if epoch in (None, intent.epoch) else None, intent.epoch)

    async def wait(self) -> StoredIntent | None:
        """Return the finished request, or None after an interrupt. Raises `unreachable_error` if it is lost or takes too long."""
        failure = f"the request did not finish within {REQUEST_TIMEOUT_S:.0f} s. See: quorate status {self.group}"
        async for _ in Polling(REQUEST_TIMEOUT_S, POLL_S):
            if self.is_interrupted():
                return None
            try:
                if (intent := await self._read_intent()) is None:
                    failure = f"the outcome of request {self.identity} is unknown. See: quorate status {self.group}"
                    break
                if intent.outcome is not None:
                    return intent
                if intent.sentence:
                    self.show(f"waiting: {intent.sentence}")
                else:
                    await self._show_pending()
            except self.unreachable_error as error:
                failure = str(error)
                self.show(failure)
        raise self.unreachable_error(failure)

    async def verify(self, done: str, node: str | None = None, former_leader: str | None = None, former_epoch: int = 0) -> RequestResult:
        """Wait until clients can use the group, led by `node` if that is given. `done` describes the change that has been made."""
        async for is_late in Polling(client_access.VERIFY_TIMEOUT_S, POLL_S):
            is_last = is_late or self.is_interrupted()
            try:
                status = await self._read_status()
            except QuorateError as error:
                if is_last or not isinstance(error, self.unreachable_error):
                    return RequestResult(None, f"{done}. Whether clients can use {self.group} is unknown: {error}", error=error)
                self.show(f"waiting: {error}")
                continue
            problem, is_final = ("", True) if status is None else _evaluate(status, node, former_leader, former_epoch)
            if is_final or is_last:
                break
            self.show(f"waiting: {problem}")
        if problem:
            return RequestResult(IntentOutcome.EXPIRED, f"{done}. However, {problem}. See: quorate status {self.group}", status)
        return RequestResult(IntentOutcome.DONE, done, status)


def _evaluate(status: GroupStatus, node: str | None, former_leader: str | None, former_epoch: int) -> tuple[str, bool]:
    """Return what is wrong after a change, or "", and whether that is final, so that waiting is pointless."""
    if problem := client_problem(status, former_leader):
        is_reelected = former_leader is not None and status.leader == former_leader and (status.epoch or 0) > former_epoch
        return problem, is_reelected or needs_operator(status)
    if node not in (None, status.leader):
        return f"{status.leader} is the leader instead of {node}", True
    return "", True
