"""When a certificate is due for renewal, and whether a server uses the one in its file."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path

from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, failed, passed, unknown
from agent.preconditions.expiry import expiry_at, renewal_period_s
from agent.toolkit.connections import first_reachable
from agent.toolkit.resolver import addresses_of
from agent.toolkit.security.certificates import Certificate, parse_certificate, read_certificates
from agent.toolkit.security.tls import Tls, TlsError
from agent.toolkit.threads import in_thread

RELOAD_GRACE_S = 60.0
"""How long the agent has to make a server load a changed file."""
HANDSHAKE_TIMEOUT_S = 2.0
HANDSHAKE_ERRORS = (OSError, ValueError, TlsError)


def expiry(context: Context, subject: str, what: str, certificate: Certificate, *, is_verified: bool = True) -> Observation:
    """Assess the remaining validity of the certificate that `what` names. It is never critical if no member verifies it."""
    lifetime_s = certificate.not_after_wall_s - certificate.not_before_wall_s
    if certificate.not_after_wall_s - context.clock.wall_s() > renewal_period_s(lifetime_s):
        return passed(subject)
    return expiry_at(context, subject, what, certificate.not_after_wall_s, lifetime_s, is_needed=is_verified)


def file_expiry(context: Context, file: Path, *, is_ca: bool) -> Iterator[Observation]:
    """Assess a chain by the certificate that expires first, and a CA file by the last, because it may keep CAs that were replaced."""
    try:
        certificates = sorted(read_certificates(file), key=lambda certificate: certificate.not_after_wall_s)
    except OSError as error:
        yield unknown(str(file), f"{context.node} cannot read {file} ({error.strerror})")
        return
    if certificates:
        what = f"the {'CA ' if is_ca else ''}certificate in {file} on {context.node}"
        yield expiry(context, str(file), what, certificates[-1 if is_ca else 0])


def file_in_use(context: Context, server: str, served: Certificate, file: Path) -> Observation:
    """Assess whether this node's server has loaded the certificate in `file`."""
    subject = str(file)
    try:
        is_recent = abs(context.clock.wall_s() - file.stat().st_ctime) < RELOAD_GRACE_S
        is_served = is_recent or served in read_certificates(file)
    except FileNotFoundError:
        is_served = False
    except OSError as error:
        return unknown(subject, f"{context.node} cannot read {file} ({error.strerror})")
    if is_served:
        return passed(subject)
    return failed(
        subject,
        f"{server} on {context.node} serves another certificate than the one in {file}",
        severity=Severity.WARNING,
        consequence="the renewal is not in effect, and the server may not start again",
        remedy="Check the file, its key and their permissions. The server's log has the cause",
    )


async def served_certificate(host: str, port: int, tls: Tls, request: bytes = b"", consent: bytes = b"") -> Certificate | None:
    """Return the certificate that a server presents. Raises one of HANDSHAKE_ERRORS. Nothing is verified.

    `request` is sent before the handshake. A server that does not answer it with `consent` has no TLS, and the result is None.
    """
    return await first_reachable(await addresses_of(host), lambda ip: in_thread(_shake_hands, (ip, port), host, tls, request, consent))


def _shake_hands(address: tuple[str, int], host: str, tls: Tls, request: bytes, consent: bytes) -> Certificate | None:
    with socket.create_connection(address, HANDSHAKE_TIMEOUT_S) as connection:
        if request:
            connection.sendall(request)
            if connection.recv(len(consent)) != consent:
                return None
        client = Tls(verify=False, cert=tls.cert, key=tls.key).context().latest()
        with client.wrap_socket(connection, server_hostname=tls.server_name or host) as secured:
            der = secured.getpeercert(binary_form=True)
            with contextlib.suppress(OSError):
                secured.unwrap()  # or the server would log an error
    return parse_certificate(der or b"")


def no_handshake(context: Context, subject: str, server: str, error: Exception) -> Observation:
    return unknown(subject, f"{context.node} cannot get the certificate of {server} ({getattr(error, 'strerror', None) or error})")
