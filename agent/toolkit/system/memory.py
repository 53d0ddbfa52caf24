"""Tunes glibc's memory allocator and returns free memory to the system. Has no effect with other C libraries."""

from __future__ import annotations

import ctypes

ARENA_MAX = -8
"""The mallopt parameter for the maximum number of arenas."""
MMAP_THRESHOLD = -3
"""The mallopt parameter for the size from which a block is mapped separately, instead of extending the heap."""
LARGE_BLOCK_BYTES = 64 * 1024


def tune_allocator() -> None:
    """Keep free memory from accumulating. Call this before starting threads.

    All threads share one arena, so that none keeps free memory of its own. Large blocks never extend the heap: asyncio allocates 256 kB for
    each read and then shrinks it, and the remains would divide the heap into ever more gaps that are too small for the next read.
    """
    _call("mallopt", ARENA_MAX, 1)
    _call("mallopt", MMAP_THRESHOLD, LARGE_BLOCK_BYTES)


def release_free_memory() -> None:
    """Return free memory to the system. Startup briefly needs several megabytes, which would otherwise never be released."""
    _call("malloc_trim", 0)


def _call(function: str, *arguments: int) -> None:
    libc_function = getattr(ctypes.CDLL(None), function, None)
    if libc_function is not None:
        libc_function(*arguments)
