"""Consul's addresses and credentials: token and certificates. Files are reloaded when they change.

A token or certificate that a tool renews (Vault, consul-template) takes effect with the next request, without a restart. If the new file is
unreadable, the previous contents stay in use. A token must never appear in an error or a log.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from agent.toolkit.errors import ConfigurationError
from agent.toolkit.reloading_files import ReloadingFile


@dataclass(frozen=True, slots=True)
class ConsulConfig:
    """The configured connection settings for Consul."""

    urls: tuple[str, ...]
    prefix: str = "quorate"
    token: str | None = None
    token_file: Path | None = None
    ca_file: Path | None = None
    cert: Path | None = None
    key: Path | None = None
    tls_server_name: str | None = None

    def __repr__(self) -> str:
        return f"ConsulConfig({', '.join(self.urls)}, {self.prefix})"


class Access:
    """The token and TLS context for each request. Raises ConfigurationError if they cannot be read at startup."""

    def __init__(self, place: ConsulConfig, read_secret: Callable[[Path], str]) -> None:
        file = place.token_file
        self._fixed = place.token
        self._token = None if file is None else ReloadingFile((file,), lambda: read_secret(file))
        files = tuple(each for each in (place.ca_file, place.cert, place.key) if each is not None)
        uses_tls = any(url.startswith("https:") for url in place.urls)
        self._tls = ReloadingFile(files, lambda: _context(place)) if uses_tls else None
        self.server_name = place.tls_server_name
        """What the servers' certificates must name, where it is not the address."""
        self.token()
        self.tls()

    def token(self) -> str | None:
        """The token of this moment; None: none, which is Consul's anonymous one."""
        return self._fixed if self._token is None else self._token.get()

    def tls(self) -> ssl.SSLContext | bool:
        """What a connection is judged by."""
        return True if self._tls is None else self._tls.get()


def _context(place: ConsulConfig) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=None if place.ca_file is None else str(place.ca_file))
    except (OSError, ssl.SSLError) as error:
        raise ConfigurationError((f"cannot load PEM certificates from {place.ca_file}: {_reason(error)}",)) from None
    if place.cert is not None and place.key is not None:
        try:
            context.load_cert_chain(place.cert, place.key, password=_no_passphrase)
        except (OSError, ssl.SSLError, ValueError) as error:
            raise ConfigurationError((f"cannot load certificate {place.cert} with key {place.key}: {_reason(error)}",)) from None
    return context


def _no_passphrase() -> str:
    raise ValueError("the key is protected by a passphrase")


def _reason(error: Exception) -> str:
    if isinstance(error, OSError) and not isinstance(error, ssl.SSLError):
        return error.strerror or "unknown error"
    return str(error)
