"""Consul's addresses and credentials: token and certificates. Files are reloaded when they change.

A token or certificate that a tool renews (Vault, consul-template) takes effect with the next request or connection. If the new file is
unreadable, the previous contents stay in use. A token must never appear in an error or a log.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from agent.toolkit.security.secrets import current_secret
from agent.toolkit.security.tls import Tls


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

    def __init__(self, config: ConsulConfig) -> None:
        self._config = config
        self.tls = config.tls.context() if any(url.startswith("https:") for url in config.urls) else None
        self.token()

    def token(self) -> str | None:
        """Return the current token, or None to use Consul's anonymous token."""
        file = self._config.token_file
        return self._config.token if file is None else current_secret(file, trim=True)
