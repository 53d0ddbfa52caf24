"""Tunes glibc's memory allocator and returns free memory to the system. Has no effect with other C libraries."""

from __future__ import annotations

import ctypes

ARENA_MAX = -8
"""The mallopt parameter for the maximum number of arenas."""


def share_one_pool() -> None:
    """Make all threads share one malloc arena, so that each does not keep its own free memory. Call this before starting threads."""
    _call("mallopt", ARENA_MAX, 1)


def give_back() -> None:
    """Return free memory to the system. Startup briefly needs several megabytes, which would otherwise never be released."""
    _call("malloc_trim", 0)


def _call(function: str, *arguments: int) -> None:
    called = getattr(ctypes.CDLL(None), function, None)
    if called is not None:
        called(*arguments)
