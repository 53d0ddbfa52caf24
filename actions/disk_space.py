"""Check that a copy of the data will fit on a disk."""

from __future__ import annotations

import shutil
from pathlib import Path

from actions.base import ActionError
from agent.toolkit.text import size_text

RESERVE_BYTES = 256 << 20


class OutOfSpace(ActionError):
    """The copy does not fit, or has begun to fill the disk."""


def require_space(directory: Path, needed_bytes: int, purpose: str) -> None:
    """Raise OutOfSpace if the file system of `directory` has less than `needed_bytes` free. Blocks."""
    free = shutil.disk_usage(directory).free
    if free < needed_bytes:
        sizes = f"{size_text(free)} free, {size_text(needed_bytes)} needed"
        raise OutOfSpace(f"not enough disk space in {directory} for {purpose} ({sizes}). Free some space or enlarge the volume")
