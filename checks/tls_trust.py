"""TLS trust settings and handshake failures. An expired certificate is the target's failure; every other cause is local."""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from agent.toolkit.files import open_regular
from agent.toolkit.tls import ReloadingTlsContext, Tls, TlsError
from agent.toolkit.tls_options import TlsOptions
from agent.toolkit.words import clean
from checks.base import CheckOptions
from checks.network import Failure, ProbeFailed, Reason

EXPIRED, OTHER_NAMES = 10, 62
"""OpenSSL's numbers: the certificate is over; it is good, but not for this name."""
DAY_S = 86400.0


class TlsCheckOptions(TlsOptions, CheckOptions):
    """The options of a check that can connect over TLS."""

    allows_relative_paths: ClassVar[bool] = True


def context_for(tls: Tls) -> ssl.SSLContext:
    """The shared context for these settings. Raises ProbeFailed(TLS) if its files have never been usable."""
    try:
        return tls.context()
    except TlsError as error:
        raise ProbeFailed(Reason.TLS, str(error)) from None


@dataclass(frozen=True, slots=True)
class Trust:
    """The TLS part of a check's options."""

    ca: Path | None = None
    """Certificates to trust instead of the system's."""
    verify: bool = True
    cert: Path | None = None
    """What we show of ourselves, with its key."""
    key: Path | None = None

    def lasting_context(self) -> ssl.SSLContext:
        """One for all connections: it follows its files when they change. ProbeFailed(TLS) when one cannot be read now."""
        files = [file for file in (self.ca, self.cert, self.key) if file is not None]
        return ReloadingTlsContext(files, self.context) if files else self.context()

    def context(self) -> ssl.SSLContext:
        """That of this moment. Slow where it reads the system's certificates. ProbeFailed(TLS) when a file cannot be read."""
        try:
            _require_regular(self.ca)
            context = ssl.create_default_context(cafile=self.ca)
        except (OSError, ssl.SSLError) as error:
            raise ProbeFailed(Reason.TLS, f"cannot read the CA certificates in {self.ca} (option ca): {error.strerror or error}") from None
        if not self.verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if self.cert is not None:
            try:
                _require_regular(self.cert, self.key)
                context.load_cert_chain(self.cert, self.key)
            except (OSError, ssl.SSLError) as error:
                words = clean(error.strerror or str(error))
                raise ProbeFailed(Reason.TLS, f"cannot load the client certificate from {self.cert} (option cert): {words}") from None
        return context


def _require_regular(*files: Path | None) -> None:
    """Raises OSError. OpenSSL would wait forever for a named pipe."""
    for file in files:
        if file is not None:
            open_regular(file).close()


def time_left(left_s: float) -> str:
    """Of a certificate, for a person."""
    return f"{left_s / 3600:.0f} h" if left_s < 3 * DAY_S else f"{left_s / DAY_S:.0f} days"


def explain_certificate(error: Exception, name: str) -> Failure:
    """What a certificate that is not accepted means."""
    words = clean(getattr(error, "verify_message", "") or "it is not trusted")
    if getattr(error, "verify_code", None) == EXPIRED:
        return Failure(Reason.FAILED, f"the certificate of {name} has expired")
    return Failure(Reason.TLS, f"the certificate of {name} failed verification: {words}")


def explain_handshake(reason: str | None, name: str) -> Failure:
    """What a handshake that broke off means; `reason`: the library's words."""
    return Failure(Reason.TLS, f"the TLS handshake with {name} failed: {clean((reason or '').replace('_', ' ').lower())}")
