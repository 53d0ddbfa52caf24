"""Frees the two copies of the system's CA certificates that aiohttp loads when it is imported, which take 1.6 MB in each process.

They serve requests without a TLS context of their own, and most agents never send one. What is trusted does not change.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import cache, partial
from typing import Any

import aiohttp.connector


class _DeferredContext(ssl.SSLContext):
    """Builds the actual context for its first asyncio connection. Its own settings have no effect."""

    build: Callable[[], ssl.SSLContext]

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        return self.build().wrap_bio(*arguments, **options)


def defer_default_contexts() -> None:
    """Does nothing with a version of aiohttp that lacks these private names."""
    private = vars(aiohttp.connector)
    for name, is_verified in (("_SSL_CONTEXT_VERIFIED", True), ("_SSL_CONTEXT_UNVERIFIED", False)):
        if name in private and "_make_ssl_context" in private:
            context = private[name] = _DeferredContext(ssl.PROTOCOL_TLS_CLIENT)
            context.build = cache(partial(private["_make_ssl_context"], is_verified))
