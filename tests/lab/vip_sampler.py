"""On each member, where a scenario asks how long two hosts had the address: whether it stands here, each 10 ms.

    python -m tests.lab.vip_sampler NAME ADDRESS/PREFIX FILE        # a unit; until it is killed

It writes what the client's sampler writes, so that the same measures read it: `took NAME ASKED ANSWERED`, `ended NAME AT`.
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

from agent.watchdog.address import is_assigned
from tests.lab.wire import now_ns

EVERY_S = 0.01


def main() -> int:
    _, name, address, file = sys.argv
    stood = True  # it may have, when the host lost power
    with Path(file).open("a", encoding="utf-8", buffering=1) as samples:
        while True:
            asked_ns = now_ns()
            stands = is_assigned(address)
            if stands:
                samples.write(f"took {name} {asked_ns} {now_ns()}\n")
            elif stood:
                samples.write(f"ended {name} {now_ns()}\n")
            stood = stands
            time.sleep(EVERY_S)


if __name__ == "__main__":
    sys.exit(main())
