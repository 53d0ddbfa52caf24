"""Test, while the group is healthy, that each role can log in wherever a failover would need it.

A login that a member would reject shows in no statistics until the failover that needs it. A member that is down or unreachable gives no
result.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from psycopg.conninfo import make_conninfo
from pydantic import SecretStr

from actions.instance import Login
from actions.postgres.instance import PostgresInstance, Upstream
from agent.toolkit.connections import abort
from agent.toolkit.resolver import addresses_of
from checks.base import RunLog
from checks.network import POSTGRES_SSL_REQUEST, ProbeFailed, Progress, Reason
from checks.postgres.client import Connection, Target, connect, parse_target
from checks.postgres.facts import read_settings

LOGIN_TIMEOUT_S = 3.0
LOGIN_REJECTIONS = frozenset({Reason.LOGIN, Reason.NO_DATABASE, Reason.TLS, Reason.TLS_CLIENT})


@dataclass(frozen=True, slots=True)
class LoginTarget:
    """A login to test: one role on one member's server."""

    member: str
    user: str
    purpose: str
    target: Target


def login_target(member: str, login: Login, purpose: str, conninfo: str) -> LoginTarget:
    """Build the target of a login test. `conninfo` must not contain the password."""
    return LoginTarget(member, login.user, purpose, parse_target(conninfo, None if login.password is None else SecretStr(login.password)))


def standby_logins(instance: PostgresInstance, upstreams: Mapping[str, Upstream]) -> Iterator[LoginTarget]:
    """Yield the logins that this member needs on every other member that may become the leader."""
    for name, upstream in upstreams.items():
        conninfo = make_conninfo(instance.remote_conninfo(upstream, instance.replication, None), replication="true")
        yield login_target(name, instance.replication, "replication", conninfo)
        if instance.keeps_logical_slots:
            conninfo = instance.remote_conninfo(upstream, instance.replication, instance.database)
            yield login_target(name, instance.replication, "slot synchronisation", conninfo)
        if instance.rewind is not None:
            yield login_target(name, instance.rewind, "pg_rewind", instance.remote_conninfo(upstream, instance.rewind, instance.database))


async def login_rejection(login: LoginTarget) -> str:
    """Return the server's reason for rejecting the login, or "" if it succeeds or the result is unknown."""
    try:
        async with asyncio.timeout(LOGIN_TIMEOUT_S):
            connection = await connect(login.target, Progress(RunLog()))
            await connection.close()
    except ProbeFailed as error:
        return error.failure.sentence if error.failure.reason in LOGIN_REJECTIONS else ""
    except TimeoutError:
        return ""
    return ""


async def declines_tls(target: Target) -> bool:
    """Return whether the server answers that it does not support TLS."""
    with contextlib.suppress(OSError):
        async with asyncio.timeout(LOGIN_TIMEOUT_S):
            addresses = await addresses_of(target.host)
            reader, writer = await asyncio.open_connection(addresses[0], target.port)
            try:
                writer.write(POSTGRES_SSL_REQUEST)
                return await reader.read(1) == b"N"
            finally:
                abort(writer.transport)
    return False


# ------------------------------------------------------------------ server settings

FORBIDDEN_SETTINGS: Mapping[str, tuple[frozenset[str], str]] = {
    "wal_level": (frozenset({"minimal"}), "replication is impossible; set wal_level = replica"),
    "hot_standby": (frozenset({"off"}), "the agent cannot connect to a standby; set hot_standby = on"),
    "max_wal_senders": (frozenset({"0"}), "standbys cannot connect; set max_wal_senders = 10"),
}
"""For each setting, the values that no member may have, and their consequence."""


async def forbidden_settings(connection: Connection) -> tuple[str, ...]:
    """Return a message for each of FORBIDDEN_SETTINGS that the running server has, wherever it was set."""
    values = await read_settings(connection, tuple(FORBIDDEN_SETTINGS), LOGIN_TIMEOUT_S)
    return tuple(
        f"{name} is {values[name]}, so {sentence}"
        for name, (bad_values, sentence) in FORBIDDEN_SETTINGS.items()
        if values.get(name) in bad_values
    )
