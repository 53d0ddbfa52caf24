"""Freezes a process and waits until it has stopped. Sending SIGSTOP returns before all threads have stopped."""

import os
import signal
from pathlib import Path

from tests.polling import eventually
from tests.process_state import process_state


def freeze(pid: int) -> None:
    """Send SIGSTOP and wait until every thread has stopped. The kernel still accepts connections for the process."""
    os.kill(pid, signal.SIGSTOP)
    threads = Path(f"/proc/{pid}/task")
    eventually(lambda: all(process_state(thread.name) in {"T", ""} for thread in threads.iterdir()), what=f"{pid} is stopped")
