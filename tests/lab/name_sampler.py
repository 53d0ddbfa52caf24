"""Records to which member a DNS name points. It queries the authoritative server every 20 ms, so that no cache affects the figures.

    python -m tests.lab.name_sampler FILE NAME PORT SERVER,SERVER MEMBER=ADDRESS...        # a unit; runs until it is killed

It runs on the observer's host, and tries the next server when one does not respond. It uses the format of the client's sampler, so that
measures.py can read it: `took MEMBER SENT ANSWERED`, and `ended MEMBER AT` when the response changes or there is none.
"""

from __future__ import annotations

import sys
import time
from collections import deque
from pathlib import Path

import dns.exception

from tests.lab.wire import now_ns
from tests.servers.name_servers import answers

EVERY_S = 0.02
TIMEOUT_S = 0.2


def main() -> int:
    _, file, name, port, servers, *members = sys.argv
    member_at = {address: member for member, _, address in (each.partition("=") for each in members)}
    asked = deque(servers.split(","))
    before: str | None = None
    with Path(file).open("a", encoding="utf-8", buffering=1) as samples:
        while True:
            asked_ns = now_ns()
            try:
                said = answers(asked[0], int(port), name, "A", TIMEOUT_S)
            except (dns.exception.DNSException, OSError):
                said = {}
                asked.rotate(-1)
            member = member_at.get(next(iter(said))) if len(said) == 1 else None
            if before not in {None, member}:
                samples.write(f"ended {before} {now_ns()}\n")
            if member is not None:
                samples.write(f"took {member} {asked_ns} {now_ns()}\n")
            before = member
            time.sleep(EVERY_S)


if __name__ == "__main__":
    sys.exit(main())
