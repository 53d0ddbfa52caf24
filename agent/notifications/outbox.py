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
from typing import ClassVar

import structlog

from agent.notifications.dedup import Limit
from agent.notifications.notices import Message, joined
from agent.notifications.transports import DeliveryResult, Transport
from agent.reporting.metrics import Metrics
from agent.reporting.status import lasting
from agent.toolkit.clock import Clock
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.files import StorageError, private_folder, replace_file
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import LateAnswer, Worker
from agent.toolkit.waiting import wait_for_event

log = structlog.get_logger()

KEPT_S = 3600.0
"""A message that could not be sent for this long is dropped."""
MOST_WAITING = 100
FIRST_PAUSE_S = 5.0
LONGEST_PAUSE_S = 300.0
REST_S = 60.0
DISK_S = 5.0


@dataclass(frozen=True, slots=True)
class Waiting:
    """A queued notification, and the hashes of the addresses that have already received it."""

    may_grow: ClassVar[bool] = True
    message: Message
    done: tuple[str, ...] = ()
    is_held: bool = False
    """The message is being held back by the rate limit."""


@dataclass(frozen=True, slots=True)
class Kept:
    """The content of the queue file."""

    may_grow: ClassVar[bool] = True
    waiting: tuple[Waiting, ...] = ()


class Outbox:
    """A channel's queue. `is_taken_over` tests if another node sends a message; `on_settled` gets those that no other node must send."""

    def __init__(
        self,
        channel: str,
        way: Transport,
        limit: Limit,
        clock: Clock,
        metrics: Metrics,
        folder: Path,
        is_others: Callable[[str], bool] = lambda _: False,
        settled: Callable[[frozenset[str]], None] = lambda _: None,
    ) -> None:
        self._channel = channel
        self._way = way
        self._limit = limit
        self._clock = clock
        self._metrics = metrics
        self._file = folder / "notices" / f"{channel}.json"
        self._is_others = is_others
        self._settled = settled
        self._worker = Worker("quorate-notices")
        self._waiting: tuple[Waiting, ...] = ()
        self._sent: tuple[Instant, ...] = ()
        self._pause_s = 0.0
        self._bell = asyncio.Event()
        self._is_closing = False
        self.problem = ""
        """Why delivery is failing, or "" if it works."""

    def put(self, message: Message) -> None:
        """Queue a message for delivery."""
        self._keep((*self._waiting, Waiting(message)))
        self._bell.set()

    def _keep(self, waiting: tuple[Waiting, ...]) -> None:
        self._waiting = waiting[-MOST_WAITING:]
        self._metrics.notifications_wait(self._channel, len(self._waiting))
        self._worker.post(self._write)

    def _write(self) -> None:
        with contextlib.suppress(StorageError):  # a full disk is reported by the state directory
            private_folder(self._file.parent)
            replace_file(self._file, dumps(Kept(self._waiting)), durable=False)

    async def run(self) -> None:
        """Deliver the queued messages until `finish` is called, starting with those that a previous run of the agent left on disk."""
        with contextlib.suppress(OSError, CodecError, LateAnswer):
            found = await self._worker.run(lambda _: loads(Kept, self._file.read_bytes()), DISK_S)
            here = {each.message.identity for each in self._waiting}
            self._keep((*(each for each in found.waiting if each.message.identity not in here), *self._waiting))
        while not self._is_closing:
            self._bell.clear()
            self._forget()
            pause_s = await self._send() if self._waiting else REST_S
            await wait_for_event(self._bell, pause_s)

    def finish(self) -> None:
        """Make `run` return after the current delivery. If that were cancelled, the message would be sent again after a restart."""
        self._is_closing = True
        self._bell.set()

    async def close(self) -> None:
        """Wait for the pending disk writes, and stop the thread. Queued messages remain on disk."""
        with contextlib.suppress(LateAnswer):
            await self._worker.run(lambda _: None, DISK_S)
        self._worker.stop()

    def _forget(self) -> None:
        """Drop the messages that another node has taken over, and those that are too old."""
        now = self._clock.wall_s()
        late = [each for each in self._waiting if now - each.message.wall_s > KEPT_S + (self._limit.within_s if each.is_held else 0)]
        left = tuple(each for each in self._waiting if each not in late and not self._is_others(each.message.identity))
        if late:
            log.warning("notification.dropped", channel=self._channel, messages=len(late), reason=self.problem)
        if left != self._waiting:
            self._keep(left)

    async def _send(self) -> float:
        """Send the next batch if the rate limit allows it. Return the time to wait before the next attempt."""
        first = self._waiting[0].done
        batch = tuple(each for each in self._waiting if each.done == first)
        message = joined(tuple(each.message for each in batch))
        now = self._clock.now()
        self._sent = tuple(at for at in self._sent if observer_elapsed_s(at, now) < self._limit.within_s)
        opens_in_s = self._limit.opens_in_s(self._sent, now, is_urgent=message.is_urgent)
        if opens_in_s > 0:
            if not all(each.is_held for each in batch):
                self._settled(frozenset(each.message.identity for each in batch))
                self._keep(tuple(replace(each, is_held=each.is_held or each in batch) for each in self._waiting))
            return min(opens_in_s, REST_S)
        if self._limit.opens_in_s((*self._sent, now), now, is_urgent=False) > 0 and not message.is_urgent:
            message = replace(
                message,
                remark=f"Rate limit reached. Further notifications will be sent as one message within {lasting(self._limit.within_s)}.",
            )
        said = await self._way.send(message, self._clock.wall_s(), frozenset(first))
        return self._take(batch, said)

    def _take(self, batch: tuple[Waiting, ...], said: tuple[DeliveryResult, ...]) -> float:
        """Update the queue from the delivery results. Return the time to wait before the next attempt."""
        taken = [result for result in said if result.is_taken]
        refused = [result for result in said if not result.is_taken]
        identities = frozenset(each.message.identity for each in batch)
        if taken:
            self._sent = (*self._sent, self._clock.now())
        if taken or not refused:
            self._settled(identities)
        done = (*batch[0].done, *(result.mark for result in taken))
        left = (replace(each, done=done) if each.message.identity in identities else each for each in self._waiting)
        self._keep(tuple(each for each in left if refused or each.message.identity not in identities))
        self._metrics.notification_ended(self._channel, is_sent=not refused)
        self._tell("; ".join(f"{result.known_as}: {result.sentence}" for result in refused[:3]))
        self._pause_s = min(max(FIRST_PAUSE_S, 2 * self._pause_s), LONGEST_PAUSE_S) if refused else 0.0
        return self._pause_s

    def _tell(self, problem: str) -> None:
        """Record the delivery error, and log only when delivery starts failing or works again."""
        if problem and not self.problem:
            log.warning("notification.failed", channel=self._channel, reason=problem)
        elif self.problem and not problem:
            log.info("notification.sent_again", channel=self._channel)
        self.problem = problem
