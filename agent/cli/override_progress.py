"""Follows a submitted order until it has had its effect, and withdraws it if the operator interrupts the command."""

from __future__ import annotations

import asyncio
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from agent.cli.api_client import ApiClient
from agent.cli.errors import EXIT_FAILURE, EXIT_INTERRUPTED, EXIT_OK, EXIT_UNKNOWN, NoAgentReachable, Refused
from agent.cli.operator_requests import ApiRequest, ChangePrinter, operator_name
from agent.cli.options import echo_stderr
from agent.decision.command import IntentOutcome
from agent.decision.operator.order import ABANDON_AFTER_S, ORDER_TIMEOUT_S, OrderKind, OrderRequest
from agent.decision.view import RebuildProgress, ServiceState
from agent.operations.requests import POLL_S, REQUEST_TIMEOUT_S, RequestResult
from agent.reporting.group_status import is_streaming
from agent.reporting.orders import percent_of, progress_text
from agent.reporting.status import GroupStatus, MemberStatus, OrderStatus
from agent.reporting.verdict import error_line
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import has_passed
from agent.toolkit.polling import Polling

ORDER_CLOSE_TIMEOUT_S = ORDER_TIMEOUT_S + 2 * ABANDON_AFTER_S
"""The agents close a failover or recovery order within this time."""
SETTLE_S = 15.0
"""How long the other members get to follow the new primary, or to be found diverged, before they are reported."""
WITHDRAW_TIMEOUT_S = 20.0
REPEAT_INTERVALS_S = (2.0, 30.0)
"""The interval between two progress lines within the same 10% of a copy: on a terminal, and in a log."""
STAGES = {
    (False, False): "waiting for {node} to take the lease",
    (False, True): "{node} holds the lease, and is being promoted",
    (True, False): "waiting for the rebuild on {node}",
    (True, True): "waiting for {node} to stream",
}
"""The progress message, keyed by whether the order is a rebuild and whether it is closed."""


@dataclass(frozen=True, slots=True)
class Result:
    """How a command ended. `notes` name the members that still need attention."""

    outcome: str
    sentence: str
    exit_code: int = EXIT_FAILURE
    notes: tuple[str, ...] = ()


@contextmanager
def deferred_interrupts() -> Iterator[Callable[[], bool]]:
    """Record Ctrl-C and SIGTERM instead of raising, and yield a function that returns whether one has arrived.

    An exception could otherwise arrive during the submission, and leave behind an order whose ID is unknown.
    """
    received: list[int] = []
    previous_handlers = {
        number: signal.signal(number, lambda signum, _: received.append(signum)) for number in (signal.SIGINT, signal.SIGTERM)
    }
    try:
        yield lambda: bool(received)
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


def verify_result(result: Result, request: ApiRequest, expected_leader: str | None = None) -> Result:
    """Return `result` if clients can use the group, or else a failed or unknown result."""
    verified = asyncio.run(request.verify(result.sentence, expected_leader))
    return result if verified.outcome is IntentOutcome.DONE else result_of(verified, request)


def result_of(ended: RequestResult, request: ApiRequest) -> Result:
    if ended.error is not None:
        return Result("unknown", ended.sentence, EXIT_UNKNOWN)
    if ended.outcome is None:
        return Result("running", "stopped watching; the switchover continues. See: quorate status", EXIT_INTERRUPTED)
    if ended.outcome is IntentOutcome.DONE:
        return Result("done", ended.sentence, EXIT_OK)
    if ended.status is None:
        return Result(ended.outcome.value, ended.sentence)
    return Result("failed", ended.sentence, EXIT_INTERRUPTED if request.is_interrupted() else EXIT_FAILURE, tuple(_notes(ended.status)))


class OrderWatch:
    """Polls one order and its group, and prints each change after `label`."""

    def __init__(self, client: ApiClient, group: str, order: OrderStatus, is_interrupted: Callable[[], bool], label: str = "") -> None:
        self._client = client
        self._group = group
        self._order = order
        self._is_interrupted = is_interrupted
        self._label = label
        self._path = f"/api/v1/groups/{group}/orders/{order.identity}"
        self._status_hint = f"See: quorate status {group}"
        self._clock = SystemClock()
        self._show = ChangePrinter(label)
        self._request = ApiRequest(client=client, group=group, is_interrupted=is_interrupted, show=self._show)
        self._repeat_at = self._clock.now()
        self._status: GroupStatus | None = None
        self._old_error: str | None = None
        """The member's last error from before the order, which is unrelated to the order."""

    def follow(self) -> Result:
        return self._follow_rebuild() if self._order.kind == OrderKind.REINIT else self._follow_promotion()

    # -------------------------------------------------------------- failover and recover

    def _follow_promotion(self) -> Result:
        if not self._wait(self._is_closed, ORDER_CLOSE_TIMEOUT_S) and not self._withdraw():
            return Result("unknown", f"the order could not be withdrawn, and may still take effect. {self._status_hint}", EXIT_UNKNOWN)
        order = self._order
        if order.outcome != IntentOutcome.DONE:
            cause = f"the order was {order.sentence}" if order.is_cancelled else order.sentence
            outcome = "cancelled" if order.is_cancelled else str(order.outcome)
            return Result(
                outcome, f"{cause}. It changed no lease. {self._status_hint}", EXIT_INTERRUPTED if self._is_interrupted() else EXIT_FAILURE
            )
        is_decided = self._wait(self._is_promotion_over, REQUEST_TIMEOUT_S)
        if not is_decided and self._is_interrupted():
            return Result("done", f"the order had already taken effect, and {order.sentence}. {self._status_hint}", EXIT_INTERRUPTED)
        if not is_decided:
            return Result(
                "unknown", f"{order.sentence}, but accepts no writes after {REQUEST_TIMEOUT_S:.0f} s. {self._status_hint}", EXIT_UNKNOWN
            )
        self._wait(lambda status: all(map(_is_settled, status.members)) and not status.orders, SETTLE_S, is_quiet=True)
        assert self._status is not None
        status = self._status
        if status.leader != order.node:
            return Result("failed", f"{order.node} got the lease, but has lost it again. {self._status_hint}")
        verb = "remains" if order.keeps_primary else "is"
        result = Result("done", f"{order.node} {verb} the leader of {self._group} in epoch {status.epoch}", EXIT_OK, tuple(_notes(status)))
        return verify_result(result, self._request, expected_leader=order.node)

    def _withdraw(self) -> bool:
        """Withdraw the order, and return whether it is known to be closed. A withdrawal can be repeated, and any agent can carry it out."""
        echo_stderr(f"{self._label}withdrawing the order")
        for _ in Polling(WITHDRAW_TIMEOUT_S, POLL_S):
            try:
                self._order = self._client.post(f"{self._path}/withdraw", {"who": operator_name()}, is_repeatable=True).parsed(OrderStatus)
            except (NoAgentReachable, Refused) as error:
                self._show(str(error))
            if self._order.outcome is not None:
                return True
        return False

    def _is_promotion_over(self, status: GroupStatus) -> bool:
        """Return whether the promotion has a final result. That includes a new primary that runs but rejects or blocks writes."""
        order = self._order
        writes = status.writes
        if status.epoch is None or status.epoch < order.epoch or writes is None:
            return False
        if status.leader != order.node:
            return bool(writes.taken) and status.epoch > order.epoch + (order.kind == OrderKind.FAILOVER)
        return writes.node == order.node and bool(writes.taken or writes.cause)

    # -------------------------------------------------------------- reinit

    def _follow_rebuild(self) -> Result:
        node = self._order.node
        if self._wait(self._is_closed, None) and self._order.outcome != IntentOutcome.DONE:
            return Result(str(self._order.outcome), f"{self._order.sentence}. {self._status_hint}")
        if self._order.outcome is not None and self._wait(lambda status: _streams_from_leader(status, node), REQUEST_TIMEOUT_S):
            result = Result("done", f"{node} was rebuilt and is streaming", EXIT_OK)
            return verify_result(result, self._request)
        if self._is_interrupted():
            return Result("running", f"stopped watching; the rebuild of {node} continues. {self._status_hint}", EXIT_INTERRUPTED)
        if self._order.outcome is None:
            return Result("unknown", f"cannot read the order; the rebuild may still be running. {self._status_hint}", EXIT_UNKNOWN)
        return Result(
            "unknown", f"{node} was rebuilt, but is not streaming after {REQUEST_TIMEOUT_S:.0f} s. {self._status_hint}", EXIT_UNKNOWN
        )

    # -------------------------------------------------------------- polling

    def _is_closed(self, _: GroupStatus) -> bool:
        self._order = self._client.read(OrderStatus, self._path)
        return self._order.outcome is not None

    def _wait(self, condition: Callable[[GroupStatus], bool], timeout_s: float | None, *, is_quiet: bool = False) -> bool:
        """Poll the group's status until the condition holds, and return True, or False after an interrupt or the timeout.

        If `timeout_s` is None, keep waiting for as long as an agent responds.
        """
        polling = Polling(timeout_s or REQUEST_TIMEOUT_S, POLL_S)
        for _ in polling:
            if self._is_interrupted():
                break
            try:
                self._status = self._client.read(GroupStatus, f"/api/v1/groups/{self._group}")
                if condition(self._status):
                    return True
                if not is_quiet:
                    self._show_progress(self._status)
                if timeout_s is None:
                    polling.extend()
            except (NoAgentReachable, Refused) as error:
                self._show(str(error))
        return False

    def _show_progress(self, status: GroupStatus) -> None:
        member = next((candidate for candidate in status.members if candidate.name == self._order.node), None)
        if member is None:
            return
        if member.rebuild is not None:
            self._show_rebuild(member.name, member.rebuild)
            return
        if self._old_error is None:
            self._old_error = member.last_error
        stage = STAGES[self._order.kind == OrderKind.REINIT, self._order.outcome is not None].format(node=member.name)
        self._show(stage if member.last_error in ("", self._old_error) else f"{stage}; {error_line(member.name, member.last_error)}")

    def _show_rebuild(self, node: str, progress: RebuildProgress) -> None:
        stage = f"{progress.phase} {percent_of(progress) // 10}"
        if stage != self._show.last_line or has_passed(self._repeat_at, self._clock.now()):
            echo_stderr(f"  {node}: {progress_text(progress)}")
            self._show.last_line = stage
            self._repeat_at = self._clock.now().after(REPEAT_INTERVALS_S[not sys.stderr.isatty()])


def _streams_from_leader(status: GroupStatus, node: str) -> bool:
    reachable = (member for member in status.members if member.is_reachable)
    return is_streaming(status, node) and any(member.name == node and member.upstream == status.leader for member in reachable)


def _is_settled(member: MemberStatus) -> bool:
    return member.healthy or member.diverged is not None or not member.is_reachable


def _notes(status: GroupStatus) -> Iterator[str]:
    """Yield a note for each member that still needs the operator's attention."""
    for member in status.members:
        if member.diverged is not None:
            rewind = member.diverged.may_rewind and status.engine == "postgres"
            command = OrderRequest(OrderKind.REINIT, member.name, rewind=rewind).command_line(status.name)
            yield f"{member.name} is kept read-only, because {member.diverged.sentence}. Save what you need from it, then run: {command}"
        elif not member.is_reachable:
            absence_text = "is left out as a voter" if member.name in status.left_out else "is unreachable"
            read_only_hint = (
                "" if status.engine == "service" or member.role == "witness" else " If it has extra writes, it is then kept read-only."
            )
            yield f"{member.name} {absence_text}. Start its agent when the host is available.{read_only_hint}"
        elif not member.healthy and member.state is not ServiceState.PRIMARY:
            yield f"{member.name}: {member.problem}. See: quorate status {status.name}"
