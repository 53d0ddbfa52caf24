"""Builds every TLS context that quorate uses, so that all connections verify alike on every supported Python.

Building a context blocks, for up to 100 ms if it loads the system's CA certificates. Contexts are therefore shared, and reload their files.
"""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from typing import Any, Self

from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import open_regular
from agent.toolkit.reloading_files import ReloadingFile
from agent.toolkit.system.linux import memory_file

Pem = Path | bytes
"""PEM data: a file, or the data itself."""
INTERNAL_ERROR_ALERT = b"\x15\x03\x03\x00\x02\x02\x50"
"""A TLS record with the fatal alert `internal_error`."""


class TlsError(ConfigurationError):
    """A certificate or key cannot be loaded. The message names the file and never quotes it."""

    def __init__(self, message: str) -> None:
        super().__init__((message,))


@dataclass(frozen=True, slots=True)
class Tls:
    """The client's side of a TLS connection."""

    ca: Pem | None = None
    """The CA certificates to trust instead of the system's."""
    verify: bool = True
    cert: Pem | None = None
    key: Pem | None = field(default=None, repr=False)
    """The private key of `cert`, unless `cert` contains it."""
    server_name: str | None = None
    """The name or IP address to send and to verify, instead of the host that is connected to."""
    verify_name: bool = True
    """False verifies only the chain, unless `server_name` is set."""
    extra_ca: tuple[Path, ...] = ()
    """Further certificates to trust."""
    alpn: tuple[str, ...] = ()
    """The application protocols to offer."""

    def context(self) -> ReloadingTlsContext:
        """Return the shared context for these settings. Raises TlsError if its files have never been usable."""
        system_file = ssl.get_default_verify_paths().cafile if self.verify and self.ca is None else None
        return _shared_context(self, None if system_file is None else Path(system_file))

    def tolerant_context(self) -> ReloadingTlsContext:
        """Return a context that has no certificate until its files are usable. If it verifies servers, it trusts none until then."""
        fallback = _new_context(ssl.PROTOCOL_TLS_CLIENT) if self.verify else Tls(verify=False).load()
        files = [file for file in (self.ca, self.cert, self.key, *self.extra_ca) if isinstance(file, Path)]
        return ReloadingTlsContext(files, self.load, self.server_name, fallback)

    def load(self) -> ssl.SSLContext:
        """Build a new context from the current files, for a blocking socket. The caller must send `server_name`. Raises TlsError."""
        return _client_context(self)


@lru_cache(maxsize=256)
def _shared_context(tls: Tls, system_file: Path | None) -> ReloadingTlsContext:
    files = [file for file in (system_file, tls.ca, tls.cert, tls.key, *tls.extra_ca) if isinstance(file, Path)]
    return ReloadingTlsContext(files, tls.load, tls.server_name)


def server_context(cert: Path, key: Path, client_ca: Path | None, *, is_tolerant: bool = False) -> ReloadingTlsContext:
    """Return a server's context. With `client_ca`, clients must present a certificate.

    Raises TlsError, unless `is_tolerant`: then every handshake fails until the files are usable.
    """

    def build() -> ssl.SSLContext:
        context = _new_context(ssl.PROTOCOL_TLS_SERVER)
        _load_certificate(context, cert, key)
        if client_ca is not None:
            _load_ca(context, client_ca)
            context.verify_mode = ssl.CERT_REQUIRED
        return context

    fallback = _RefusingContext(ssl.PROTOCOL_TLS_SERVER) if is_tolerant else None
    return ReloadingTlsContext([file for file in (cert, key, client_ca) if file is not None], build, fallback=fallback)


class _RefusingContext(ssl.SSLContext):
    """The context of a server without a certificate."""

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Send an alert first. asyncio would only close the connection, and a probe would take the server for dead."""
        outgoing.write(INTERNAL_ERROR_ALERT)
        return super().wrap_bio(incoming, outgoing, *arguments, **options)


class ReloadingTlsContext(ssl.SSLContext):
    """A TLS context that uses the current contents of its files for each new asyncio connection. Its own settings have no effect."""

    _current: ReloadingFile[ssl.SSLContext]
    _server_name: str | None

    def __new__(
        cls,
        files: Sequence[Path],
        build: Callable[[], ssl.SSLContext],
        server_name: str | None = None,
        fallback: ssl.SSLContext | None = None,
    ) -> Self:
        """Create the context and load its files once. Without a `fallback`, errors from `build` are raised."""
        context = super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)
        context._current = ReloadingFile(files, build, fallback)
        context._server_name = server_name
        context.latest()
        return context

    def latest(self) -> ssl.SSLContext:
        """Return the context for the next connection."""
        return self._current.get()

    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,  # noqa: FBT002 - the standard library's signature
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        """Wrap a connection with the latest context. asyncio calls this for each connection."""
        return self.latest().wrap_bio(incoming, outgoing, server_side, self._server_name or server_hostname, session)


def _new_context(protocol: ssl._SSLMethod) -> ssl.SSLContext:
    """Return a context that verifies as curl and Go do: any certificate in a CA file is a trust anchor, and RFC 5280 is not strict.

    `ssl.create_default_context` sets VERIFY_X509_STRICT, which rejects a CA made by a plain `openssl req -x509`.
    """
    context = ssl.SSLContext(protocol)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


def _client_context(tls: Tls) -> ssl.SSLContext:
    context = _new_context(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = tls.verify and (tls.verify_name or tls.server_name is not None)
    if not tls.verify:
        context.verify_mode = ssl.CERT_NONE
    elif tls.ca is None:
        context.load_default_certs()
    for ca in (tls.ca, *tls.extra_ca):
        if ca is not None:
            _load_ca(context, ca)
    if tls.cert is not None:
        _load_certificate(context, tls.cert, tls.key)
    if tls.alpn:
        context.set_alpn_protocols(tls.alpn)
    return context


def _load_ca(context: ssl.SSLContext, ca: Pem) -> None:
    try:
        with _as_file(ca) as file:
            context.load_verify_locations(file)
    except OSError as error:
        raise TlsError(f"cannot load CA certificates from {_name(ca)}: {_reason(error)}") from None


def _load_certificate(context: ssl.SSLContext, cert: Pem, key: Pem | None) -> None:
    try:
        with ExitStack() as files:
            key_file = None if key is None else files.enter_context(_as_file(key))
            context.load_cert_chain(files.enter_context(_as_file(cert)), key_file, password=_refuse_passphrase)
    except OSError as error:
        with_key = "" if key is None else f" with the key from {_name(key)}"
        raise TlsError(f"cannot load the certificate from {_name(cert)}{with_key}: {_reason(error)}") from None


def _refuse_passphrase() -> str:
    """Reject an encrypted key. Without this callback, OpenSSL would prompt for the passphrase on the terminal."""
    raise OSError(0, "the key is protected by a passphrase")


@contextmanager
def _as_file(pem: Pem) -> Iterator[Path]:
    """Yield a path for the PEM data, because OpenSSL reads keys only from files.

    Inline data never reaches a disk. A named pipe is rejected, because OpenSSL would wait for it forever.
    """
    if isinstance(pem, Path):
        open_regular(pem).close()
        yield pem
        return
    with os.fdopen(memory_file("quorate"), "wb") as file:
        file.write(pem)
        file.flush()
        yield Path(f"/proc/self/fd/{file.fileno()}")


def _name(pem: Pem) -> str:
    return str(pem) if isinstance(pem, Path) else "inline data"


def _reason(error: OSError) -> str:
    if not isinstance(error, ssl.SSLError):
        return error.strerror or "unknown error"
    if error.reason == "KEY_VALUES_MISMATCH":
        return "the key does not belong to the certificate"
    return error.reason.replace("_", " ").lower() if error.reason else "expected PEM format"
