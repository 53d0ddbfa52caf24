"""Check that a program will find enough memory."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from actions.base import ActionError
from agent.toolkit.words import size_text


class OutOfMemory(ActionError):
    """The program would not fit."""


def require_memory(needed_bytes: int, purpose: str) -> None:
    """Raise OutOfMemory if less than `needed_bytes` of memory is available. Blocks."""
    available = min(available_bytes(), default=needed_bytes)
    if available < needed_bytes:
        sizes = f"{size_text(max(0, available))} available, {size_text(needed_bytes)} needed"
        raise OutOfMemory(f"not enough memory for {purpose} ({sizes}). Free some memory or raise the limit")


def available_bytes(proc: Path = Path("/proc"), cgroups: Path = Path("/sys/fs/cgroup")) -> Iterator[int]:
    """Yield the available memory of the host, and of each cgroup (version 2) that contains this process and has a limit."""
    with contextlib.suppress(OSError, KeyError, ValueError):
        yield _numbers(proc / "meminfo")["MemAvailable:"] * 1024
    with contextlib.suppress(OSError):
        own = Path((proc / "self/cgroup").read_text(encoding="utf-8").partition("0::/")[2].strip())
        for group in (cgroups / each for each in (own, *own.parents)):
            with contextlib.suppress(OSError, KeyError, ValueError):
                limit, used = (int((group / name).read_bytes()) for name in ("memory.max", "memory.current"))
                statistics = _numbers(group / "memory.stat")
                yield limit - used + statistics["inactive_file"] + statistics["active_file"]


def _numbers(path: Path) -> dict[str, int]:
    return {words[0]: int(words[1]) for words in map(str.split, path.read_text(encoding="ascii").splitlines()) if len(words) > 1}
