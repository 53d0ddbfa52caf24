"""Single Redis commands with a deadline, used to observe group members rather than by configured checks.

Writability is tested with a write that changes nothing. Redis rejects it like any other write: on a replica, after a disk error, when out
of memory, or with too few replicas.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass

from agent.toolkit.clients.redis_client import load_redis
from agent.toolkit.waiting import cancel_and_wait, shielded
from checks.base import RunLog
from checks.network import (
    MAY_STILL_SERVE,
    RESOLVER,
    LastKnownResolver,
    ProbeFailed,
    Progress,
    Reason,
    Resolver,
    explain_os_error,
    timeout_failure,
)
from checks.redis.client import Login, Refused, Session, Target, connected
from checks.redis.facts import Role, parse_info

PROBE_KEY = "quorate:probe"
"""This key never exists, because the probe writes an empty string at offset 0. The user needs permission to SETRANGE it."""


@dataclass(frozen=True, slots=True)
class Server:
    """The address and credentials of a server; `context` is for TLS."""

    target: Target
    login: Login
    context: ssl.SSLContext | None = None


async def execute_once(server: Server, timeout_s: float, *command: str | int, resolver: Resolver = RESOLVER) -> str:
    """Execute one command on a new connection, and return the reply. Raises ProbeFailed, also on a timeout."""
    async with (
        _with_deadline(server, timeout_s) as progress,
        connected(server.target, server.login, server.context, progress, resolver) as session,
    ):
        return await session.execute(*command)


@asynccontextmanager
async def _with_deadline(server: Server, timeout_s: float) -> AsyncIterator[Progress]:
    """Enforce the deadline, and convert a timeout or a socket error into ProbeFailed."""
    await load_redis()
    progress = Progress(RunLog())
    try:
        async with asyncio.timeout(timeout_s):
            yield progress
    except TimeoutError:
        raise timeout_failure(server.target.name, timeout_s, progress).error from None
    except OSError as error:
        raise explain_os_error(error, server.target.name).error from None


class PooledConnection:
    """A persistent connection to one server, so that clients that exhaust `maxclients` cannot lock the agent out.

    It outlasts a timeout, because Redis 8 accepts only ten connections in each round of its clients. Under overload, a new one can
    therefore wait many times as long as a reply does.
    """

    def __init__(self, server: Callable[[], Server], late_limit_s: float, on_late_reply: Callable[[], None]) -> None:
        """Store `server`, a function that returns the server's address and credentials.

        It is called for each new connection, because the password may have changed. A reply that comes within `late_limit_s` after its
        timeout is discarded, and reported to `on_late_reply`.
        """
        self._server = server
        self._late_limit_s = late_limit_s
        self._on_late_reply = on_late_reply
        self._request: asyncio.Task[str] | None = None
        """The only command that may outlast its timeout."""
        self._late_wait: asyncio.Task[None] | None = None
        self._idle: tuple[Session, AsyncExitStack] | None = None
        """The connection while it is not in use. A caller removes it from here, so that two replies cannot be mixed up."""

    async def execute(self, timeout_s: float, *command: str | int) -> str:
        """Execute one command and return the reply. Raises ProbeFailed, also on a timeout."""
        server = self._server()
        async with _with_deadline(server, timeout_s) as progress:
            idle = self._idle
            self._idle = None
            if idle is not None:
                try:
                    return await self._execute_shielded(*idle, *command)
                except ProbeFailed as error:
                    if error.failure.reason is not Reason.CLOSED:
                        raise
            async with AsyncExitStack() as stack:
                session = await stack.enter_async_context(connected(server.target, server.login, server.context, progress))
                return await self._execute_on(session, stack.pop_all(), *command)

    async def _execute_shielded(self, session: Session, stack: AsyncExitStack, *command: str | int) -> str:
        if self._request is not None and not self._request.done():
            return await self._execute_on(session, stack, *command)
        request = self._request = asyncio.create_task(self._execute_on(session, stack, *command), name="a Redis command")
        try:
            return await shielded(request)
        except asyncio.CancelledError:
            self._late_wait = asyncio.create_task(self._wait_for_late_reply(request), name="wait for a late reply of Redis")
            raise

    async def _wait_for_late_reply(self, request: asyncio.Task[str]) -> None:
        with suppress(ProbeFailed, OSError):  # which includes TimeoutError
            await asyncio.wait_for(request, self._late_limit_s)
            self._on_late_reply()

    async def _execute_on(self, session: Session, stack: AsyncExitStack, *command: str | int) -> str:
        """Execute a command on `session`, and return the reply.

        The connection is kept for reuse, unless the command fails or another idle connection has been stored in the meantime.
        """
        async with stack:
            reply = await session.execute(*command)
            if self._idle is None:
                self._idle = session, stack.pop_all()
            return reply

    async def close(self) -> None:
        await cancel_and_wait(self._late_wait, self._request)
        idle = self._idle
        self._idle = None
        if idle is not None:
            await idle[1].aclose()


async def is_writable(server: Server, timeout_s: float) -> tuple[bool | None, str]:
    """Return whether the server accepts writes, and a message. This raises only on cancellation.

    The result is None (unknown) if the failure may be local, or if the server has no free connection. So it is while the server waits for
    a replica's copy, which a failover would only begin again. A server that is out of memory counts as writable, because the replicas hold
    the same data and a failover would not help. If the host name no longer resolves, the last known address is probed. A writable server
    at that address also gives None, because it may be a different server.
    """
    resolver = LastKnownResolver()
    sentence = f"{server.target.name} accepts writes"
    try:
        await execute_once(server, timeout_s, "SETRANGE", PROBE_KEY, 0, "", resolver=resolver)
    except ProbeFailed as error:
        reason = error.failure.reason
        sentence = error.failure.sentence
        if isinstance(error, Refused) and error.code == "NOREPLICAS" and await _is_copying_to_a_replica(server, timeout_s):
            return None, f"{sentence}; a full synchronisation is in progress"
        if not isinstance(error, Refused) or error.code != "OOM":
            return None if reason in MAY_STILL_SERVE else False, sentence
    return resolver.qualify(sentence)


async def is_primary(server: Server, timeout_s: float) -> tuple[bool | None, str]:
    """Like `is_writable`, but without a write."""
    try:
        role = parse_info(await execute_once(server, timeout_s, "INFO")).role
    except ProbeFailed as error:
        return None if error.failure.reason in MAY_STILL_SERVE else False, error.failure.sentence
    except KeyError, ValueError:
        return None, f"{server.target.name} did not send a valid Redis response"
    return role is Role.MASTER, f"{server.target.name} is {'the primary' if role is Role.MASTER else 'a replica'}"


async def _is_copying_to_a_replica(server: Server, timeout_s: float) -> bool:
    """A replica that is loading its copy is listed as online, but has not confirmed any offset."""
    try:
        replicas = parse_info(await execute_once(server, timeout_s, "INFO")).replicas
    except ProbeFailed, KeyError, ValueError:
        return False
    return any(not replica.is_online or not replica.offset_bytes for replica in replicas)
