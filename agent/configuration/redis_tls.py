"""The TLS client context for quorate's connections to Redis."""

from __future__ import annotations

import ssl
from functools import partial

from agent.configuration.instances import Redis, RedisTls
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.reloading_files import ReloadingTlsContext


def redis_context(instance: Redis) -> ssl.SSLContext | None:
    """The client side's context; None without TLS. It follows its files when they change.

    As between Redis servers, the authority counts and the name does not: members are known by their addresses. Raises ConfigurationError
    with one line when a file cannot be used now.
    """
    tls = instance.tls
    if tls is None:
        return None
    return ReloadingTlsContext([file for file in (tls.ca, tls.cert, tls.key) if file is not None], partial(_context, tls))


def _context(tls: RedisTls) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=tls.ca)
        context.check_hostname = False
        if tls.cert is not None:
            context.load_cert_chain(tls.cert, tls.key)
    except (OSError, ssl.SSLError) as error:
        raise ConfigurationError((f"cannot load the files of redis.tls: {error.strerror or error}",)) from None
    return context
