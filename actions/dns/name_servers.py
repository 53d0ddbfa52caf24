"""Verify a name where resolvers see it: at its authoritative name servers. Every provider uses this.

A server that returns something else makes the name pending. One that cannot be asked proves nothing, because a firewall may keep only this
host from it, so the name is then current but unverified.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from actions.base import ActionError
from actions.dns.options import parse_server
from actions.dns.records import Delegated, DesiredSets, RecordKey, Records, RecordSets, first_difference
from actions.endpoint import EndpointState
from agent.toolkit.extras import install_command

TIMEOUT_S = 3.0
"""For all the queries to one server."""
MAX_SERVERS = 13

Reader = Callable[[tuple[str, int], str, tuple[RecordKey, ...]], Awaitable[RecordSets]]
"""Reads record sets from a host and port, in a zone."""


class NameServer(NamedTuple):
    """A name server, with its name for messages."""

    name: str
    host: str
    port: int


@dataclass(frozen=True, slots=True)
class Answer:
    """One server's records. `problem` is the reason why there are none, or empty."""

    server: str
    records: RecordSets = field(default_factory=dict)
    problem: str = ""
    is_referral: bool = False


def parse_name_servers(texts: Iterable[str], default_port: int = 53) -> tuple[NameServer, ...]:
    return tuple(NameServer(text, *parse_server(text, default_port)) for text in texts)


class NameServers:
    """The authoritative name servers of one zone. The constructor imports dnspython, if it is installed."""

    def __init__(self, zone: str, configured: tuple[str, ...] | None, reader: Reader | None = None) -> None:
        self._zone = zone
        self.servers = parse_name_servers(configured or ())
        self.discovery_error = ""
        """Why the zone's servers could not be looked up."""
        try:
            self._reader: Reader | None = reader or importlib.import_module("actions.dns.queries").read_records
        except ImportError:
            self._reader = None

    @property
    def can_query(self) -> bool:
        return self._reader is not None

    async def ask(self, keys: tuple[RecordKey, ...]) -> tuple[Answer, ...]:
        """Read the records from every server, within TIMEOUT_S."""
        if self._reader is None:
            return (Answer("", problem=f"dnspython is not installed ({install_command('dns')})"),)
        if not self.servers:
            return (Answer("", problem=self.discovery_error),) if self.discovery_error else ()
        return tuple(await asyncio.gather(*(self._ask(self._reader, server, keys) for server in self.servers[:MAX_SERVERS])))

    async def _ask(self, reader: Reader, server: NameServer, keys: tuple[RecordKey, ...]) -> Answer:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return Answer(server.name, await reader((server.host, server.port), self._zone, keys))
        except TimeoutError:
            return Answer(server.name, problem=f"{server.host} did not respond within {TIMEOUT_S:g} s")
        except ActionError as error:
            return Answer(server.name, problem=str(error), is_referral=isinstance(error, Delegated))


def served_state(written: EndpointState, answers: tuple[Answer, ...], desired: DesiredSets) -> EndpointState:
    """Return the state of a name that the provider has stored correctly, given the answers of its name servers. TTLs are not compared."""
    for answer in answers:
        if answer.is_referral:
            return replace(written, problem=answer.problem)
        if not answer.problem and (difference := first_difference(_values(answer.records), _values(desired), answer.server)):
            return EndpointState(is_current=False, epoch=written.epoch, sentence=difference, is_pending=True)
    if not answers:
        return replace(written, warning="not verified at the name servers: none is known; set `name_servers`")
    problems = [answer.problem for answer in answers if answer.problem]
    if not problems:
        return written
    where = "the name servers" if len(problems) == len(answers) else f"{len(problems)} of {len(answers)} name servers"
    return replace(written, warning=f"not verified at {where}: {problems[0]}")


def _values(record_sets: DesiredSets) -> DesiredSets:
    return {key: records and Records(records.values, None) for key, records in record_sets.items()}
