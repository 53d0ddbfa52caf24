"""A connection as an application makes it, for any engine, whose address can be replaced."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from agent.toolkit.hosts import with_port
from agent.toolkit.threads import in_thread
from checks.base import RunLog
from checks.network import RESOLVER, Failure, Progress, Reason, attempt

TIMEOUT_S = 3.0
THREAD_MARGIN_S = 0.5
MAX_ADDRESSES = 8


@dataclass(frozen=True, slots=True)
class Host:
    """Where to connect. The certificate must have `name`, whatever the `address` is."""

    name: str
    address: str
    port: int

    @property
    def is_socket(self) -> bool:
        return self.address.startswith(("/", "@"))

    def __str__(self) -> str:
        return with_port(self.address, self.port)


@dataclass(frozen=True, slots=True)
class Answer:
    """What a server has revealed about itself."""

    is_standby: bool = False
    identity: str = ""
    """It differs between any two running servers. Empty if it is unknown."""
    is_pooled: bool = False
    """The session is a pooler's, so the client never sees the server's certificate."""
    warnings: tuple[tuple[str, str], ...] = ()
    """The code and the message of each warning at the login."""
    write_refusal: str = field(default="", kw_only=True)
    """Why the application cannot write there, although it is a primary."""

    def compared_with(self, leader: Answer) -> Answer | Failure:
        """Return a failure if this has a warning that the leader has not. Only codes count, because messages may be translated."""
        surplus = Counter(code for code, _ in self.warnings) - Counter(code for code, _ in leader.warnings)
        own = (message for code, message in self.warnings if surplus[code] and (code, message) not in leader.warnings)
        message = next(own, None)
        return self if message is None else Failure(Reason.FAILED, f"the login gets a warning that the leader does not send: {message}")


class Connection(ABC):
    """The group's `client`, or a check's connection."""

    def __init__(self, hosts: tuple[Host, ...], members: Mapping[str, Host], *, skips_standbys: bool = False) -> None:
        self.hosts = hosts
        self.members = members
        """The members on which it can be tried."""
        self.skips_standbys = skips_standbys

    @abstractmethod
    async def use(self, host: Host, progress: Progress) -> Answer:
        """Connect to a numeric address, log in and disconnect. Raises ProbeFailed. It has its own thread and loop, so it may read files."""

    async def identify(self, member: str) -> Answer | Failure:  # noqa: ARG002
        """Return what a member answers to quorate's own login."""
        return Answer()

    async def excuse(self, failure: Failure, member: str, leader: str) -> str:  # noqa: ARG002
        """Return why a promotion may end this failure on a standby, or an empty string."""
        return ""

    async def through_route(self, leader: str) -> Answer | Failure:
        """Connect as it is configured."""
        own = [host for host in self.hosts if self.skips_standbys and str(host) == str(self.members[leader])]
        return self._chosen(await asyncio.gather(*map(self._at_host, own or self.hosts)))

    async def to_member(self, member: str) -> Answer | Failure:
        """Connect to a member instead. In a list of hosts, any name may be that of its certificate."""
        server = self.members[member]
        for name in sorted({host.name for host in self.hosts}, key=lambda name: (name != server.address, name)):
            outcome = await self._at_host(replace(server, name=name))
            if isinstance(outcome, Answer) or outcome.reason is not Reason.TLS:
                break
        return outcome

    def _chosen(self, outcomes: list[Answer | Failure]) -> Answer | Failure:
        """Return the outcome for a client that tries these servers in order."""
        usable = (entry for entry in outcomes if isinstance(entry, Answer) and not (self.skips_standbys and entry.is_standby))
        failures = (entry for entry in outcomes if isinstance(entry, Failure))
        return next(usable, None) or next(failures, outcomes[0])

    async def _at_host(self, host: Host) -> Answer | Failure:
        progress = Progress(RunLog(), local_reason=Reason.UNRESOLVED)
        addresses = [host.address] if host.is_socket else await attempt(str(host), TIMEOUT_S, progress, RESOLVER.resolve(host.address))
        if isinstance(addresses, Failure):
            return addresses
        attempts = (self._at_address(replace(host, address=address)) for address in addresses[:MAX_ADDRESSES])
        return self._chosen(await asyncio.gather(*attempts))

    async def _at_address(self, host: Host) -> Answer | Failure:
        def run() -> Answer | Failure:
            progress = Progress(RunLog(), timeout_s=TIMEOUT_S)
            return asyncio.run(attempt(str(host), TIMEOUT_S, progress, self.use(host, progress)))

        try:
            return await asyncio.wait_for(in_thread(run), TIMEOUT_S + THREAD_MARGIN_S)
        except TimeoutError:
            return Failure(Reason.LOCAL, "this host is overloaded, or the file system of a password or certificate does not respond")
