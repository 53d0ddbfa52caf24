"""Predicts whether a switchover would cause a full synchronisation of a large data set, and names the setting that causes it.

The old primary is restarted. It continues with a partial resync only if it saved its data when it stopped, and if the new primary's
backlog still has everything that was written meanwhile. The other replicas need the backlog for a moment only.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from actions.base import ActionError
from actions.redis.instance import RedisInstance
from actions.redis.lifecycle import is_save_too_slow
from actions.redis.session import connected
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import size_text

TIMEOUT_S = 5.0
LARGE_DATA_BYTES = 256 << 20
"""The full synchronisation of less data takes only seconds."""
RESTART_S = 5.0
LOAD_BYTES_PER_S = 50 << 20
"""A cautious estimate of how fast Redis loads a dump file."""


class ResyncForecast:
    """Watches one instance. It measures the write rate between two calls."""

    def __init__(self, instance: RedisInstance, clock: Clock) -> None:
        self._instance = instance
        self._clock = clock
        self._last_offset: tuple[str, int, Instant] | None = None

    async def warning(self) -> str:
        """Return the warning for this server, or "" if there is none or it is not the primary."""
        try:
            async with asyncio.timeout(TIMEOUT_S), connected(self._instance.local) as session:
                info = await session.info()
            write_bytes_per_s = self._measure_write_rate(info["master_replid"], int(info["master_repl_offset"]))
            return resync_warning(info, write_bytes_per_s, self._instance.handover_timeout_s) if info["role"] == "master" else ""
        except (ActionError, TimeoutError, KeyError, ValueError):
            return ""

    def _measure_write_rate(self, replication_id: str, offset: int) -> float:
        now = self._clock.now()
        previous = self._last_offset
        self._last_offset = (replication_id, offset, now)
        if previous is None or previous[0] != replication_id:
            return 0.0
        return (offset - previous[1]) / max(1.0, observer_elapsed_s(previous[2], now))


def resync_warning(info: Mapping[str, str], write_bytes_per_s: float, handover_timeout_s: float) -> str:
    """Return the warning for a primary with this INFO, or "". The suggested size is a power of two, so that the text seldom changes."""
    data_bytes = int(info["used_memory"])
    if data_bytes < LARGE_DATA_BYTES:
        return ""
    backlog_bytes = int(info["repl_backlog_size"])
    needed_bytes = int(write_bytes_per_s * (RESTART_S + data_bytes / LOAD_BYTES_PER_S))
    causes = []
    if backlog_bytes < needed_bytes:
        suggested = size_text(2 << needed_bytes.bit_length())
        causes.append(
            f"repl-backlog-size ({size_text(backlog_bytes)}) is too small for the write rate; set it to {suggested} on every member"
        )
    if is_save_too_slow(info, handover_timeout_s):
        limit = f"the lower of redis.stop_timeout and quorum.patience ({handover_timeout_s:g} s)"
        causes.append(f"a save takes too long for {limit}, and raising that lengthens the downtime")
    return f"a switchover would cause a full synchronisation, because {', and because '.join(causes)}" if causes else ""
