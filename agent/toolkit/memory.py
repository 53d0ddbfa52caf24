"""Tunes glibc's memory allocator and returns free memory to the system. Has no effect with other C libraries."""

from __future__ import annotations

import ctypes

ARENA_MAX = -8
"""mallopt's number for how many pools there are."""


def share_one_pool() -> None:
    """Each thread would get a pool of its own, and keep what is free in it. Call it before there are threads."""
    _call("mallopt", ARENA_MAX, 1)


def give_back() -> None:
    """Hand what is free to the system. To start takes some megabytes for a moment, which would be kept for good."""
    _call("malloc_trim", 0)


def _call(function: str, *arguments: int) -> None:
    called = getattr(ctypes.CDLL(None), function, None)
    if called is not None:
        called(*arguments)
