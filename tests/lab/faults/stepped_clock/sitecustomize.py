"""Makes `time.sleep` work on a host whose wall clock the lab moves. Python imports this module at startup.

If libfaketime 0.9.10 is configured to leave the monotonic clock alone, it fails every clock_nanosleep with TIMER_ABSTIME with "Invalid
argument". An agent that cannot sleep cannot fence.
"""

import select
import time


def sleep(seconds: float) -> None:
    """Sleep by calling select without file descriptors."""
    select.select([], [], [], seconds)


time.sleep = sleep
