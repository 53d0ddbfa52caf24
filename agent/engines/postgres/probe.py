"""Probe another member's PostgreSQL over the network, as the `monitor` role, to see whether it accepts writes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from psycopg.conninfo import make_conninfo
from pydantic import SecretStr

from agent.configuration.engine_section import postgres_of
from agent.configuration.instances import Login
from agent.configuration.model import Configuration
from agent.configuration.secrets import read_login
from agent.engines.postgres.logins import LoginTarget
from checks.postgres.client import Target, parse_target
from checks.postgres.write_probe import WriteProbe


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
            self._targets[name] = parse_target(dsn), instance.monitor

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


def monitor_logins(configuration: Configuration, group: str, members: Iterable[str]) -> Iterator[LoginTarget]:
    """Yield the login with which each of `members` is probed."""
    probe = PostgresProbe(configuration, group)
    for name in members:
        yield LoginTarget(name, postgres_of(configuration.groups[group], name).monitor.user, "monitor", probe.target(name))
