"""Shared memory in which a worker records what it is executing. The agent can read it after the worker has hung or died.

The file holds an array of 64-bit integers, followed by the stack dump that faulthandler writes. Check ids start at 1; 0 means none.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from enum import IntEnum

from agent.toolkit.linux import memory_file

STEPS = 0
"""Number of event loop callbacks so far; 0 until the worker has started."""
CURRENT = 1
"""The check whose code the event loop is executing."""
LOADING = 2
"""1 while that check is being imported and constructed."""
EXIT_REASON = 3
CULPRIT = 4
"""The check that caused EXIT_REASON, if the worker could determine it."""
THREADS = range(5, 261)
"""For each running thread of a plugin, the check that started it."""
COMMANDS = range(261, 517, 2)
"""For each child process, its pid and then its start time in clock ticks."""
SIZE_BYTES = COMMANDS.stop * 8
MAX_DUMP_BYTES = 32 << 10
FRAMES_PER_THREAD = 5


class ExitReason(IntEnum):
    """Why a worker terminated itself."""

    MEMORY = 1
    SPINNING = 2


@dataclass(frozen=True, slots=True)
class Activity:
    """A snapshot of the shared memory."""

    steps: int
    is_loading: bool
    exit_reason: int
    suspects: frozenset[int]
    """The checks that can have caused a hang or crash at this moment."""
    commands: tuple[tuple[int, int], ...]


def create() -> int:
    """Return the descriptor of a new, zeroed file. Its offset is where the stack dump begins."""
    descriptor = memory_file("quorate-check-activity")
    try:
        os.write(descriptor, bytes(SIZE_BYTES))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def read(descriptor: int) -> Activity:
    """Return a snapshot of the worker's activity from the file that it shares with the agent.

    This uses pread instead of mmap, so that a worker that truncates the file cannot crash the agent.
    """
    cells = memoryview(os.pread(descriptor, SIZE_BYTES, 0).ljust(SIZE_BYTES, b"\0")).cast("q").tolist()
    suspects = [cells[CULPRIT]] if cells[CULPRIT] else [cells[CURRENT], *cells[THREADS.start : THREADS.stop]]
    commands = tuple((cells[index], cells[index + 1]) for index in COMMANDS if cells[index] > 0)
    return Activity(cells[STEPS], bool(cells[LOADING]), cells[EXIT_REASON], frozenset(suspects) - {0}, commands)


def read_stacks(descriptor: int) -> str:
    """Return the innermost frames of each thread in the stack dump, or "" if there is no dump."""
    threads = os.pread(descriptor, MAX_DUMP_BYTES, SIZE_BYTES).decode("utf-8", "replace").split("\n\n")
    return "\n".join(line for thread in threads if "File " in thread for line in thread.splitlines()[: FRAMES_PER_THREAD + 1])
