"""Connections to the Redis servers of a Sentinel group, and the warnings that come from querying them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace

from actions.base import ActionError
from actions.instance import Login
from actions.redis.instance import Address
from actions.redis.session import RedisSession, connected
from agent.configuration.address import host_and_port
from agent.configuration.secrets import read_login
from agent.configuration.sections.instances import Sentinel
from agent.decision.view import RedisAccess
from agent.engines.redis.inventory import read_access
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.tls import TlsError
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

TIMEOUT_S = 2.0
SURVEY_INTERVAL_S = 20.0
MIN_WRITE_PAUSE_VERSION = (6, 2)
SWITCHOVER_COMMANDS = ("CLIENT PAUSE 0 WRITE", "CLIENT UNPAUSE", "CLIENT KILL TYPE normal", "REPLICAOF NO ONE")


class RedisServers:
    """The servers, by address. `members` has the settings of each member; `others` applies to replicas that are not members."""

    def __init__(self, members: Mapping[str, Sentinel], others: Sentinel) -> None:
        self._members = members
        self._others = others
        self.access: dict[str, RedisAccess] = {}
        """The ACL users and modules of each server. These digests have no secret key, so they must not leave this process."""
        self.switchover_loss: dict[str, str] = {}
        """The last result of `check_switchover` for each server."""

    @asynccontextmanager
    async def session(self, address: str) -> AsyncIterator[RedisSession]:
        """Open a new connection, because a failover closes the existing ones. Raises ActionError, also after TIMEOUT_S."""
        try:
            async with asyncio.timeout(TIMEOUT_S), connected(await in_thread(self._target, address)) as session:
                yield session
        except TimeoutError:
            raise ActionError(f"Redis at {address} did not respond within {TIMEOUT_S:g} s") from None
        except (ConfigurationError, TlsError) as error:
            raise ActionError(str(error)) from None

    def _target(self, address: str) -> Address:
        settings = self._members.get(address, self._others)
        host, port = host_and_port(address)
        tls = settings.redis.tls or settings.tls
        context = None if tls is None else replace(tls.client_tls, server_name=tls.tls_server_name or host).context()
        return Address(host, port, Login(*read_login(settings.redis)), tls=context)

    async def info(self, address: str) -> dict[str, str]:
        async with self.session(address) as session:
            return await session.info()

    async def survey(self) -> None:
        """Survey all members once."""
        await asyncio.gather(*map(self._survey, self._members))

    async def _survey(self, address: str) -> None:
        await self.check_switchover(address)
        try:
            async with self.session(address) as session:
                self.access[address] = await read_access(session, key=b"")
        except ActionError as error:
            self.access[address] = RedisAccess(problem=clean(str(error)))

    async def check_switchover(self, address: str) -> str:
        """Return why a switchover from this server would lose writes, and the remedy, or "" if it would not."""
        try:
            loss = await self._check_commands(address)
        except ActionError as error:
            remedy = "Set sentinel.redis to a login on the Redis servers with the permissions listed in docs/redis.md"
            loss = f"quorate cannot pause writes ({clean(str(error))}). {remedy}"
        self.switchover_loss[address] = loss
        return loss

    async def _check_commands(self, address: str) -> str:
        """Test that the server supports and permits the commands of a switchover. Return why it is too old, or "".

        Redis rejects a forbidden or renamed command when it is queued. The transaction is never executed.
        """
        async with self.session(address) as session:
            version = (await session.info()).get("redis_version", "")
            if tuple(int(part) for part in version.split(".") if part.isdecimal()) < MIN_WRITE_PAUSE_VERSION:
                return f"Redis {clean(version)} cannot pause writes. Upgrade it to 6.2 or later"
            await session.execute("MULTI")
            for command in SWITCHOVER_COMMANDS:
                await session.execute(*command.split())
        return ""
