"""Poll one Sentinel: periodically, at once when it publishes an event about its masters, and more often during a failover.

Two connections are needed, because a subscribed Redis connection cannot send commands. An event only triggers the next query; the query's
reply is what counts. The watch never raises or gives up, and every step has a deadline.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Callable
from dataclasses import replace

import structlog

from agent.configuration.address import host_and_port
from agent.configuration.sections.instances import Sentinel
from agent.engines.sentinel.names import MemberNames
from agent.engines.sentinel.rules import PollOutcome, RedisView, SentinelView
from agent.toolkit.clock import Clock
from agent.toolkit.hosts import with_port
from agent.toolkit.instant import Instant
from agent.toolkit.security.tls_options import TlsOptions
from agent.toolkit.waiting import cancel_and_wait, wait_for_event
from checks.base import RunLog
from checks.network import Failure, ProbeFailed, Progress, Reason, explain_os_error
from checks.redis.client import Login, Refused, Session, connected
from checks.secret_file import secret_of
from checks.sentinel.client import read_facts, target_at
from checks.sentinel.facts import SentinelFacts
from checks.tls_trust import context_for

log = structlog.get_logger()

SWITCH_MASTER = "+switch-master"
CHANNELS = (
    SWITCH_MASTER,
    "+try-failover",
    "+promoted-slave",
    "+failover-end",
    "+config-update-from",
    "+reset-master",
    "+odown",
    "-odown",
    "+tilt",
    "-tilt",
)
"""The events that trigger an immediate poll."""
UNREACHABLE_REASONS = frozenset({Reason.TIMEOUT, Reason.UNREACHABLE, Reason.UNRESOLVED, Reason.NO_ROUTE, Reason.LOCAL})
"""Failures after which the host may be on the other side of a partition."""
TIMEOUT_S = 1.0
"""The deadline of a query, and of connecting together with the first query."""


class SentinelWatch:
    """Watches one Sentinel of a group.

    `on_change` is called after every reply and failure, and `interval_s` returns the current polling interval. `on_switch` is called with
    the Sentinel's name and the new master's address when it publishes +switch-master.
    """

    def __init__(
        self,
        name: str,
        settings: Sentinel,
        clock: Clock,
        on_change: Callable[[], None],
        on_switch: Callable[[str, str], None],
        interval_s: Callable[[], float],
        names: MemberNames,
    ) -> None:
        host, port = host_and_port(name)
        self._target = target_at(host, port, tls=settings.tls is not None)
        self._settings = settings
        self._clock = clock
        self._on_change = on_change
        self._on_switch = on_switch
        self._interval_s = interval_s
        self._names = names
        self._wakeup = asyncio.Event()
        self._queried_at = clock.now()
        self.view = SentinelView(name, PollOutcome.UNREACHABLE, self._queried_at, self._queried_at, "not queried yet")

    def wake(self) -> None:
        """Poll the Sentinel now."""
        self._wakeup.set()

    async def run(self) -> None:
        """Poll the Sentinel, and reconnect after each failure, until cancelled."""
        while True:
            try:
                await self._poll_connection()
            except ProbeFailed as failure:
                self._fail(failure.failure)
            except TimeoutError:
                self._fail(Failure(Reason.TIMEOUT, f"{self._target.name} did not respond within {TIMEOUT_S:g} s"))
            except OSError as error:
                self._fail(explain_os_error(error, self._target.name))
            await self._sleep(self._settings.every)

    async def _sleep(self, interval_s: float) -> None:
        """Wait for an event, for at most `interval_s`. An event that arrived during a query is not lost."""
        await wait_for_event(self._wakeup, interval_s)
        self._wakeup.clear()

    # ------------------------------------------------------------------ one connection

    async def _poll_connection(self) -> None:
        """Connect, subscribe, and poll until that fails."""
        login = login_of(self._settings)
        context = context_of(self._settings.tls)
        progress = Progress(RunLog())
        self._queried_at = self._clock.now()
        async with contextlib.AsyncExitStack() as stack:
            async with asyncio.timeout(TIMEOUT_S):
                session = await stack.enter_async_context(connected(self._target, login, context, progress))
                await self._query(session)
                subscriber = await stack.enter_async_context(connected(self._target, login, context, progress))
                (reply,) = await subscriber.pipeline(("SUBSCRIBE", *CHANNELS))
            if isinstance(reply, Refused):
                log.warning("sentinel.not_heard", reason=f"{reply}; polling every {self._settings.every:g} s without a subscription")
            listener = asyncio.create_task(self._listen(subscriber), name=f"subscription to {self.view.name}")
            try:
                while not listener.done():
                    await self._sleep(self._interval_s())
                    async with asyncio.timeout(TIMEOUT_S):
                        await self._query(session)
                await listener
            finally:
                await cancel_and_wait(listener)

    async def _listen(self, subscriber: Session) -> None:
        while True:
            message = await subscriber.read_reply()
            if isinstance(message, list) and len(message) == 3 and message[0] == "message":
                address = parse_switch_master(message[2], self._settings.master) if message[1] == SWITCH_MASTER else None
                if address is not None:
                    self._on_switch(self.view.name, await self._names.normalise(address))
                self.wake()

    async def _query(self, session: Session) -> None:
        self._queried_at = self._clock.now()
        facts = await read_facts(session, self._settings.master)
        normalised = await self._names.normalise_facts(facts)
        self.view = replace(view_of(normalised, self.view, self._queried_at), announced_master=facts.master)
        self._on_change()

    def _fail(self, failure: Failure) -> None:
        outcome = PollOutcome.UNREACHABLE if failure.reason in UNREACHABLE_REASONS else PollOutcome.REJECTED
        self.view = replace(self.view, outcome=outcome, queried_at=self._queried_at, problem=failure.sentence)
        self._on_change()


def parse_switch_master(text: object, master: str) -> str | None:
    """Return the new address in a `+switch-master` message, or None if it is about another master.

    The message consists of the master's name, the old host and port, and the new host and port.
    """
    fields = text.split() if isinstance(text, str) else []
    return with_port(fields[3], fields[4]) if len(fields) == 5 and fields[0] == master else None


def view_of(facts: SentinelFacts, previous: SentinelView, queried_at: Instant) -> SentinelView:
    """Convert a Sentinel's facts into the view that the rules use. `previous` is its last view."""
    return SentinelView(
        name=previous.name,
        outcome=PollOutcome.RESPONDED,
        queried_at=queried_at,
        since=previous.since if previous.master == facts.master else queried_at,
        master=facts.master,
        epoch=facts.epoch,
        is_down=facts.is_down,
        is_failing_over=facts.is_failing_over,
        is_tilted=facts.is_tilted,
        sentinels=facts.sentinels,
        refusal=facts.refusal,
        instances=tuple(
            RedisView(
                instance.address,
                instance.is_down,
                instance.is_linked,
                instance.priority,
                instance.offset_bytes,
                instance.heard_s,
                instance.is_stale,
            )
            for instance in facts.instances
        ),
    )


def login_of(settings: Sentinel) -> Login:
    """Return the login for the Sentinels, or an empty one if the password is unreadable. That query still tests reachability."""
    try:
        return Login(settings.user, secret_of("password_file", settings.password, settings.password_file))
    except ProbeFailed:
        return Login()


def context_of(tls: TlsOptions | None) -> ssl.SSLContext | None:
    """Return the TLS context, or None without TLS. Raises ProbeFailed."""
    return None if tls is None else context_for(tls.client_tls)
