"""Stores the calls to /heartbeats/CHECK in the state files of this node's heartbeat checks. Only this module writes those files."""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Iterable

import structlog

from agent.monitoring.scheduler import ScheduledCheck
from agent.toolkit.clock import Clock
from agent.toolkit.codec import dumps
from agent.toolkit.errors import QuorateError
from agent.toolkit.threads import in_thread
from checks.heartbeat import HeartbeatOptions, LastHeartbeat, read_last_heartbeat
from checks.network import ProbeFailed

TIMEOUT_S = 5.0

log = structlog.get_logger()


class Heartbeats:
    """The heartbeat checks of one node. Requests raise `QuorateError`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._options: dict[str, HeartbeatOptions] = {}
        self._writing = asyncio.Lock()
        self.uncalled: set[str] = set()
        """The checks that wait for their first heartbeat."""

    async def reconfigure(self, catalogue: Iterable[ScheduledCheck]) -> None:
        """Apply a new catalogue. The wait for the first heartbeat of a new check begins now."""
        self._options = {entry.name: options for entry in catalogue if isinstance(options := entry.check.options, HeartbeatOptions)}
        self.uncalled &= self._options.keys()
        for check, options in self._options.items():
            try:
                async with asyncio.timeout(TIMEOUT_S), self._writing:
                    last = await in_thread(read_last_heartbeat, options.state_file)
                    if last is None or last.exit_code is None:
                        self.uncalled.add(check)
                    if last is None:
                        await self._write(options, None)
            except (QuorateError, TimeoutError) as error:
                log.warning("heartbeat.not_stored", check=check, sentence=str(error) or "the state directory does not respond")

    def has_check(self, check: str) -> bool:
        return check in self._options

    def accepts(self, check: str, token: str) -> bool:
        """Return whether this is the check's token. Raises QuorateError if its file cannot be read."""
        try:
            expected = self._options[check].current_token().strip()
        except ProbeFailed:
            raise QuorateError(f"the agent cannot read the token_file of {check}") from None
        return bool(expected) and hmac.compare_digest(expected.encode(), token.encode("utf-8", "surrogatepass"))

    async def record(self, check: str, exit_code: int) -> None:
        """Store a heartbeat durably. Raises QuorateError."""
        options = self._options[check]
        try:
            async with asyncio.timeout(TIMEOUT_S), self._writing:
                await self._write(options, exit_code)
                self.uncalled.discard(check)
        except TimeoutError:
            raise QuorateError("the heartbeat may not have been stored, because the state directory does not respond") from None

    async def _write(self, options: HeartbeatOptions, exit_code: int | None) -> None:
        assert options.state_file is not None
        await in_thread(options.state_file.write, dumps(LastHeartbeat(self._clock.wall_s(), exit_code)))
