"""A channel's delivery queue: stored on disk until delivered, retried with backoff, and rate-limited.

Queued notifications are merged into one. Enqueuing never blocks, because a thread writes the file. If the disk is full, they are still sent
as long as the agent runs.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import structlog

from agent.decision.event_kind import ConditionKind
from agent.notifications.dedup import RateLimit
from agent.notifications.notices import Message, Notice, Stage, merge_messages
from agent.notifications.transports import DeliveryResult, Transport
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level
from agent.toolkit.clock import Clock
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.files import StorageError, make_private_dir, replace_file
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import JobTimeout, Worker
from agent.toolkit.units import format_elapsed
from agent.toolkit.waiting import wait_for_event

log = structlog.get_logger()

MAX_AGE_S = 3600.0
"""A message that could not be sent for this long is dropped."""
MAX_QUEUED = 100
FIRST_RETRY_DELAY_S = 5.0
MAX_RETRY_DELAY_S = 300.0
IDLE_INTERVAL_S = 60.0
DISK_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class QueuedMessage:
    """A queued notification, and the hashes of the addresses that have already received it."""

    message: Message
    done: tuple[str, ...] = ()
    is_held: bool = False
    """The message is being held back by the rate limit."""


@dataclass(frozen=True, slots=True)
class QueueFile:
    """The content of the queue file."""

    waiting: tuple[QueuedMessage, ...] = ()


class Outbox:
    """A channel's queue. `is_taken_over` tests if another node sends a message; `on_settled` gets those that no other node must send."""

    def __init__(
        self,
        channel: str,
        node: str,
        transport: Transport,
        limit: RateLimit,
        clock: Clock,
        metrics: Metrics,
        state_dir: Path,
        is_taken_over: Callable[[str], bool] = lambda _: False,
        on_settled: Callable[[frozenset[str]], None] = lambda _: None,
    ) -> None:
        self._channel = channel
        self._node = node
        self._transport = transport
        self._limit = limit
        self._clock = clock
        self._metrics = metrics
        self._file = state_dir / "notices" / f"{channel}.json"
        self._is_taken_over = is_taken_over
        self._on_settled = on_settled
        self._worker = Worker("quorate-notices")
        self._queue: tuple[QueuedMessage, ...] = ()
        self._sent_times: tuple[Instant, ...] = ()
        self._retry_delay_s = 0.0
        self._wakeup = asyncio.Event()
        self._is_closing = False
        self.problem = ""
        """Why delivery is failing, or "" if it works."""

    def put(self, message: Message) -> None:
        """Queue a message for delivery."""
        self._set_queue((*self._queue, QueuedMessage(message)))
        self._wakeup.set()

    def _set_queue(self, queue: tuple[QueuedMessage, ...]) -> None:
        self._queue = queue[-MAX_QUEUED:]
        self._metrics.notifications_queued(self._channel, len(self._queue))
        self._worker.post(self._write)

    def _write(self) -> None:
        with contextlib.suppress(StorageError):  # a full disk is reported by the state directory
            make_private_dir(self._file.parent)
            replace_file(self._file, dumps(QueueFile(self._queue)), durable=False)

    async def run(self) -> None:
        """Deliver the queued messages until `finish` is called, starting with those that a previous run of the agent left on disk."""
        with contextlib.suppress(OSError, CodecError, JobTimeout):
            saved = await self._worker.run(lambda _: loads(QueueFile, self._file.read_bytes()), DISK_TIMEOUT_S)
            queued_ids = {queued.message.identity for queued in self._queue}
            self._set_queue((*(queued for queued in saved.waiting if queued.message.identity not in queued_ids), *self._queue))
        while not self._is_closing:
            self._wakeup.clear()
            self._drop_obsolete()
            delay_s = await self._send() if self._queue else IDLE_INTERVAL_S
            await wait_for_event(self._wakeup, delay_s)

    def finish(self) -> None:
        """Make `run` return after the current delivery has finished.

        The delivery is not cancelled, because its message would then be sent again after a restart.
        """
        self._is_closing = True
        self._wakeup.set()

    async def close(self) -> None:
        """Wait for the pending disk writes, and stop the thread. Queued messages remain on disk."""
        with contextlib.suppress(JobTimeout):
            await self._worker.run(lambda _: None, DISK_TIMEOUT_S)
        self._worker.stop()

    def _drop_obsolete(self) -> None:
        """Drop the messages that another node has taken over, and those that are too old."""
        now = self._clock.wall_s()
        expired = [
            queued for queued in self._queue if now - queued.message.wall_s > MAX_AGE_S + (self._limit.within_s if queued.is_held else 0)
        ]
        remaining = tuple(queued for queued in self._queue if queued not in expired and not self._is_taken_over(queued.message.identity))
        if expired:
            log.warning("notification.dropped", channel=self._channel, messages=len(expired), reason=self.problem)
        if self.problem and self._queue and not remaining:
            remaining = (QueuedMessage(self._gap_message(now), self._queue[-1].done),)
        if remaining != self._queue:
            self._set_queue(remaining)

    def _gap_message(self, wall_s: float) -> Message:
        """Return what a failing channel is sent when nothing else waits. Only a delivery can show that it works again."""
        sentence = f"{self._node} could not deliver to this channel, so notifications may be missing"
        subject = f"{self._channel} on {self._node}"
        step = ("", "To see the current problems", "quorate status")
        notice = Notice(ConditionKind.CHANNEL.value, subject, Stage.HAPPENED, Level.FAIR, sentence, wall_s, *step)
        return Message(self._clock.nonce(), self._node, wall_s, (notice,))

    async def _send(self) -> float:
        """Send the queue, oldest first, and return the time to wait before the next attempt.

        The messages that the same addresses still lack are one batch. An address that fails gets no later batch, and delays no other.
        """
        batches: dict[frozenset[str], list[QueuedMessage]] = {}
        for queued in self._queue:
            batches.setdefault(frozenset(queued.done), []).append(queued)
        failed: list[DeliveryResult] = []
        delays_s = []
        for delivered_to, batch in batches.items():
            message = merge_messages(tuple(queued.message for queued in batch))
            if (delay_s := self._rate_limit_delay_s(batch, message)) > 0:
                delays_s.append(min(delay_s, IDLE_INTERVAL_S))
                continue
            skipped = delivered_to | {result.address_hash for result in failed}
            results = await self._transport.send(self._with_remark(message), self._clock.wall_s(), skipped)
            failed += (result for result in results if not result.is_delivered)
            self._apply_results(batch, results, is_complete=not failed)
        if len(delays_s) < len(batches):
            self._set_problem("; ".join(f"{result.label}: {result.sentence}" for result in failed[:3]))
            self._retry_delay_s = min(max(FIRST_RETRY_DELAY_S, 2 * self._retry_delay_s), MAX_RETRY_DELAY_S) if failed else 0.0
        return min([*delays_s, *([self._retry_delay_s] if failed else [])], default=0.0)

    def _rate_limit_delay_s(self, batch: list[QueuedMessage], message: Message) -> float:
        """Return how long the rate limit holds this batch back, and mark it if it does."""
        now = self._clock.now()
        self._sent_times = tuple(at for at in self._sent_times if observer_elapsed_s(at, now) < self._limit.within_s)
        delay_s = self._limit.delay_s(self._sent_times, now, is_urgent=message.is_urgent)
        if delay_s > 0 and not all(queued.is_held for queued in batch):
            self._on_settled(frozenset(queued.message.identity for queued in batch))
            self._set_queue(tuple(replace(queued, is_held=queued.is_held or queued in batch) for queued in self._queue))
        return delay_s

    def _with_remark(self, message: Message) -> Message:
        now = self._clock.now()
        if message.is_urgent or self._limit.delay_s((*self._sent_times, now), now, is_urgent=False) <= 0:
            return message
        remark = f"Rate limit reached. Further notifications will be sent as one message within {format_elapsed(self._limit.within_s)}."
        return replace(message, remark=remark)

    def _apply_results(self, batch: list[QueuedMessage], results: tuple[DeliveryResult, ...], *, is_complete: bool) -> None:
        """Update the queue from the delivery results. The batch stays queued unless it `is_complete`."""
        delivered = [result for result in results if result.is_delivered]
        identities = frozenset(queued.message.identity for queued in batch)
        if delivered:
            self._sent_times = (*self._sent_times, self._clock.now())
        if delivered or is_complete:
            self._on_settled(identities)
        done = (*batch[0].done, *(result.address_hash for result in delivered))
        remaining = (replace(queued, done=done) if queued.message.identity in identities else queued for queued in self._queue)
        self._set_queue(tuple(queued for queued in remaining if not is_complete or queued.message.identity not in identities))
        self._metrics.notification_ended(self._channel, is_sent=len(delivered) == len(results))

    def _set_problem(self, problem: str) -> None:
        """Record the delivery error, and log only when delivery starts failing or works again."""
        if problem and not self.problem:
            log.warning("notification.failed", channel=self._channel, reason=problem)
        elif self.problem and not problem:
            log.info("notification.sent_again", channel=self._channel)
        self.problem = problem
