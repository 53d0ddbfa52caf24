"""The TLS client context for quorate's connections to Redis."""

from __future__ import annotations

import ssl

from agent.configuration.instances import Redis
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.tls import Tls, TlsError


def redis_context(instance: Redis) -> ssl.SSLContext | None:
    """The client side's context; None without TLS. It follows its files when they change.

    As between Redis servers, the authority counts and the name does not: members are known by their addresses. Raises ConfigurationError
    with one line when a file cannot be used now.
    """
    tls = instance.tls
    if tls is None:
        return None
    try:
        return Tls(tls.ca, cert=tls.cert, key=tls.key, verify_name=False).context()
    except TlsError as error:
        raise ConfigurationError((f"redis.tls: {error}",)) from None
