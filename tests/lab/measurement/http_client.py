"""The lab's HTTP client. It sends one request at a time, each on a new connection, as a new visitor would.

    python -m tests.lab.measurement.http_client PLAN.json        # runs until its standard input is closed

It allows `timeout_s` to connect and as long for the response. Status 200 counts as acknowledged. It writes the same files as
postgres_client.py.
"""

import json
import os
import select
import socket
import sys
from pathlib import Path
from typing import TextIO

from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.postgres_client import ACKNOWLEDGED, LATE_NS, NICE, Plan
from tests.lab.priority import use_realtime_priority


def send_request(target: str, request: str, timeout_s: float) -> str:
    """Send one request. Return an empty string for status 200, and otherwise a description of the failure."""
    host, _, port = target.rpartition(":")
    try:
        with socket.create_connection((host, int(port)), timeout_s) as connection:
            connection.sendall(f"{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
            status_fields = connection.recv(4096).split(b" ", 2)
    except OSError as error:
        return error.strerror or "no answer in time"
    status = status_fields[1].decode("ascii", "replace") if len(status_fields) > 1 else "nothing"
    return "" if status == "200" else f"answered {status}"


class HttpClient:
    """Sends requests and records their results."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._files = {name: (Path(plan.folder) / name).open("a") for name in ("ledger", "samples", "notes")}
        self._last_outcome = ""
        self._target_index = 0

    def run(self) -> None:
        """Send requests at a fixed interval until standard input is closed."""
        number = 0
        next_ns = now_ns()
        while not select.select([0], [], [], max(0.0, (next_ns - now_ns()) / 1e9))[0]:
            sent_ns = now_ns()
            if (late_ns := sent_ns - next_ns) > LATE_NS:
                self._write("samples", f"late {late_ns} {sent_ns}")
            number += 1
            request = self._plan.request.format(id=number)
            outcome = send_request(self._plan.targets[self._target_index], request, self._plan.timeout_s) or ACKNOWLEDGED
            if outcome == ACKNOWLEDGED:
                self._write("ledger", f"{number} {sent_ns} {now_ns()}")
            else:
                self._target_index = (self._target_index + 1) % len(self._plan.targets)
            if outcome != self._last_outcome:
                self._last_outcome = outcome
                self._write("notes", json.dumps({"at_ns": now_ns(), "id": number, "writer": outcome}))
            next_ns = max(sent_ns + int(self._plan.every_s * 1e9), now_ns())

    def _write(self, name: str, line: str) -> None:
        file: TextIO = self._files[name]
        file.write(line + "\n")
        file.flush()


def main() -> int:
    os.nice(NICE)
    use_realtime_priority()
    HttpClient(Plan(**json.loads(Path(sys.argv[1]).read_text()))).run()
    return 0


if __name__ == "__main__":
    sys.exit(main())
