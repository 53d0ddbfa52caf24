"""Check that a program will find enough memory."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from actions.base import ActionError
from agent.toolkit.text import size_text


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
        yield _read_counters(proc / "meminfo")["MemAvailable:"] * 1024
    with contextlib.suppress(OSError):
        own_cgroup = Path((proc / "self/cgroup").read_text().partition("0::/")[2].strip())
        for group in (cgroups / path for path in (own_cgroup, *own_cgroup.parents)):
            with contextlib.suppress(OSError, KeyError, ValueError):
                limit, used = (int((group / name).read_bytes()) for name in ("memory.max", "memory.current"))
                statistics = _read_counters(group / "memory.stat")
                yield limit - used + statistics["inactive_file"] + statistics["active_file"]


def _read_counters(path: Path) -> dict[str, int]:
    return {fields[0]: int(fields[1]) for fields in map(str.split, path.read_text(encoding="ascii").splitlines()) if len(fields) > 1}
