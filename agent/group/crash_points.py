"""Crash injection for tests: the agent kills itself once with SIGKILL at a named step of a command, like a power failure.

Only an agent started with QUORATE_CRASH_POINT does this. It dies after the step is journaled and before the step runs. With `COMMAND/STEP`,
a marker in the state directory limits it to one crash, so the restarted agent proceeds. With `@FILE`, the point is read from that file if
it exists, and the file is removed first. Without the variable no file is read.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Mapping
from pathlib import Path

VARIABLE = "QUORATE_CRASH_POINT"
FROM_FILE = "@"


class CrashPoint:
    """The crash point of this agent, if it was started with one."""

    def __init__(self, environment: Mapping[str, str], state_dir: Path) -> None:
        self._wanted = environment.get(VARIABLE, "")
        self._marker = state_dir / "crashed"

    def passing(self, command: str, step: str) -> None:
        """Kill this process if this step is the crash point and it has not been triggered before."""
        if self._wanted and self._is_due(f"{command}/{step}"):
            os.kill(os.getpid(), signal.SIGKILL)

    def _is_due(self, point: str) -> bool:
        try:
            if self._wanted.startswith(FROM_FILE):
                file = Path(self._wanted.removeprefix(FROM_FILE))
                if file.read_text(encoding="ascii").strip() != point:
                    return False
                file.unlink()
                return True
            if self._wanted != point:
                return False
            self._marker.touch(exist_ok=False)
        except OSError:  # the file does not exist, or the marker shows an earlier crash
            return False
        return True
