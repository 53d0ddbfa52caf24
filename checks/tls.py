"""Check a server's TLS certificate: its expiry, its names and its chain of trust.

Each name gets its own handshake, as with real clients, because a server may have a certificate for each. PostgreSQL is sent an SSLRequest
first.
"""

from __future__ import annotations

import asyncio
import ssl
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from time import time
from typing import ClassVar, Literal

from agent.toolkit.option_types import Duration
from agent.toolkit.words import clean
from checks.base import CheckOptions, Facts, Level, Result, Status
from checks.network import RESOLVER, HostPort, ProbeFailed, Progress, Reason, TargetCheck, abort, split_address
from checks.tls_trust import DAY_S, EXPIRED, OTHER_NAMES, Trust, time_left

WANTS_TLS = struct.pack("!ii", 8, 80877103)
"""What a client of Postgres says first."""


class TlsOptions(CheckOptions):
    """Options of `type: tls`."""

    address: HostPort
    """HOST:PORT."""
    names: tuple[str, ...] = ()
    """The names for which the server must have a valid certificate. Defaults to the host in `address`."""
    protocol: Literal["tls", "postgres"] = "tls"
    """`tls` for a direct handshake, or `postgres` to negotiate TLS as a PostgreSQL client does."""
    ca: Path | None = None
    """The CA certificates to trust instead of the system's."""
    degraded_before_expiry: Duration = 14 * DAY_S
    """Report degraded this long before a certificate expires."""
    unhealthy_before_expiry: Duration = 3 * DAY_S
    """Report unhealthy this long before a certificate expires."""


@dataclass(frozen=True, slots=True)
class TlsFacts(Facts):
    """The certificate that expires first."""

    name: str
    expires_wall_s: float


class TlsCheck(TargetCheck[TlsOptions]):
    """Probes the certificates of one server."""

    kind: ClassVar[str] = "tls"
    options_model: ClassVar[type[CheckOptions]] = TlsOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.READINESS, Level.DEEP})
    asks: ClassVar[str] = "a server's TLS certificate, also on a PostgreSQL port: expiry, names and chain of trust"
    example: ClassVar[str] = """\
certificate:
  type: tls                            # a server's TLS certificate
  level: readiness
  address: db.example.test:5432
  #names: [db.example.test]            # the names that need a valid certificate; default: the host in address
  protocol: postgres                   # postgres negotiates TLS as a PostgreSQL client does; tls is a direct handshake
  #ca: /etc/quorate/tls/ca.pem         # CA certificates to trust instead of the system's
  degraded_before_expiry: 336h         # degraded this long before the certificate expires
  unhealthy_before_expiry: 72h
"""

    def __init__(self, level: Level, options: TlsOptions) -> None:
        super().__init__(level, options, options.address)
        self._host, self._port = split_address(options.address)
        self._context: ssl.SSLContext | None = None

    async def _ask(self, progress: Progress) -> Result:
        """One handshake for each name."""
        if self._context is None:
            progress.enter("loading the CA certificates", ours=Reason.LOCAL)
            self._context = await asyncio.to_thread(Trust(ca=self.options.ca).lasting_context)
        progress.enter("resolving the host name", ours=Reason.UNRESOLVED)
        address = (await RESOLVER.resolve(self._host))[0]
        ends = {name: await self._end_of(name, address, self._context, progress) for name in self.options.names or (self._host,)}
        name = min(ends, key=lambda each: ends[each])
        return Result(*judge(self.options, name, ends[name] - time()), facts=TlsFacts(name, ends[name]))

    async def _end_of(self, name: str, address: str, context: ssl.SSLContext, progress: Progress) -> float:
        """Until when the certificate for this name is good. ProbeFailed says why clients would refuse it."""
        progress.enter(f"connecting to {address} port {self._port} for the certificate of {name}")
        try:
            async with self._shown(name, address, context) as found:
                return float(ssl.cert_time_to_seconds(str(found["notAfter"])))
        except ssl.SSLCertVerificationError as error:
            known = {OTHER_NAMES: "is not valid for this name", EXPIRED: "has expired"}
            words = known.get(error.verify_code, f"is not trusted: {clean(error.verify_message)}")
            raise ProbeFailed(Reason.FAILED, f"the certificate of {name} {words}") from None
        except ssl.SSLError as error:
            said = clean((error.reason or "").replace("_", " ").lower())
            raise ProbeFailed(Reason.GARBAGE, f"{self.options.address} did not send a valid TLS response: {said}") from None

    @asynccontextmanager
    async def _shown(self, name: str, address: str, context: ssl.SSLContext) -> AsyncIterator[dict[str, object]]:
        reader, writer = await asyncio.open_connection(address, self._port)
        try:
            if self.options.protocol == "postgres":
                writer.write(WANTS_TLS)
                said = await reader.read(1)
                if said != b"S":
                    what = "does not support TLS (ssl = off)" if said == b"N" else "did not send a valid Postgres response"
                    raise ProbeFailed(Reason.FAILED, f"{self.options.address} {what}")
            await writer.start_tls(context, server_hostname=name)
            yield dict(writer.get_extra_info("ssl_object").getpeercert() or {})
        finally:
            abort(writer.transport)


def judge(options: TlsOptions, name: str, left_s: float) -> tuple[Status, str]:
    """What is left of it. Pure."""
    sentence = f"the certificate of {name} expires in {time_left(left_s)}"
    if left_s < options.unhealthy_before_expiry:
        return Status.UNHEALTHY, f"{sentence} (unhealthy_before_expiry: {time_left(options.unhealthy_before_expiry)})"
    if left_s < options.degraded_before_expiry:
        return Status.DEGRADED, f"{sentence} (degraded_before_expiry: {time_left(options.degraded_before_expiry)})"
    return Status.HEALTHY, sentence
