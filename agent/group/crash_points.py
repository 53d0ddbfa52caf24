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

ENVIRONMENT_VARIABLE = "QUORATE_CRASH_POINT"
FILE_PREFIX = "@"


class CrashPoint:
    """The crash point of this agent, if it was started with one."""

    def __init__(self, environment: Mapping[str, str], state_dir: Path) -> None:
        self._point = environment.get(ENVIRONMENT_VARIABLE, "")
        self._marker = state_dir / "crashed"

    def before_step(self, command: str, step: str) -> None:
        """Kill this process if this step is the crash point and it has not been triggered before."""
        if self._point and self._should_crash(f"{command}/{step}"):
            os.kill(os.getpid(), signal.SIGKILL)

    def _should_crash(self, point: str) -> bool:
        try:
            if self._point.startswith(FILE_PREFIX):
                file = Path(self._point.removeprefix(FILE_PREFIX))
                if file.read_text(encoding="ascii").strip() != point:
                    return False
                file.unlink()
                return True
            if self._point != point:
                return False
            self._marker.touch(exist_ok=False)
        except OSError:  # the file does not exist, or the marker shows an earlier crash
            return False
        return True
