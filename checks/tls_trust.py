"""TLS options and handshake failures of checks."""

from __future__ import annotations

import re
import ssl
from typing import ClassVar

from agent.toolkit.security.tls import Tls, TlsError
from agent.toolkit.security.tls_options import TlsOptions
from agent.toolkit.text import clean
from checks.base import CheckOptions
from checks.findings import Cause
from checks.network import Failure, ProbeFailed, Reason, explain_os_error

EXPIRED = 10
HOSTNAME_MISMATCH = 62
"""OpenSSL's verification codes for an expired certificate, and for one that is not valid for the requested name."""
DAY_S = 86400.0
_CLIENT_REJECTED = re.compile(r"ALERT_.*(CERTIFICATE|UNKNOWN_CA|ACCESS_DENIED)")


class TlsCheckOptions(TlsOptions, CheckOptions):
    """The options of a check that can connect over TLS."""

    allows_relative_paths: ClassVar[bool] = True


def context_for(tls: Tls) -> ssl.SSLContext:
    """Return the shared context for these settings. Raises ProbeFailed(TLS_CLIENT) if its files have never been usable."""
    try:
        return tls.context()
    except TlsError as error:
        raise ProbeFailed(Reason.TLS_CLIENT, str(error)) from None


def time_left(remaining_s: float) -> str:
    """Format a certificate's remaining lifetime for a message."""
    return f"{remaining_s / 3600:.0f} h" if remaining_s < 3 * DAY_S else f"{remaining_s / DAY_S:.0f} days"


def explain_connect_error(error: OSError, name: str) -> Failure:
    """Classify an error of a socket, a TLS handshake or a certificate."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return explain_certificate(error, name)
    return explain_handshake(error.reason, name) if isinstance(error, ssl.SSLError) else explain_os_error(error, name)


def explain_certificate(error: Exception, name: str) -> Failure:
    """Classify a failed certificate verification."""
    detail = clean(getattr(error, "verify_message", "") or "it is not trusted")
    if getattr(error, "verify_code", None) == EXPIRED:
        return Failure(Reason.FAILED, f"the certificate of {name} has expired", Cause.CERTIFICATE_EXPIRED)
    return Failure(Reason.TLS, f"the certificate of {name} failed verification: {detail}", Cause.CERTIFICATE_INVALID)


def explain_handshake(reason: str | None, name: str) -> Failure:
    """Classify a failed handshake. `reason` is OpenSSL's reason string."""
    failure_reason = Reason.TLS_CLIENT if _CLIENT_REJECTED.search(reason or "") else Reason.TLS
    return Failure(failure_reason, f"the TLS handshake with {name} failed: {clean((reason or '').replace('_', ' ').lower())}")
