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
from agent.configuration.instances import Sentinel
from agent.engines.sentinel.names import MemberNames
from agent.engines.sentinel.rules import Hearing, RedisView, SentinelView
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant
from agent.toolkit.tls_options import TlsOptions
from agent.toolkit.waiting import wait_for_event
from checks.base import RunLog
from checks.network import Failure, ProbeFailed, Progress, Reason, explain_os_error
from checks.redis.client import Login, Refused, Session, connected
from checks.secret_file import secret_of
from checks.sentinel.client import read_facts, target_at
from checks.sentinel.facts import SentinelFacts, address_of
from checks.tls_trust import context_for

log = structlog.get_logger()

SWITCHED = "+switch-master"
CHANNELS = (SWITCHED, "+promoted-slave", "+failover-end", "+config-update-from", "+reset-master", "+odown", "-odown", "+tilt", "-tilt")
"""The events that trigger an immediate poll."""
UNREACHED = frozenset({Reason.TIMEOUT, Reason.UNREACHABLE, Reason.UNRESOLVED, Reason.NO_ROUTE, Reason.LOCAL})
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
        changed: Callable[[], None],
        switched: Callable[[str, str], None],
        pause_s: Callable[[], float],
        names: MemberNames,
    ) -> None:
        host, port = host_and_port(name)
        self._target = target_at(host, port, tls=settings.tls is not None)
        self._settings = settings
        self._clock = clock
        self._changed = changed
        self._switched = switched
        self._pause_s = pause_s
        self._names = names
        self._woken = asyncio.Event()
        self._asked = clock.now()
        self.view = SentinelView(name, Hearing.SILENT, self._asked, self._asked, "not queried yet")

    def wake(self) -> None:
        """Poll the Sentinel now."""
        self._woken.set()

    async def run(self) -> None:
        """Poll the Sentinel, and reconnect after each failure, until cancelled."""
        while True:
            try:
                await self._converse()
            except ProbeFailed as failed:
                self._fail(failed.failure)
            except TimeoutError:
                self._fail(Failure(Reason.TIMEOUT, f"{self._target.name} did not respond within {TIMEOUT_S:g} s"))
            except OSError as error:
                self._fail(explain_os_error(error, self._target.name))
            await self._rest(self._settings.every)

    async def _rest(self, pause_s: float) -> None:
        """Wait for an event, for at most `interval_s`. An event that arrived during a query is not lost."""
        await wait_for_event(self._woken, pause_s)
        self._woken.clear()

    # ------------------------------------------------------------------ one connection

    async def _converse(self) -> None:
        """Connect, subscribe, and poll until that fails."""
        login = login_of(self._settings)
        context = context_of(self._settings.tls)
        progress = Progress(RunLog())
        self._asked = self._clock.now()
        async with contextlib.AsyncExitStack() as both:
            async with asyncio.timeout(TIMEOUT_S):
                talk = await both.enter_async_context(connected(self._target, login, context, progress))
                await self._ask(talk)
                ear = await both.enter_async_context(connected(self._target, login, context, progress))
                (heard,) = await ear.ask_together(("SUBSCRIBE", *CHANNELS))
            if isinstance(heard, Refused):
                log.warning("sentinel.not_heard", reason=f"{heard}; polling every {self._settings.every:g} s without a subscription")
            listener = asyncio.create_task(self._listen(ear), name=f"hears {self.view.name}")
            try:
                while not listener.done():
                    await self._rest(self._pause_s())
                    async with asyncio.timeout(TIMEOUT_S):
                        await self._ask(talk)
                await listener
            finally:
                listener.cancel()
                await asyncio.gather(listener, return_exceptions=True)

    async def _listen(self, ear: Session) -> None:
        while True:
            message = await ear.hear()
            if isinstance(message, list) and len(message) == 3 and message[0] == "message":
                address = switched_to(message[2], self._settings.master) if message[1] == SWITCHED else None
                if address is not None:
                    self._switched(self.view.name, await self._names.listed(address))
                self.wake()

    async def _ask(self, talk: Session) -> None:
        self._asked = self._clock.now()
        facts = await read_facts(talk, self._settings.master)
        listed = await self._names.as_listed(facts)
        self.view = replace(view_of(listed, self.view, self._asked), announced_master=facts.master)
        self._changed()

    def _fail(self, failure: Failure) -> None:
        hearing = Hearing.SILENT if failure.reason in UNREACHED else Hearing.REFUSES
        self.view = replace(self.view, hearing=hearing, asked=self._asked, problem=failure.sentence)
        self._changed()


def switched_to(text: object, master: str) -> str | None:
    """Return the new address in a `+switch-master` message, or None if it is about another master.

    The message consists of the master's name, the old host and port, and the new host and port.
    """
    words = text.split() if isinstance(text, str) else []
    return address_of(words[3], words[4]) if len(words) == 5 and words[0] == master else None


def view_of(facts: SentinelFacts, before: SentinelView, asked: Instant) -> SentinelView:
    """Convert a Sentinel's facts into the view that the rules use. `previous` is its last view."""
    return SentinelView(
        name=before.name,
        hearing=Hearing.ANSWERS,
        asked=asked,
        since=before.since if before.master == facts.master else asked,
        master=facts.master,
        epoch=facts.epoch,
        is_down=facts.is_down,
        is_failing_over=facts.is_failing_over,
        is_tilted=facts.is_tilted,
        sentinels=facts.sentinels,
        refusal=facts.refusal,
        instances=tuple(
            RedisView(i.address, i.is_down, i.is_linked, i.priority, i.offset_bytes, i.heard_s, i.is_stale) for i in facts.instances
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
