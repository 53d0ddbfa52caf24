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
    """Ask the first Sentinel that responds to start a failover, and return its name.

    Raises CoordinationRefused if it refuses, and CoordinationError if none responds. In both cases no failover has started.
    """
    silent: list[str] = []
    for name in sentinels:
        try:
            refused = await _ask_one(settings, name)
        except ProbeFailed as failed:
            silent.append(failed.failure.sentence)
            continue
        except OSError as error:  # this includes timeouts
            silent.append(explain_os_error(error, f"Sentinel {name}").sentence)
            continue
        if refused:
            raise CoordinationRefused(f"Sentinel {name} refused the failover: {refused}")
        return name
    raise CoordinationError(
        f"no Sentinel is available for the failover ({'; '.join(silent) or 'none reports the master that the majority reports'})"
    )


async def _ask_one(settings: Sentinel, name: str) -> str:
    """Request a failover from one Sentinel. Return its refusal, or "" if a failover may be running.

    A request whose reply is lost must not be repeated on another Sentinel.
    """
    host, port = host_and_port(name)
    target = target_at(host, port, tls=settings.tls is not None)
    is_sent = False
    try:
        async with (
            asyncio.timeout(WITHIN_S),
            connected(target, login_of(settings), context_of(settings.tls), Progress(RunLog())) as session,
        ):
            (answer,) = await session.ask_together(("SENTINEL", "CKQUORUM", settings.master))
            if not isinstance(answer, Refused):
                is_sent = True
                (answer,) = await session.ask_together(("SENTINEL", "FAILOVER", settings.master))
    except (ProbeFailed, OSError):
        if is_sent:
            return ""
        raise
    return clean(answer.words) if isinstance(answer, Refused) and answer.code != "INPROG" else ""
