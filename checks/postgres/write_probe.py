"""Tests over the network whether a PostgreSQL server accepts writes from a new client."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from agent.toolkit.clients.postgres_sessions import bounded_sql
from checks.base import RunLog
from checks.network import MAY_STILL_SERVE, Failure, LastKnownResolver, ProbeFailed, Progress, Reason, timeout_failure
from checks.postgres.client import Connection, Target, query_value, requests_password
from checks.postgres.pool import PooledConnection

_IN_RECOVERY = "SELECT pg_is_in_recovery()"


@dataclass(frozen=True, slots=True)
class Writable:
    """The result of a write probe from this node. None means unknown: the failure is local, or the server has no free connection."""

    writable: bool | None
    reason: Reason | None
    """Why the server does not accept writes or the result is unknown. None if it accepts writes."""
    sentence: str
    latency_s: float = 0.0


class WriteProbe:
    """Probes one server repeatedly. Each probe opens a new connection up to the password request, and then queries on a pooled one."""

    def __init__(self) -> None:
        self._pooled = PooledConnection(new_connection_test=requests_password)

    async def run(self, target: Target, timeout_s: float) -> Writable:
        """Test whether the server accepts writes. This ends within about `timeout_s`, and raises only on cancellation.

        The result is False if the server is in recovery, and also if there is no usable response (refused, timed out, no route, starting
        up, invalid), because the server cannot be written to from here. It is None (unknown) if the server has no free connections, because
        it may still accept writes from other clients. If a login finds that the host name no longer resolves, the last known address is
        probed. A writable server at that address also gives None, because it may be a different server.
        """
        progress = Progress(RunLog())
        resolver = LastKnownResolver()

        async def is_in_recovery(connection: Connection) -> bool:
            progress.enter("querying the recovery status")
            return bool(await query_value(connection, bounded_sql(_IN_RECOVERY, timeout_s), target.name))

        try:
            async with asyncio.timeout(timeout_s):
                in_recovery = await self._pooled.run(target, progress, is_in_recovery, resolver)
        except ProbeFailed as error:
            return _failed_probe(error.failure, progress)
        except TimeoutError:
            return _failed_probe(timeout_failure(target.name, timeout_s, progress), progress)
        if in_recovery:
            return _failed_probe(Failure(Reason.READ_ONLY, f"{target.name} is in recovery and does not accept writes"), progress)
        writable, sentence = resolver.qualify(f"{target.name} accepts writes")
        if not writable:
            self._pooled.log_in_again()
        return Writable(writable, None if writable else Reason.UNRESOLVED, sentence, progress.elapsed_s)

    async def close(self) -> None:
        await self._pooled.close()


def _failed_probe(failure: Failure, progress: Progress) -> Writable:
    writable = None if failure.reason in MAY_STILL_SERVE else False
    return Writable(writable, failure.reason, failure.sentence, progress.elapsed_s)
