"""A planned switchover under Sentinel.

SENTINEL FAILOVER alone leaves the old master writable for about 10 s, and those writes are lost. So the master's writes are paused until
it is a replica and its clients are disconnected. Redis itself ends the pause after PAUSE_S, in case the agent dies.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from actions.base import ActionError
from actions.redis.session import RedisRefused
from agent.configuration.address import host_and_port
from agent.configuration.sections.instances import Sentinel
from agent.engines.sentinel.failover_request import request_failover
from agent.engines.sentinel.rules import SentinelView, Verdict, candidates
from agent.engines.sentinel.servers import RedisServers
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import Instant, holder_elapsed_s
from agent.toolkit.polling import Polling
from checks.redis.commands import PROBE_KEY

PAUSE_S = 30.0
CATCH_UP_TIMEOUT_S = 3.0
SWITCHOVER_TIMEOUT_S = 60.0
"""How long the Sentinels may take to report a new master."""
STEP_TIMEOUT_S = 10.0
"""The deadline of each step after that."""
POLL_S = 0.02
PING_BYTES = 14
"""A paused master still adds a PING to the replication stream, at most once a second."""


class SentinelGroup(Protocol):
    """The group as its loop currently sees it."""

    settings: Sentinel
    verdict: Verdict
    servers: RedisServers

    @property
    def views(self) -> tuple[SentinelView, ...]: ...

    @property
    def is_failing_over(self) -> bool: ...


@dataclass(frozen=True, slots=True)
class StreamPosition:
    """A position in a master's replication stream."""

    replication_id: str
    offset_bytes: int

    def is_reached_by(self, info: Mapping[str, str]) -> bool:
        """Return whether the server with this INFO has everything up to this position. It may have been promoted since."""
        if info.get("master_replid") == self.replication_id:
            return int(info["master_repl_offset"]) >= self.offset_bytes
        return info.get("master_replid2") == self.replication_id and int(info["second_repl_offset"]) > self.offset_bytes


class Switchover:
    """One switchover away from the master at the address `old_master`."""

    def __init__(self, group: SentinelGroup, old_master: str, clock: Clock) -> None:
        self._group = group
        self._servers = group.servers
        self._old_master = old_master
        self._old_name = group.verdict.leader
        self._clock = clock
        self._paused_at: Instant | None = None
        self._position: StreamPosition | None = None
        """The position of the last write before the pause."""

    async def begin(self) -> None:
        """Pause writes on the master, and have a Sentinel start the failover.

        Raises CoordinationRefused if no failover was started, in which case the master is unchanged.
        """
        if loss := await self._servers.check_switchover(self._old_master):
            raise CoordinationRefused(f"the switchover would lose writes, because {loss}. Or, to accept that, send SENTINEL FAILOVER")
        try:
            await self._pause()
            usable = tuple(
                view.name for view in self._group.views if view.master == self._old_master and not view.is_tilted and not view.problem
            )
            await request_failover(self._group.settings, usable)
        except (ActionError, CoordinationError) as error:
            if self._paused_at is not None and (self._group.is_failing_over or self._new_master()):
                return  # Sentinel has started a failover of its own, so writes must stay paused
            await self._unpause()
            raise CoordinationRefused(str(error)) from None

    async def _pause(self) -> None:
        await self._await_replicas(await self._read_position())  # so that clients do not wait for a replica that lags
        async with self._servers.session(self._old_master) as session:
            self._paused_at = self._clock.now()
            await session.execute("CLIENT", "PAUSE", round(PAUSE_S * 1000), "WRITE")
        self._position = await self._read_position()
        await self._await_replicas(self._position)

    async def _unpause(self) -> None:
        if self._paused_at is not None:
            with contextlib.suppress(ActionError):  # the pause also expires
                async with self._servers.session(self._old_master) as session:
                    await session.execute("CLIENT", "UNPAUSE")

    async def _read_position(self) -> StreamPosition:
        info = await self._servers.info(self._old_master)
        if info.get("role") != "master":
            raise ActionError(f"{self._old_name} is no longer the master")
        return StreamPosition(info["master_replid"], int(info["master_repl_offset"]))

    async def _await_replicas(self, position: StreamPosition) -> None:
        """Wait until every candidate has reached `position`, because Sentinel may choose any of them."""

        async def check() -> None:
            for address in candidates(self._group.views, self._old_master):
                if not position.is_reached_by(await self._servers.info(address)):
                    raise ActionError(f"Redis at {address} did not catch up within {CATCH_UP_TIMEOUT_S:g} s")

        try:
            await Polling(CATCH_UP_TIMEOUT_S, POLL_S, self._clock).retry(check, ActionError)
        except ActionError as error:
            raise ActionError(
                f"Sentinel could promote a replica that lacks writes ({error}). Repair it, or set its replica-priority to 0"
            ) from None

    async def finish(self) -> str:
        """Complete and verify the switchover, and return its result. Raises ActionError if it has failed or may have lost writes."""
        await Polling(SWITCHOVER_TIMEOUT_S, POLL_S, self._clock).until(self._new_master)
        new_master = self._new_master()
        if not new_master:
            raise ActionError(f"{self._old_name} is still the primary after {SWITCHOVER_TIMEOUT_S:g} s. See the logs of the Sentinels")
        result = f"{self._group.verdict.leader or new_master} is now the primary"
        try:
            await self._complete(new_master)
        except ActionError as error:
            raise ActionError(f"{result}, but {error}") from None
        return f"{result}, and has every acknowledged write"

    async def _complete(self, new_master: str) -> None:
        announced = next((view.announced_master for view in self._group.views if view.master == new_master), "") or new_master
        has_pause_held = await self._has_pause_held()
        try:
            await Polling(STEP_TIMEOUT_S, POLL_S, self._clock).retry(partial(self._demote, announced), ActionError)
        except ActionError as error:
            raise ActionError(f"{self._old_name} was not demoted, and writes that it still accepts are lost ({error})") from None
        await Polling(STEP_TIMEOUT_S, POLL_S, self._clock).until(lambda: not self._group.is_failing_over)
        if self._new_master() != new_master:
            raise ActionError("Sentinel has failed over again, so acknowledged writes may be lost")
        await Polling(STEP_TIMEOUT_S, POLL_S, self._clock).retry(partial(self._check_writable, new_master), ActionError)
        if not has_pause_held:
            raise ActionError(f"the pause on {self._old_name} ended too early, so acknowledged writes may be lost")
        if self._position is None or not self._position.is_reached_by(await self._servers.info(new_master)):
            raise ActionError(f"it lacks the last writes that {self._old_name} acknowledged")
        if self._group.verdict.leader is None:
            raise ActionError("it is not a member of the group, so clients are not routed to it")

    async def _has_pause_held(self) -> bool:
        """Return whether the old master has accepted no write since its writes were paused.

        This has to be checked because any client can end the pause. If the old master's position cannot be read, the result depends only on
        whether the pause has timed out.
        """
        assert self._paused_at is not None
        paused_s = holder_elapsed_s(self._paused_at, self._clock.now())
        with contextlib.suppress(ActionError):
            if self._position is not None:
                pings, remainder = divmod((await self._read_position()).offset_bytes - self._position.offset_bytes, PING_BYTES)
                if remainder or pings > paused_s + 1:
                    return False
        return paused_s < PAUSE_S

    async def _demote(self, master: str) -> None:
        """Make the old master a replica of `master`.

        Clients are disconnected before the pause ends, so that they send their waiting writes to the new master.
        """
        async with self._servers.session(self._old_master) as session:
            await session.execute("REPLICAOF", *host_and_port(master))
            await session.execute("CLIENT", "KILL", "TYPE", "normal")
            await session.execute("CLIENT", "KILL", "TYPE", "pubsub")
            await session.execute("CLIENT", "UNPAUSE")
            with contextlib.suppress(RedisRefused):  # Sentinel does not require a writable configuration file either
                await session.execute("CONFIG", "REWRITE")

    async def _check_writable(self, address: str) -> None:
        async with self._servers.session(address) as session:
            if (await session.info()).get("role") != "master":
                raise ActionError("it reports that it is a replica")
            try:
                await session.execute("SETRANGE", PROBE_KEY, 0, "")  # a write that changes nothing
            except RedisRefused as error:
                if error.code != "NOPERM":
                    raise ActionError(f"it rejects writes ({error})") from None

    def _new_master(self) -> str:
        choice = self._group.verdict.choice
        return "" if choice is None or choice.address == self._old_master else choice.address
