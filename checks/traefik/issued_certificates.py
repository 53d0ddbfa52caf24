"""Finds routers whose certificate resolver has failed. Traefik reports them as enabled, and serves its default certificate."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Iterator, Sequence

from checks.findings import Cause, Finding, degraded
from checks.network import RESOLVER, ProbeFailed, Progress, join_some
from checks.traefik.clients import serves_default_certificate
from checks.traefik.facts import EntryPoint, Router

NAMES_PER_RUN = 5
"""A run tests this many names in turn, and as many of those that have failed."""
TIMEOUT_S = 0.5
_HOST = re.compile(r"(?<![!\w])Host(?:SNI)?\(\s*[`\"]((?:[A-Za-z0-9-]{1,63}\.)+[A-Za-z][A-Za-z0-9-]{0,62})[`\"]")

ServerName = tuple[str, int]


def names_to_test(routers: Iterable[Router], entry_points: Sequence[EntryPoint]) -> Iterator[ServerName]:
    """Yield each host in the rules of the routers, with the port of each of its entry points. Pure."""
    for router in routers:
        ports = [point.port for point in entry_points if point.name in router.entry_points and point.port]
        yield from ((name, port) for name in _HOST.findall(router.rule) for port in ports)


class IssuedCertificates:
    """Tests the names at `host`. A port that cannot be reached proves nothing, because a container may publish it under another number."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._is_missing: dict[ServerName, bool] = {}
        """The last result for each name, the oldest first."""

    async def findings(self, names: Iterable[ServerName], progress: Progress) -> list[Finding]:
        current = dict.fromkeys(names, False)
        tested = {name: is_missing for name, is_missing in self._is_missing.items() if name in current}
        self._is_missing = {name: False for name in current if name not in tested} | tested
        failed = [name for name, is_missing in self._is_missing.items() if is_missing]
        due = {*list(self._is_missing)[:NAMES_PER_RUN], *failed[:NAMES_PER_RUN]}
        await asyncio.gather(*(self._test(name, progress) for name in due))
        missing = sorted({name for (name, _), is_missing in self._is_missing.items() if is_missing})
        sentence = f"the certificate resolver has provided no certificate for {join_some(missing, limit=3)}. See Traefik's log"
        return [degraded(Cause.CERTIFICATE_INVALID, sentence)] if missing else []

    async def _test(self, server_name: ServerName, progress: Progress) -> None:
        name, port = server_name
        self._is_missing[server_name] = self._is_missing.pop(server_name)
        try:
            async with asyncio.timeout(min(TIMEOUT_S, progress.remaining_s / 2)):
                address = (await RESOLVER.resolve(self._host))[0]
                self._is_missing[server_name] = await serves_default_certificate(address, name, port)
        except (OSError, ProbeFailed) as error:
            progress.log.add(f"the certificate of {name} was not tested on port {port} ({type(error).__name__})")
