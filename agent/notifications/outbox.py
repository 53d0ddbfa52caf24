"""A channel's delivery queue: stored on disk until delivered, retried with backoff, and rate-limited.

Each address gets all that it lacks as one message. If it refuses that, it gets them one by one, so that none holds up another. Enqueuing
never blocks, because a thread writes the file. If the disk is full, messages are still sent as long as the agent runs.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import structlog

from agent.decision.event_kind import ConditionKind
from agent.notifications.dedup import RateLimit
from agent.notifications.incidents import INCIDENT_INTERVAL_S
from agent.notifications.notices import Message, Notice, Stage, merge_messages, without_superseded
from agent.notifications.transports import Address, DeliveryResult, Transport, unusable_file_result
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level
from agent.toolkit.clock import Clock
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import StorageError, make_private_dir, replace_file
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.threads import JobTimeout, Worker
from agent.toolkit.units import format_elapsed
from agent.toolkit.waiting import wait_for_event

log = structlog.get_logger()

MAX_AGE_S = 3600.0
"""A message that could not be sent for this long is dropped."""
MAX_QUEUED = 100
MAX_SINGLE_MESSAGES = 3
"""How many messages one attempt sends by themselves."""
FIRST_RETRY_DELAY_S = 5.0
MAX_RETRY_DELAY_S = 300.0
IDLE_INTERVAL_S = 60.0
DISK_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class QueuedMessage:
    """A queued notification. `done` has the digest of each address that has received it, or DIGEST/PROBLEM for a part of it."""

    message: Message
    done: tuple[str, ...] = ()
    is_held: bool = False
    """The message is being held back by the rate limit."""
    failures: int = 0
    """How often it has failed when it was sent by itself."""

    def lacking_at(self, address: Address) -> list[Notice]:
        done = frozenset(self.done)
        return [notice for notice in self.message.all_notices if not {address.digest, f"{address.digest}/{notice.problem}"} & done]

    def after(self, address: Address, result: DeliveryResult) -> QueuedMessage:
        """Return the entry with what the address has accepted of it."""
        if result.problems is None:
            return replace(self, done=(*self.done, address.digest)) if result.is_delivered else self
        accepted = {notice.problem for notice in self.lacking_at(address)} & {*result.problems}
        return replace(self, done=(*self.done, *(f"{address.digest}/{problem}" for problem in sorted(accepted))))


@dataclass(frozen=True, slots=True)
class QueueFile:
    """The content of the queue file."""

    waiting: tuple[QueuedMessage, ...] = ()


def _pages(messages: Iterable[Message]) -> set[tuple[str, str]]:
    return {(notice.event, notice.subject) for message in messages for notice in message.all_notices if notice.is_urgent}


class Outbox:
    """A channel's queue.

    `is_taken_over` tests if another node sends a message. `on_settled` gets the messages that no other node must send, and `on_delivered`
    the notices that an address has accepted.
    """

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
        on_delivered: Callable[[Iterable[Notice]], None] = lambda _: None,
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
        self._on_delivered = on_delivered
        self._worker = Worker("quorate-notices")
        self._queue: tuple[QueuedMessage, ...] = ()
        self._sent_times: tuple[Instant, ...] = ()
        self._paged: dict[tuple[str, str], Instant] = {}
        """When an urgent notice of each event and subject was last sent, within the rate limit's period."""
        self._paused_until: dict[str, Instant] = {}
        """Until when each service that keeps incidents is sent nothing but outages."""
        self._retry_delay_s = 0.0
        self._wakeup = asyncio.Event()
        self._is_closing = False
        self.problem = ""
        """Why delivery is failing, or "" if it works."""

    def put(self, message: Message) -> None:
        """Queue a message for delivery. It replaces what earlier ones say about the same conditions."""
        earlier = [
            replace(queued, message=without_superseded(queued.message, message)) if queued.message.wall_s <= message.wall_s else queued
            for queued in self._queue
            if not self._is_probe(queued)
        ]
        if emptied := frozenset(queued.message.identity for queued in earlier if not queued.message.notices):
            self._on_settled(emptied)
        self._set_queue((*(queued for queued in earlier if queued.message.notices), QueuedMessage(message)))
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
            remaining = (QueuedMessage(self._probe(now, has_lost=not all(map(self._is_probe, expired))), self._queue[-1].done),)
        if remaining != self._queue:
            self._set_queue(remaining)

    def _probe(self, wall_s: float, *, has_lost: bool) -> Message:
        """Return what a failing channel is sent when nothing else waits. Only a delivery can show that it works again.

        Unless a message was lost, it is a resolution, which opens no incident.
        """
        subject = f"{self._channel} on {self._node}"
        notice = Notice(
            ConditionKind.CHANNEL.value, subject, Stage.OVER, Level.GOOD, f"{self._node} can deliver to this channel again", wall_s
        )
        if has_lost:
            sentence = f"{self._node} could not deliver to this channel, so notifications may be missing"
            step = ("", "To see the current problems", "quorate status")
            notice = Notice(notice.event, subject, Stage.HAPPENED, Level.FAIR, sentence, wall_s, *step)
        return Message(self._clock.nonce(), self._node, wall_s, (notice,))

    def _is_probe(self, queued: QueuedMessage) -> bool:
        return [(notice.subject, notice.stage) for notice in queued.message.notices] == [(f"{self._channel} on {self._node}", Stage.OVER)]

    async def _send(self) -> float:
        """Send each address what it lacks, and return the time to wait before the next attempt."""
        held_s = self._hold_back()
        released = {queued.message.identity for queued in self._queue if queued.done or not held_s}
        delays_s = [min(held_s, IDLE_INTERVAL_S)] if held_s else []
        if not released:
            return delays_s[0]
        try:
            addresses = await self._transport.addresses()
        except ConfigurationError as error:
            return min([*delays_s, self._note_failures([unusable_file_result(error)])])
        results = await self._deliver(dict.fromkeys(addresses, released))
        failed = {address: result for address, result in results.items() if not result.is_delivered}
        await self._deliver_singly([address for address, result in failed.items() if not result.is_unavailable], released)
        self._set_queue(tuple(queued for queued in self._queue if any(map(queued.lacking_at, addresses))))
        waiting = [address for address in addresses if self._lacking(address, released)]
        if results or not waiting:
            retry_delay_s = self._note_failures([failed[address] for address in waiting if address in failed])
            delays_s += [retry_delay_s] if retry_delay_s else []
        return min([*delays_s, *(self._pause_s(address) for address in waiting if address not in failed)], default=0.0)

    def _lacking(self, address: Address, identities: Collection[str]) -> list[QueuedMessage]:
        return [queued for queued in self._queue if queued.message.identity in identities and queued.lacking_at(address)]

    def _pause_s(self, address: Address) -> float:
        until = self._paused_until.get(address.digest)
        return 0.0 if until is None else max(0.0, observer_elapsed_s(self._clock.now(), until))

    async def _deliver_singly(self, addresses: list[Address], identities: Collection[str]) -> None:
        """Send some of the messages that these addresses have refused together, beginning with those that have failed least often."""
        turns: list[dict[Address, Collection[str]]] = [{} for _ in range(MAX_SINGLE_MESSAGES)]
        for address in addresses:
            newest_first = self._lacking(address, identities)[::-1]
            ordered = sorted(newest_first, key=lambda queued: (queued.failures, not queued.message.is_urgent))
            for turn, queued in zip(turns, ordered if len(ordered) > 1 else (), strict=False):
                turn[address] = {queued.message.identity}
        for turn in turns:
            await self._deliver(turn)

    async def _deliver(self, selected: Mapping[Address, Collection[str]]) -> dict[Address, DeliveryResult]:
        """Send each address one message with what it lacks of the selected ones, and record what it has accepted."""
        messages = {address: message for address, identities in selected.items() if (message := self._message_for(address, identities))}
        if not messages:
            return {}
        results = dict(zip(messages, await self._transport.send(messages, self._clock.wall_s()), strict=True))
        now = self._clock.now()
        begun = {queued.message.identity for queued in self._queue if queued.done}
        for address, result in results.items():
            self._apply_result(address, selected[address], result)
            self._paused_until[address.digest] = now.after(self._pause_s(address) + INCIDENT_INTERVAL_S * len(result.problems or ()))
        if news := [queued.message for queued in self._queue if queued.done and queued.message.identity not in begun]:
            self._sent_times = (*self._sent_times, now)
            self._paged |= dict.fromkeys(_pages(news), now)
            self._on_settled(frozenset(message.identity for message in news))
        self._metrics.notification_ended(self._channel, is_sent=all(result.is_delivered for result in results.values()))
        return results

    def _message_for(self, address: Address, identities: Collection[str]) -> Message | None:
        parts = tuple(queued.message.with_notices(queued.lacking_at(address)) for queued in self._lacking(address, identities))
        if not parts:
            return None
        message = merge_messages(parts)
        if self._pause_s(address):
            message = message.with_notices(notice for notice in message.notices if notice.is_outage)
        return self._with_remark(message) if message.notices else None

    def _apply_result(self, address: Address, identities: Collection[str], result: DeliveryResult) -> None:
        sent = self._lacking(address, identities)
        failures = int(len(sent) == 1 and not result.is_delivered)
        updated = {queued.message.identity: replace(queued.after(address, result), failures=queued.failures + failures) for queued in sent}
        self._set_queue(tuple(updated.get(queued.message.identity, queued) for queued in self._queue))
        remaining = {notice.problem for queued in updated.values() for notice in queued.lacking_at(address)}
        self._on_delivered([notice for queued in sent for notice in queued.lacking_at(address) if notice.problem not in remaining])

    def _hold_back(self) -> float:
        """Return how long the rate limit holds back the messages that no address has yet, and mark them if it does.

        It does not hold back the first page about a subject within its period, so one that flaps cannot hide another.
        """
        now = self._clock.now()
        self._sent_times = tuple(at for at in self._sent_times if observer_elapsed_s(at, now) < self._limit.within_s)
        self._paged = {key: at for key, at in self._paged.items() if observer_elapsed_s(at, now) < self._limit.within_s}
        fresh = [queued for queued in self._queue if not queued.done]
        pages = _pages(queued.message for queued in fresh)
        if not fresh or pages - self._paged.keys():
            return 0.0
        delay_s = self._limit.delay_s(self._sent_times, now, is_urgent=bool(pages))
        if delay_s > 0 and not all(queued.is_held for queued in fresh):
            self._on_settled(frozenset(queued.message.identity for queued in fresh))
            self._set_queue(tuple(replace(queued, is_held=queued.is_held or not queued.done) for queued in self._queue))
        return delay_s

    def _with_remark(self, message: Message) -> Message:
        now = self._clock.now()
        if message.is_urgent or self._limit.delay_s((*self._sent_times, now), now, is_urgent=False) <= 0:
            return message
        remark = f"Rate limit reached. Further notifications will be sent as one message within {format_elapsed(self._limit.within_s)}."
        return replace(message, remark=remark)

    def _note_failures(self, failed: list[DeliveryResult]) -> float:
        """Record the failures of an attempt, and return the time until the next one, or 0 if there were none."""
        self._set_problem("; ".join(list(dict.fromkeys(f"{result.label}: {result.sentence}" for result in failed))[:3]))
        self._retry_delay_s = min(max(FIRST_RETRY_DELAY_S, 2 * self._retry_delay_s), MAX_RETRY_DELAY_S) if failed else 0.0
        return self._retry_delay_s

    def _set_problem(self, problem: str) -> None:
        """Record the delivery error, and log only when delivery starts failing or works again."""
        if problem and not self.problem:
            log.warning("notification.failed", channel=self._channel, reason=problem)
        elif self.problem and not problem:
            log.info("notification.sent_again", channel=self._channel)
        self.problem = problem
