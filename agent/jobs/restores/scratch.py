"""The directory in which a drill or a dump stages its copy."""

from __future__ import annotations

import shutil
from pathlib import Path

from agent.jobs.contract import JobRefused
from agent.toolkit.threads import in_thread


async def file_system_bytes(directory: Path, node: str) -> int:
    """Return the size of the directory's file system. Raise JobRefused if the directory does not exist."""
    if not await in_thread(directory.is_dir):
        raise JobRefused(f"the directory {directory} does not exist on {node}. Create it, or change drills.restore.dir")
    return (await in_thread(shutil.disk_usage, directory)).total
