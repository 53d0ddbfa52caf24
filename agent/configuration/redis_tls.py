"""The TLS client context for quorate's connections to Redis."""

from __future__ import annotations

import ssl
from dataclasses import replace

from agent.configuration.sections.instances import Redis
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.tls import TlsError


def redis_context(instance: Redis) -> ssl.SSLContext | None:
    """Return the TLS client context, or None without TLS. Raises ConfigurationError if a file cannot be used.

    As between Redis servers, a certificate signed by `ca` is accepted for any name, because members are identified by their addresses.
    """
    tls = instance.tls
    if tls is None:
        return None
    try:
        return replace(tls.client_tls, verify_name=tls.ca is None).context()
    except TlsError as error:
        raise ConfigurationError((f"redis.tls: {error}",)) from None
