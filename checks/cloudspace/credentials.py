"""Cluster credentials: a client certificate, a token, or an exec plugin that is run when needed.

Credentials from an exec plugin are cached until they expire by the cluster's clock or the cluster rejects them. Expiry is read from a
token's `exp` claim and a certificate's notAfter field, without verification. If it cannot be parsed, the expiry is unknown; that is never
an error.
"""

from __future__ import annotations

import json
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path

from pydantic import Field, SecretStr, TypeAdapter, ValidationError
from pydantic.dataclasses import dataclass as parsed

from agent.toolkit.clients.kubernetes import Access, CredentialCommand, claim_of
from agent.toolkit.files import open_regular
from agent.toolkit.security.certificates import certificates_in
from agent.toolkit.security.masking import remember
from agent.toolkit.security.tls import Pem
from agent.toolkit.threads import in_thread
from checks.command import output_of
from checks.http_client import HttpClient, HttpSession
from checks.network import ProbeFailed, Progress, Reason
from checks.secret_file import secret_of

RENEW_BEFORE_EXPIRY_S = 60.0
"""A plugin is run again this long before its credentials expire."""
_CERTIFICATE_LIMIT_BYTES = 1 << 20


@parsed(frozen=True)
class _Status:
    token: str | None = field(default=None, repr=False)
    certificate: str | None = Field(default=None, alias="clientCertificateData", repr=False)
    key: str | None = Field(default=None, alias="clientKeyData", repr=False)
    ends: datetime | None = Field(default=None, alias="expirationTimestamp")


@parsed(frozen=True)
class _ExecCredential:
    status: _Status


_EXEC_CREDENTIAL = TypeAdapter(_ExecCredential)


@dataclass(frozen=True, slots=True)
class Credentials:
    """The current credentials. `is_renewed` is true if they are replaced automatically before they expire."""

    client: HttpClient
    token: SecretStr | None
    expires_wall_s: float | None
    is_renewed: bool
    source: str = "the kubeconfig"
    is_anonymous: bool = False

    def expiry_to_report(self, now_wall_s: float) -> float | None:
        """Return the expiry, or None if the credentials appear to be renewed automatically."""
        is_overdue = self.token is not None and is_near_expiry(self.token.get_secret_value(), now_wall_s)
        return self.expires_wall_s if not self.is_renewed or is_overdue else None


class ClusterAuth:
    """Authenticates to one cluster. `find` returns its address and credentials; a different result discards the cached ones."""

    def __init__(self, target: str, load_access: Callable[[], Access]) -> None:
        self.target = target
        """The name of the API server in messages."""
        self._load_access = load_access
        self._cached: tuple[Access, Credentials] | None = None

    @asynccontextmanager
    async def open(self, progress: Progress, now_wall_s: float | None) -> AsyncIterator[tuple[HttpSession, Credentials]]:
        """Open an authenticated HTTP session for one run of the check, and yield it with its credentials.

        `now_wall_s` is the last known time on the cluster's clock.
        """
        progress.enter("reading the credentials", local_reason=Reason.LOCAL)
        access = await in_thread(self._load_access)  # parsing the largest permitted kubeconfig takes seconds
        credentials = await self._credentials(access, progress, now_wall_s)
        token = "" if credentials.token is None else credentials.token.get_secret_value().strip()
        if not token.isprintable():
            raise ProbeFailed(Reason.LOCAL, f"the token for {self.target} contains a line break or a control character")
        async with credentials.client.open(progress, {"Authorization": f"Bearer {token}"} if token else {}) as http:
            http.session.headers.extend(access.impersonation)
            yield http, credentials

    def discard_rejected(self) -> bool:
        """Discard rejected credentials if a plugin can provide new ones, and return whether it can."""
        cached = self._cached
        self._cached = None
        return cached is not None

    async def _credentials(self, access: Access, progress: Progress, now_wall_s: float | None) -> Credentials:
        if access.command is None:
            self._cached = None
            return _static_credentials(self.target, access)
        if self._cached is None or self._cached[0] is not access or _needs_renewal(self._cached[1], now_wall_s):
            self._cached = access, await _run_plugin(self.target, access, access.command, progress)
        return self._cached[1]


def _needs_renewal(credentials: Credentials, now_wall_s: float | None) -> bool:
    return now_wall_s is not None and now_wall_s > (credentials.expires_wall_s or math.inf) - RENEW_BEFORE_EXPIRY_S


def _static_credentials(target: str, access: Access) -> Credentials:
    """Build credentials that need no plugin. This is done on each run, because the token and certificate files may have been renewed."""
    token = secret_of("token file", access.token, access.token_file)
    remember(target, (token.get_secret_value(),) if token else ())
    is_renewed = access.token_file is not None
    token_expiry = expiry_of_token(token.get_secret_value()) if token else None
    certificate_expiry = None if is_renewed else expiry_of_certificate(_read_pem(access.tls.cert))
    expires_wall_s = min((expiry for expiry in (token_expiry, certificate_expiry) if expiry is not None), default=None)
    return Credentials(HttpClient(target, access.url, access.tls), token, expires_wall_s, is_renewed, access.source, access.is_anonymous)


def _read_pem(pem: Pem | None) -> bytes:
    if not isinstance(pem, Path):
        return pem or b""
    try:
        with open_regular(pem) as file:
            return file.read(_CERTIFICATE_LIMIT_BYTES)
    except OSError:  # building the TLS context reports it
        return b""


async def _run_plugin(target: str, access: Access, command: CredentialCommand, progress: Progress) -> Credentials:
    """Run a credential plugin. It receives its input in an environment variable, as with client-go."""
    spec: dict[str, object] = {"interactive": False} | ({} if command.cluster is None else {"cluster": command.cluster})
    request = {"apiVersion": command.api_version, "kind": "ExecCredential", "spec": spec}
    environment = {**command.environment, "KUBERNETES_EXEC_INFO": json.dumps(request)}
    description = f"the kubeconfig's command {Path(command.command[0]).name}"
    try:
        status = _EXEC_CREDENTIAL.validate_json(await output_of(description, command.command, environment, progress)).status
    except ValidationError:
        raise ProbeFailed(Reason.LOCAL, f"{description} did not print an ExecCredential") from None
    remember(target, (status.token or "",))
    tls = access.tls
    if status.certificate:
        tls = replace(tls, cert=status.certificate.encode(), key=status.key.encode() if status.key else None)
    elif not status.token:
        raise ProbeFailed(Reason.LOCAL, f"{description} printed neither a token nor a certificate")
    expires_wall_s = None if status.ends is None else status.ends.timestamp()
    return Credentials(
        HttpClient(target, access.url, tls), SecretStr(status.token) if status.token else None, expires_wall_s, is_renewed=True
    )


NEAR_EXPIRY_SHARE = 0.1


def expiry_of_token(token: str) -> float | None:
    """Return the `exp` claim of a JSON Web Token as a Unix time, or None if it has none."""
    return _time_claim(token, "exp")


def is_near_expiry(token: str, now_wall_s: float) -> bool:
    """Return whether the token is in the last 10% of its lifetime. An automatic rotation would have replaced it by then."""
    issued = _time_claim(token, "iat")
    expiry = _time_claim(token, "exp")
    return issued is not None and expiry is not None and expiry - now_wall_s < NEAR_EXPIRY_SHARE * (expiry - issued)


def _time_claim(token: str, claim: str) -> float | None:
    value = claim_of(token, claim)
    return float(value) if isinstance(value, int | float) and not isinstance(value, bool) and _is_timestamp(value) else None


def _is_timestamp(value: float) -> bool:
    return math.isfinite(value) and 0 < value < 1e12


def expiry_of_certificate(pem: bytes) -> float | None:
    """Return when the first certificate in a PEM text expires, as a Unix time, or None if it cannot be parsed."""
    return next((certificate.not_after_wall_s for certificate in certificates_in(pem)), None)
