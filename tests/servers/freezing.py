"""Freezes a process and waits until it has stopped. Sending SIGSTOP returns before all threads have stopped."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

from tests.polling import eventually


def freeze(pid: int) -> None:
    """Send SIGSTOP and wait until every thread has stopped. The kernel still accepts connections for the process."""
    os.kill(pid, signal.SIGSTOP)
    eventually(lambda: all(_is_stopped(thread) for thread in Path(f"/proc/{pid}/task").iterdir()), what=f"{pid} is stopped")


def _is_stopped(thread: Path) -> bool:
    with suppress(FileNotFoundError):
        return (thread / "stat").read_text(encoding="utf-8").rpartition(") ")[2][:1] == "T"
    return True
