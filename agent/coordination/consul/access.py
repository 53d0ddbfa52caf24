"""Consul's addresses and credentials: token and certificates. Files are reloaded when they change.

A token or certificate that a tool renews (Vault, consul-template) takes effect with the next request or connection. If the new file is
unreadable, the previous contents stay in use. A token must never appear in an error or a log.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from agent.toolkit.secrets import current_secret
from agent.toolkit.tls import Tls


@dataclass(frozen=True, slots=True)
class ConsulConfig:
    """The configured connection settings for Consul."""

    urls: tuple[str, ...]
    prefix: str = "quorate"
    token: str | None = None
    token_file: Path | None = None
    tls: Tls = field(default_factory=Tls)

    def __repr__(self) -> str:
        return f"ConsulConfig({', '.join(self.urls)}, {self.prefix})"


class Access:
    """The token and the TLS context for each request. Raises ConfigurationError if they cannot be read at startup."""

    def __init__(self, place: ConsulConfig) -> None:
        self._place = place
        self.tls = place.tls.context() if any(url.startswith("https:") for url in place.urls) else None
        self.token()

    def token(self) -> str | None:
        """Return the current token, or None to use Consul's anonymous token."""
        file = self._place.token_file
        return self._place.token if file is None else current_secret(file, trim=True)
