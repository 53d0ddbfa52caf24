"""A temporary directory that is created and removed off the event loop."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

from agent.toolkit.threads import clean_up, in_thread


@contextlib.asynccontextmanager
async def temporary_directory() -> AsyncIterator[Path]:
    directory = await in_thread(lambda: tempfile.TemporaryDirectory(prefix="quorate-"))
    try:
        yield Path(directory.name)
    finally:
        await clean_up(directory.cleanup)
