"""Detects a disk on which several servers and agents, all syncing at once, would make each other miss their deadlines."""

from __future__ import annotations

import os
import tempfile

from agent.toolkit.clock import Clock
from agent.toolkit.instant import has_passed

SLOW_FSYNC_S = 0.005
"""Typical of a spinning disk, or of a cloud volume with few IOPS."""
FSYNC_COUNT = 40


def is_slow(directory: str, clock: Clock) -> bool:
    """Return whether small writes to the file system of `directory` take long to sync."""
    with tempfile.TemporaryFile(dir=directory) as file:
        deadline = clock.now().after(FSYNC_COUNT * SLOW_FSYNC_S)
        for _ in range(FSYNC_COUNT):
            os.write(file.fileno(), b"x")
            os.fsync(file.fileno())
            if has_passed(deadline, clock.now()):
                return True
    return False
