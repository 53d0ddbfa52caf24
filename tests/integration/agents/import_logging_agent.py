"""Runs `quorate` and logs each import as `imports: THREAD MODULE`, interleaved with the agent's log lines."""

import sys
import threading


def log_import(event, arguments):
    if event == "import":
        thread = "main" if threading.current_thread() is threading.main_thread() else "other"
        sys.stderr.write(f"imports: {thread} {arguments[0]}\n")


if __name__ == "__main__":
    sys.addaudithook(log_import)

    from agent import __main__
    from agent.daemon import groups
    from agent.reporting.log_setup import LineWriter

    LineWriter.write = lambda _, line: sys.stderr.write(f"{line}\n")  # a queued line could appear after later imports
    groups.FIRST_RENEWAL_TIMEOUT_S = 60.0  # the order must not depend on this machine's speed
    sys.exit(__main__.main())
