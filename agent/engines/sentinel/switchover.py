"""Pass an operator's switchover to a Sentinel: SENTINEL CKQUORUM first, then SENTINEL FAILOVER."""

from __future__ import annotations

import asyncio

from agent.configuration.address import host_and_port
from agent.configuration.instances import Sentinel
from agent.engines.sentinel.watch import context_of, login_of
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.words import clean
from checks.base import RunLog
from checks.network import ProbeFailed, Progress, explain_os_error
from checks.redis.client import Refused, connected
from checks.sentinel.client import target_at

WITHIN_S = 2.0


async def ask_for_failover(settings: Sentinel, sentinels: tuple[str, ...]) -> str:
    """Have the first of these that answers begin a failover; its name.

    Raises CoordinationRefused with the Sentinel's own words when there cannot be one, CoordinationError when none of them answers.
    """
    silent: list[str] = []
    for name in sentinels:
        try:
            async with asyncio.timeout(WITHIN_S):
                refused = await _ask_one(settings, name)
        except ProbeFailed as failed:
            silent.append(failed.failure.sentence)
            continue
        except OSError as error:  # a deadline is one, too
            silent.append(explain_os_error(error, f"Sentinel {name}").sentence)
            continue
        if refused:
            raise CoordinationRefused(f"Sentinel {name} refused the failover: {refused}")
        return name
    raise CoordinationError(
        f"no Sentinel is available for the failover ({'; '.join(silent) or 'none reports the master that the majority reports'})"
    )


async def _ask_one(settings: Sentinel, name: str) -> str:
    """Why it refuses; empty: the failover has begun. It is asked for one only when CKQUORUM says that it could be agreed upon."""
    host, port = host_and_port(name)
    target = target_at(host, port, tls=settings.tls is not None)
    async with connected(target, login_of(settings), context_of(settings.tls), Progress(RunLog())) as session:
        for command in ("CKQUORUM", "FAILOVER"):
            (answer,) = await session.ask_together(("SENTINEL", command, settings.master))
            if isinstance(answer, Refused):
                return clean(answer.words)
    return ""
