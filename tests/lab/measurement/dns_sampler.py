"""Records to which member a DNS name points. It queries the authoritative server every 20 ms, so that no cache affects the figures.

    python -m tests.lab.measurement.dns_sampler FILE NAME PORT SERVER,SERVER MEMBER=ADDRESS...        # a unit; runs until it is killed

It runs on the observer's host, and tries the next server when one does not respond. It uses the format of the client's sampler, so that
measures.py can read it: `took MEMBER SENT ANSWERED`, and `ended MEMBER AT` when the response changes or there is none.
"""

import sys
import time
from collections import deque
from pathlib import Path

import dns.exception

from tests.lab.measurement.polling_connection import now_ns
from tests.servers.name_servers import answers

INTERVAL_S = 0.02
TIMEOUT_S = 0.2


def main() -> int:
    _, file, name, port, servers, *members = sys.argv
    member_by_address = {address: member for member, _, address in (pair.partition("=") for pair in members)}
    server_queue = deque(servers.split(","))
    previous: str | None = None
    with Path(file).open("a", buffering=1) as samples:
        while True:
            sent_ns = now_ns()
            try:
                records = answers(server_queue[0], int(port), name, "A", TIMEOUT_S)
            except dns.exception.DNSException, OSError:
                records = {}
                server_queue.rotate(-1)
            member = member_by_address.get(next(iter(records))) if len(records) == 1 else None
            if previous not in {None, member}:
                samples.write(f"ended {previous} {now_ns()}\n")
            if member is not None:
                samples.write(f"took {member} {sent_ns} {now_ns()}\n")
            previous = member
            time.sleep(INTERVAL_S)


if __name__ == "__main__":
    sys.exit(main())
