"""Entry point of `quorate …`, `python -m quorate …` and `python -m agent …`.

`watchdog` runs without importing the rest of the agent, because it is locked in memory and must stay small. The agent starts it as `python
-I -S …/agent/__main__.py watchdog …` (no site-packages, no user environment), hence the path setup below.
"""

from __future__ import annotations

import os
import sys

if not __package__:
    sys.path.append(__file__.rpartition("/agent/")[0])


def main() -> int:
    """Run the command line and return its exit code."""
    argv = sys.argv[1:]
    if argv[:1] == ["watchdog"]:
        from agent.watchdog.watchdog import main as watchdog  # noqa: PLC0415 - see above

        return watchdog(argv[1:])
    if argv[:1] == ["check-worker"] and "QUORATE_WORKER_PATH" in os.environ:
        import json  # noqa: PLC0415 - see above

        sys.path[:] = json.loads(os.environ.pop("QUORATE_WORKER_PATH"))  # the same code and plugins as the agent that started it
        from agent.monitoring.worker.supervisor import main as check_worker  # noqa: PLC0415 - see above

        check_worker(argv[1:])
    if argv == ["--version"]:
        from agent import __version__  # noqa: PLC0415 - see above

        print(f"quorate {__version__}")  # noqa: T201 - avoids a second of imports
        return 0
    if argv[:1] == ["agent"]:
        from agent.cli.agent_start import start  # noqa: PLC0415 - see above

        if (code := start(argv[1:], os.environ)) is not None:
            return code
    from agent.cli.main import run  # noqa: PLC0415 - see above

    return run(argv)


if __name__ == "__main__":
    sys.exit(main())
