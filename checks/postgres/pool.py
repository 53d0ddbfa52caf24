"""The connection pool of the PostgreSQL checks and write probes. A SCRAM login costs both sides many times as much as a query.

All checks with the same server and user share a pool, so fifty checks hold two connections, not fifty. A pooled connection proves nothing
about new ones, so: (1) a run that reuses one may first test that the server accepts a new connection up to the login; (2) a check logs in
again after RENEW_AFTER_RUNS runs, unless another has done so meanwhile, which also follows a name or address that has moved; (3) any
failure, timeout or cancellation closes the connection, and the check logs in again until it succeeds; (4) a connection that broke between
runs (after a server restart) is not a failure: the same run reconnects and reports what it finds.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from checks.network import RESOLVER, ProbeFailed, Progress, Reason, Resolver
from checks.postgres.client import Connection, Target, connect

RENEW_AFTER_RUNS = 24
"""Two minutes of runs at the usual interval, which makes the cost of logins negligible."""
IDLE_LIMIT = 2
"""The number of idle connections kept for one server and user. It is two because two checks may run at the same time."""
type Query[T] = Callable[[Connection], Awaitable[T]]
NewConnectionTest = Callable[[Connection, Target], Awaitable[bool]]
_BROKEN = frozenset({Reason.CLOSED, Reason.STOPPING})
_Key = tuple[int, Target]


@dataclass(slots=True)
class _IdleConnections:
    """The idle connections to one server as one user, with the newest last, and the checks that use them."""

    users: set[PooledConnection] = field(default_factory=set)
    idle: list[Connection] = field(default_factory=list)


class _ConnectionPool:
    """The process-wide pool. A target's password is part of its key, so a different password means a new login."""

    def __init__(self) -> None:
        self._by_target: dict[_Key, _IdleConnections] = {}

    def take(self, target: Target) -> Connection | None:
        entry = self._by_target.get(_key(target))
        return entry.idle.pop() if entry is not None and entry.idle else None

    async def put(self, user: PooledConnection, target: Target, connection: Connection) -> None:
        """Keep the connection for the next run of any check of this target. The oldest one is closed if there are too many."""
        entry = self._by_target.setdefault(_key(target), _IdleConnections())
        entry.users.add(user)
        entry.idle.append(connection)
        while len(entry.idle) > IDLE_LIMIT:
            await entry.idle.pop(0).close()

    async def close_previous(self, target: Target) -> None:
        """Close the oldest idle connection, unless it is the only one."""
        entry = self._by_target.get(_key(target))
        if entry is not None and len(entry.idle) > 1:
            await entry.idle.pop(0).close()

    async def close_idle(self, target: Target) -> None:
        while (connection := self.take(target)) is not None:
            await connection.close()

    def note_login(self, target: Target) -> None:
        """Postpone the periodic login of every check of this target."""
        entry = self._by_target.get(_key(target))
        for user in () if entry is None else entry.users:
            user.runs_since_login = 0

    async def release(self, user: PooledConnection, keep: Target | None = None) -> None:
        """Unregister `user` from every target except `keep`. A target's idle connections are closed when its last user leaves."""
        kept_key = None if keep is None else _key(keep)
        for key, entry in tuple(self._by_target.items()):
            if key == kept_key or user not in entry.users:
                continue
            entry.users.discard(user)
            if not entry.users:
                del self._by_target[key]
                for connection in entry.idle:
                    await connection.close()


def _key(target: Target) -> _Key:
    """Return the pool key. It includes the event loop, because a connection belongs to the loop that opened it."""
    return id(asyncio.get_running_loop()), target


_POOL = _ConnectionPool()


async def _log_in(target: Target, progress: Progress, resolver: Resolver) -> Connection:
    try:
        return await connect(target, progress, resolver)
    except ProbeFailed as error:
        if error.failure.reason is Reason.STOPPING:  # a smart shutdown would wait for them
            await _POOL.close_idle(target)
        raise


class PooledConnection:
    """One check's handle on the connection pool. Only one run may use it at a time."""

    def __init__(self, new_connection_test: NewConnectionTest | None) -> None:
        self._new_connection_test = new_connection_test
        """How a run that reuses a connection first tests that the server accepts new ones, or None if it does not."""
        self.runs_since_login = 0
        """The number of runs since any check of this target has logged in."""
        self._must_log_in = True
        """Whether this check is new, or its last run failed."""
        self._target: Target | None = None
        self._closed = False

    async def run[T](self, target: Target, progress: Progress, query: Query[T], resolver: Resolver = RESOLVER) -> T:
        """Run `query` on a pooled or a new connection, and return its result. Raises ProbeFailed; the caller enforces the deadline."""
        must_log_in = self._must_log_in or target != self._target or self.runs_since_login >= RENEW_AFTER_RUNS
        self._must_log_in = True
        if target != self._target:
            await _POOL.release(self, keep=target)
            self._target = target
        pooled = None if must_log_in else await self._take_reusable(target, progress)
        if pooled is not None:
            try:
                result = await self._run_on(pooled, target, query)
            except ProbeFailed as error:
                if error.failure.reason not in _BROKEN:
                    raise
                progress.log.add("the pooled connection is broken; reconnecting")
            else:
                self.runs_since_login += 1
                self._must_log_in = False
                return result
        result = await self._run_on(await _log_in(target, progress, resolver), target, query)
        _POOL.note_login(target)
        if must_log_in:
            await _POOL.close_previous(target)
        self._must_log_in = False
        return result

    def log_in_again(self) -> None:
        """Make the next run use a new connection."""
        self._must_log_in = True

    async def close(self) -> None:
        """Close the idle connections, unless another check still uses them. Later runs still work, but keep no connection."""
        self._closed = True
        await _POOL.release(self)

    async def _take_reusable(self, target: Target, progress: Progress) -> Connection | None:
        """Return an idle connection from the pool, or None if there is none.

        If this check also tests new connections and the server does not accept one, None is returned too, so that the caller connects
        normally and sees the error.
        """
        pooled = _POOL.take(target)
        if pooled is None or self._new_connection_test is None:
            return pooled
        progress.enter("testing a new connection")
        try:
            is_accepting = await self._new_connection_test(pooled, target)
        except BaseException:
            await pooled.close()
            raise
        if is_accepting:
            return pooled
        # Do not close it. On a full server that would free a slot just for this run, which would then report it as healthy.
        await _POOL.put(self, target, pooled)
        return None

    async def _run_on[T](self, connection: Connection, target: Target, query: Query[T]) -> T:
        try:
            result = await query(connection)
        except BaseException:
            await connection.close()
            raise
        if self._closed:
            await connection.close()
        else:
            await _POOL.put(self, target, connection)
        return result
