"""Pass an operator's switchover to a Sentinel: SENTINEL CKQUORUM first, then SENTINEL FAILOVER."""

from __future__ import annotations

import asyncio

from agent.configuration.address import host_and_port
from agent.configuration.sections.instances import Sentinel
from agent.engines.sentinel.watch import context_of, login_of
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.text import clean
from checks.base import RunLog
from checks.network import ProbeFailed, Progress, explain_os_error
from checks.redis.client import Refused, connected
from checks.sentinel.client import target_at

TIMEOUT_S = 2.0


async def request_failover(settings: Sentinel, sentinels: tuple[str, ...]) -> str:
    """Ask the first Sentinel that responds to start a failover, and return its name.

    Raises CoordinationRefused if it refuses, and CoordinationError if none responds. In both cases no failover has started.
    """
    failures: list[str] = []
    for name in sentinels:
        try:
            refusal = await _request_from(settings, name)
        except ProbeFailed as failure:
            failures.append(failure.failure.sentence)
            continue
        except OSError as error:  # this includes timeouts
            failures.append(explain_os_error(error, f"Sentinel {name}").sentence)
            continue
        if refusal:
            raise CoordinationRefused(f"Sentinel {name} refused the failover: {refusal}")
        return name
    raise CoordinationError(
        f"no Sentinel is available for the failover ({'; '.join(failures) or 'none reports the master that the majority reports'})"
    )


async def _request_from(settings: Sentinel, name: str) -> str:
    """Request a failover from one Sentinel. Return its refusal, or "" if a failover may be running.

    A request whose reply is lost must not be repeated on another Sentinel.
    """
    host, port = host_and_port(name)
    target = target_at(host, port, tls=settings.tls is not None)
    is_sent = False
    try:
        async with (
            asyncio.timeout(TIMEOUT_S),
            connected(target, login_of(settings), context_of(settings.tls), Progress(RunLog())) as session,
        ):
            (reply,) = await session.pipeline(("SENTINEL", "CKQUORUM", settings.master))
            if not isinstance(reply, Refused):
                is_sent = True
                (reply,) = await session.pipeline(("SENTINEL", "FAILOVER", settings.master))
    except ProbeFailed, OSError:
        if is_sent:
            return ""
        raise
    return clean(reply.text) if isinstance(reply, Refused) and reply.code != "INPROG" else ""
