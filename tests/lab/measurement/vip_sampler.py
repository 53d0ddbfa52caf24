"""Records every 10 ms whether this member has the VIP. It runs on each member if a scenario measures how long two hosts had the VIP.

    python -m tests.lab.measurement.vip_sampler NAME ADDRESS/PREFIX FILE        # a unit; runs until it is killed

It uses the format of the client's sampler, so that measures.py can read it: `took NAME SENT ANSWERED` and `ended NAME AT`.
"""

import sys
import time
from pathlib import Path

from agent.watchdog.address import is_assigned
from tests.lab.measurement.polling_connection import now_ns

INTERVAL_S = 0.01


def main() -> int:
    _, name, address, file = sys.argv
    had_vip = False
    with Path(file).open("a", buffering=1) as samples:
        samples.write(f"ended {name} {now_ns()}\n")  # the host may have had the VIP when it lost power
        while True:
            sampled_ns = now_ns()
            has_vip = is_assigned(address)
            if has_vip:
                samples.write(f"took {name} {sampled_ns} {now_ns()}\n")
            elif had_vip:
                samples.write(f"ended {name} {now_ns()}\n")
            had_vip = has_vip
            time.sleep(INTERVAL_S)


if __name__ == "__main__":
    sys.exit(main())
