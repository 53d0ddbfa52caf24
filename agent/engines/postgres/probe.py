"""Probe another member's PostgreSQL over the network, to see whether it accepts writes, and quorate's logins."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from psycopg.conninfo import make_conninfo
from pydantic import SecretStr

from actions.instance import Login as Credentials
from actions.postgres.instance import PostgresInstance, Upstream
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.configuration.secrets import read_login
from agent.configuration.sections.instances import Login
from agent.engines.instances import login_of
from agent.toolkit.clients.postgres_sessions import OWN
from agent.toolkit.resolver import addresses_of
from agent.toolkit.threads import in_thread
from checks.base import RunLog
from checks.network import POSTGRES_SSL_REQUEST, Failure, ProbeFailed, Progress, Reason, timeout_failure
from checks.postgres.client import Target, connect, parse_target, query_value
from checks.postgres.write_probe import WriteProbe

LOGIN_TIMEOUT_S = 3.0


class PostgresProbe:
    """Probes the members of one group."""

    def __init__(self, configuration: Configuration, group: str) -> None:
        section = configuration.groups[group]
        self._group = group
        self._targets: dict[str, tuple[Target, Login]] = {}
        self._probes = {name: WriteProbe() for name in section.members}
        for name in section.members:
            instance = postgres_of(section, name)
            user, _ = read_login(instance.monitor)
            tls = instance.tls
            address = configuration.nodes[name].address
            conninfo = make_conninfo("", host=address, port=instance.port, user=user, dbname=instance.database)
            dsn = make_conninfo(conninfo, **({} if tls is None else tls.parameters))
            self._targets[name] = parse_target(dsn, session=OWN), instance.monitor

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Return whether the member accepts writes, and a message.

        The result is None if it is unknown: the password is wrong, no connection is free, or the member is only in a newer configuration.
        """
        if node not in self._targets:
            return None, f"{node} is not a member of group {self._group} in this node's configuration"
        result = await self._probes[node].run(self.target(node), timeout_s)
        return result.writable, result.sentence

    async def close(self) -> None:
        for probe in self._probes.values():
            await probe.close()

    def target(self, node: str) -> Target:
        """Return the member's connection target with the current password, which may have been rotated."""
        target, login = self._targets[node]
        _, password = read_login(login)
        return replace(target, password=None if password is None else SecretStr(password))


@dataclass(frozen=True, slots=True)
class LoginTarget:
    """A login to test: one role on one member's server."""

    member: str
    credentials: Credentials
    purpose: str
    target: Target


def login_target(member: str, credentials: Credentials, purpose: str, conninfo: str) -> LoginTarget:
    """Build the target of a login test. `conninfo` must not contain the password."""
    return LoginTarget(member, credentials, purpose, parse_target(conninfo, session=None if purpose == "replication" else OWN))


def monitor_logins(configuration: Configuration, group: str) -> Iterator[LoginTarget]:
    """Yield the login with which each member is probed."""
    probe = PostgresProbe(configuration, group)
    section = configuration.groups[group]
    for name in section.members:
        yield LoginTarget(name, login_of(postgres_of(section, name).monitor), "monitor", probe.target(name))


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


async def login_failure(login: LoginTarget) -> Failure | None:
    """Log in with the current password and run a query, and return why that failed, or None."""
    password = await in_thread(lambda: login.credentials.password)
    is_replication = login.purpose == "replication"
    target = replace(login.target, password=None if password is None else SecretStr(password), forces_utf8=is_replication)
    progress = Progress(RunLog())
    try:
        async with asyncio.timeout(LOGIN_TIMEOUT_S):
            connection = await connect(target, progress)
            try:
                await query_value(connection, "IDENTIFY_SYSTEM" if is_replication else "SELECT 1", target.name)
            finally:
                await connection.close()
    except ProbeFailed as error:
        return replace(error.failure, reason=Reason.LOGIN) if error.failure.reason is Reason.FAILED else error.failure
    except TimeoutError:
        return timeout_failure(target.name, LOGIN_TIMEOUT_S, progress)
    return None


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
                writer.transport.abort()
    return False
