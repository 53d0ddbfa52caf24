"""Reads the period of validity of X.509 certificates, which the ssl module shows only for a verified connection. Nothing is verified.

cryptography is not used, because it rejects certificates that OpenSSL, and therefore the server's clients, accept.
"""

from __future__ import annotations

import base64
import contextlib
import re
import ssl
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from agent.toolkit.files import open_regular

MAX_FILE_BYTES = 1 << 20
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----")
_SEQUENCE = 0x30
_VERSION = 0xA0
_UTC_TIME = 0x17
_GENERAL_TIME = 0x18
_FIELDS_BEFORE_VALIDITY = 3


@dataclass(frozen=True, slots=True)
class Certificate:
    """A certificate, and the Unix times between which it is valid."""

    der: bytes = field(repr=False)
    not_before_wall_s: float
    not_after_wall_s: float


def read_certificates(file: Path) -> tuple[Certificate, ...]:
    """Return the certificates in a PEM file. It blocks, and raises OSError."""
    with open_regular(file) as stream:
        return certificates_in(stream.read(MAX_FILE_BYTES))


def certificates_in(pem: bytes) -> tuple[Certificate, ...]:
    """Return the certificates in a PEM text, in its order, up to the first one that cannot be parsed."""
    certificates = []
    with contextlib.suppress(ValueError):
        for match in _PEM.finditer(pem):
            certificates.append(parse_certificate(base64.b64decode(match[1])))  # noqa: PERF401 - an error keeps the earlier ones
    return tuple(certificates)


def parse_certificate(der: bytes) -> Certificate:
    """Parse a certificate in DER format. Raises ValueError.

    The structure is Certificate { tbsCertificate { version?, serial, algorithm, issuer, validity { notBefore, notAfter } ... } ... }.
    """
    _, certificate, _ = _element(der)
    _, signed, _ = _element(certificate)
    tag, _, rest = _element(signed)
    signed = rest if tag == _VERSION else signed
    for _ in range(_FIELDS_BEFORE_VALIDITY):
        _, _, signed = _element(signed)
    tag, validity, _ = _element(signed)
    if tag != _SEQUENCE:
        raise ValueError("the certificate has no validity field")
    _, _, rest = _element(validity)
    return Certificate(der, _time(validity), _time(rest))


def ca_name(certificate: Certificate) -> str:
    """Return the values in the subject of a CA's certificate."""
    store = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    store.load_verify_locations(cadata=certificate.der)
    described: list[dict[str, Any]] = store.get_ca_certs()
    return ", ".join(value for ca in described for part in ca["subject"] for _, value in part)


def _time(der: bytes) -> float:
    tag, encoded, _ = _element(der)
    pattern = {_UTC_TIME: "%y%m%d%H%M%SZ", _GENERAL_TIME: "%Y%m%d%H%M%SZ"}.get(tag, "no time")
    return datetime.strptime(encoded.decode("ascii"), pattern).replace(tzinfo=UTC).timestamp()


def _element(der: bytes) -> tuple[int, bytes, bytes]:
    """Return the tag and content of the first DER element, and the bytes after it. Raises ValueError if it is truncated."""
    tag, length = der[:2]
    start = 2
    if length & 0x80:
        start += length & 0x7F
        length = int.from_bytes(der[2:start], "big")
    if len(der) < start + length:
        raise ValueError("truncated")
    return tag, der[start : start + length], der[start + length :]
