"""The TLS client context for quorate's connections to Redis."""

from __future__ import annotations

import ssl
from dataclasses import replace

from agent.configuration.sections.instances import Redis
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.tls import Tls, TlsError


def redis_tls(instance: Redis) -> Tls | None:
    """Return the client's TLS settings, or None without TLS.

    As between Redis servers, a certificate signed by `ca` is accepted for any name, because members are identified by their addresses.
    """
    return None if instance.tls is None else replace(instance.tls.client_tls, verify_name=instance.tls.ca is None)


def redis_context(instance: Redis) -> ssl.SSLContext | None:
    """Return the TLS client context, or None without TLS. Raises ConfigurationError if a file cannot be used."""
    tls = redis_tls(instance)
    try:
        return None if tls is None else tls.context()
    except TlsError as error:
        raise ConfigurationError((f"redis.tls: {error}",)) from None
