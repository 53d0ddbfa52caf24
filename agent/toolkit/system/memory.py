"""Tunes glibc's memory allocator and returns free memory to the system. Has no effect with other C libraries."""

from __future__ import annotations

import ctypes

ARENA_MAX = -8
"""The mallopt parameter for the maximum number of arenas."""


def use_single_arena() -> None:
    """Make all threads share one malloc arena, so that each does not keep its own free memory. Call this before starting threads."""
    _call("mallopt", ARENA_MAX, 1)


def release_free_memory() -> None:
    """Return free memory to the system. Startup briefly needs several megabytes, which would otherwise never be released."""
    _call("malloc_trim", 0)


def _call(function: str, *arguments: int) -> None:
    libc_function = getattr(ctypes.CDLL(None), function, None)
    if libc_function is not None:
        libc_function(*arguments)
