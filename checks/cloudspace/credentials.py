"""Cluster credentials, cached between runs: a client certificate, a token, or an exec plugin that is run when needed.

Credentials from an exec plugin are cached until they expire by the cluster's clock or the cluster rejects them. Expiry is read from a
token's `exp` claim and a certificate's notAfter field, without verification. If it cannot be parsed, the expiry is unknown; that is never
an error.
"""

from __future__ import annotations

import base64
import binascii
import json
import math
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path

from pydantic import Field, SecretStr, TypeAdapter, ValidationError
from pydantic.dataclasses import dataclass as parsed

from agent.toolkit.files import open_regular
from checks.cloudspace.kubeconfig import SIZE_LIMIT_BYTES, Access, CredentialCommand
from checks.command import output_of
from checks.http_client import HttpClient, HttpSession
from checks.network import ProbeFailed, Progress, Reason
from checks.secret_file import secret_of

RENEWED_BEFORE_S = 60.0
"""So long before their end a command's credentials are made anew."""


@parsed(frozen=True)
class _Status:
    token: str = field(default="", repr=False)
    certificate: str = Field(default="", alias="clientCertificateData", repr=False)
    key: str = Field(default="", alias="clientKeyData", repr=False)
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
    ends_wall_s: float | None
    is_renewed: bool
    source: str = "the kubeconfig"
    is_anonymous: bool = False

    def ends(self, now_wall_s: float) -> float | None:
        """When it ends, if nobody seems to renew it before."""
        has_no_heir = self.token is not None and is_forgotten(self.token.get_secret_value(), now_wall_s)
        return self.ends_wall_s if not self.is_renewed or has_no_heir else None


class ClusterAuth:
    """Authenticates to one cluster. `find` returns its address and credentials; a different result discards the cached ones."""

    def __init__(self, name: str, find: Callable[[], Access]) -> None:
        self._name = name
        self._find = find
        self._made: tuple[Access, Credentials] | None = None

    @asynccontextmanager
    async def open(self, progress: Progress, now_wall_s: float | None) -> AsyncIterator[tuple[HttpSession, Credentials]]:
        """A session of one run. `now_wall_s`: the time by the cluster's clock, as far as it is known."""
        key = await self._key(progress, now_wall_s)
        headers = {} if key.token is None else {"Authorization": f"Bearer {key.token.get_secret_value()}"}
        async with key.client.open(progress, headers) as session:
            yield session, key

    def forget(self) -> bool:
        """The key was refused. Whether there may be another one at once."""
        has_command = self._made is not None and self._made[0].command is not None
        self._made = None if has_command else self._made
        return has_command

    async def _key(self, progress: Progress, now_wall_s: float | None) -> Credentials:
        access = self._find()
        if self._made is None or self._made[0] is not access or _is_over(self._made[1], now_wall_s):
            key = (
                _own_key(self._name, access) if access.command is None else await _printed_key(self._name, access, access.command, progress)
            )
            self._made = access, key
        key = self._made[1]
        if access.token_file is None:
            return key
        token = secret_of("token file", None, access.token_file)
        return replace(key, token=token, ends_wall_s=end_of_token(token.get_secret_value()) if token else None)


def _is_over(key: Credentials, now_wall_s: float | None) -> bool:
    return key.is_renewed and now_wall_s is not None and now_wall_s > (key.ends_wall_s or math.inf) - RENEWED_BEFORE_S


def _own_key(name: str, access: Access) -> Credentials:
    of_token = end_of_token(access.token.get_secret_value()) if access.token else None
    ends = [end for end in (of_token, end_of_certificate(access.trust.cert_data or _content(access.trust.cert))) if end is not None]
    client = HttpClient(name, access.url, access.trust, access.at)
    is_renewed = access.token_file is not None
    return Credentials(client, access.token, min(ends, default=None), is_renewed, access.source, access.is_anonymous)


def _content(path: Path | None) -> bytes:
    if path is None:
        return b""
    try:
        with open_regular(path) as file:
            return file.read(SIZE_LIMIT_BYTES)
    except OSError:  # whoever uses it says so
        return b""


async def _printed_key(name: str, access: Access, command: CredentialCommand, progress: Progress) -> Credentials:
    """As client-go does: what the command has to know stands in its environment."""
    spec: dict[str, object] = {"interactive": False} | ({} if command.cluster is None else {"cluster": command.cluster})
    told = {"apiVersion": command.api_version, "kind": "ExecCredential", "spec": spec}
    environment = {**command.environment, "KUBERNETES_EXEC_INFO": json.dumps(told)}
    known_as = f"the kubeconfig's command {Path(command.command[0]).name}"
    try:
        status = _EXEC_CREDENTIAL.validate_json(await output_of(known_as, command.command, environment, progress)).status
    except ValidationError:
        raise ProbeFailed(Reason.LOCAL, f"{known_as} did not print an ExecCredential") from None
    trust = access.trust
    if status.certificate:
        trust = replace(trust, cert=None, key=None, cert_data=status.certificate.encode(), key_data=status.key.encode())
    elif not status.token:
        raise ProbeFailed(Reason.LOCAL, f"{known_as} printed neither a token nor a certificate")
    ends_wall_s = None if status.ends is None else status.ends.timestamp()
    client = HttpClient(name, access.url, trust, access.at)
    return Credentials(client, SecretStr(status.token) if status.token else None, ends_wall_s, is_renewed=True)


_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----")
_SEQUENCE, _VERSION, _UTC_TIME, _GENERAL_TIME = 0x30, 0xA0, 0x17, 0x18
_NAMES_BEFORE_VALIDITY = 3
"""Serial number, algorithm, issuer."""


LAST_TENTH = 0.1


def end_of_token(token: str) -> float | None:
    """The field `exp` of a JSON Web Token, in seconds since 1970."""
    return _time_in(token, "exp")


def is_forgotten(token: str, now_wall_s: float) -> bool:
    """Whether so little of its time is left that nobody renews it: whoever does so does it earlier."""
    began, end = _time_in(token, "iat"), _time_in(token, "exp")
    return began is not None and end is not None and end - now_wall_s < LAST_TENTH * (end - began)


def _time_in(token: str, claim: str) -> float | None:
    parts = token.split(".")
    if len(parts) != 3:
        return None
    try:
        claims = json.loads(base64.urlsafe_b64decode(parts[1] + "=" * (-len(parts[1]) % 4)))
    except (ValueError, RecursionError):
        return None
    found = claims.get(claim) if isinstance(claims, dict) else None
    return float(found) if isinstance(found, int | float) and not isinstance(found, bool) and _is_a_time(found) else None


def _is_a_time(value: float) -> bool:
    return math.isfinite(value) and 0 < value < 1e12


def end_of_certificate(pem: bytes) -> float | None:
    """When the first certificate of a PEM text ends, in seconds since 1970."""
    found = _PEM.search(pem)
    if found is None:
        return None
    try:
        return _not_after(base64.b64decode(found[1]))
    except (ValueError, IndexError, binascii.Error):
        return None


def _not_after(der: bytes) -> float:
    """Certificate { tbsCertificate { version?, serial, algorithm, issuer, validity { notBefore, notAfter } ... } ... }."""
    _, certificate, _ = _element(der)
    _, signed, _ = _element(certificate)
    tag, _, rest = _element(signed)
    signed = rest if tag == _VERSION else signed
    for _ in range(_NAMES_BEFORE_VALIDITY):
        _, _, signed = _element(signed)
    tag, validity, _ = _element(signed)
    if tag != _SEQUENCE:
        raise ValueError("the certificate has no validity field")
    _, _, rest = _element(validity)
    tag, written, _ = _element(rest)
    pattern = {_UTC_TIME: "%y%m%d%H%M%SZ", _GENERAL_TIME: "%Y%m%d%H%M%SZ"}.get(tag, "no time")
    return datetime.strptime(written.decode("ascii"), pattern).replace(tzinfo=UTC).timestamp()


def _element(der: bytes) -> tuple[int, bytes, bytes]:
    """The first element: its tag, its content, and what follows it. ValueError and IndexError where it is cut off."""
    tag, length, start = der[0], der[1], 2
    if length & 0x80:
        start += length & 0x7F
        length = int.from_bytes(der[2:start], "big")
    if len(der) < start + length:
        raise ValueError("truncated")
    return tag, der[start : start + length], der[start + length :]
