"""The lab's handle for a client history: it runs the list client, makes the final read, and passes both to the checker."""

from __future__ import annotations

import json
import shutil
import time
from pathlib import Path

from tests.lab.client_history import checker
from tests.lab.client_history.operations import FINAL_READ_FILE, Lists, Outcome, load_appends, load_reads
from tests.lab.lab import MIN_INITIAL_ROWS, POLL_S, Lab
from tests.lab.measurement.postgres_client import Plan
from tests.lab.measurement.processes import Client
from tests.lab.network import LabFailed
from tests.polling import WAIT_LIMIT_S

CLIENT_MODULE = "tests.lab.client_history.list_client"
DIRECTORY = "client_history"
EVERY_S = 0.15
TIMEOUT_S = 5.0
"""Longer than the default `sync_timeout`, so that the history has the commits that a change of the sync set releases."""
FINAL_READ_SQL = "SELECT coalesce(json_object_agg(key, items), '{}') FROM lab_lists HAVING NOT pg_is_in_recovery()"


class Recording:
    """The history of one run on a lab that has started."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        members = {host.name: host.conninfo() for host in lab.members()}
        plan = Plan(str(lab.directory / DIRECTORY), members=members, every_s=EVERY_S, timeout_s=TIMEOUT_S)
        self.client = Client(lab.client.host, plan, CLIENT_MODULE)

    def start(self) -> None:
        """Start the client, and wait for its first acknowledged appends, so that the history begins before the first fault."""
        self.client.start()
        deadline_s = time.monotonic() + WAIT_LIMIT_S
        while sum(append.outcome is Outcome.ACKNOWLEDGED for append in load_appends(self.client.directory)) < MIN_INITIAL_ROWS:
            self.client.check_running()
            if time.monotonic() > deadline_s:
                raise LabFailed(f"not within {WAIT_LIMIT_S:g} s: the first appends are acknowledged")
            time.sleep(POLL_S)

    def read_final_lists(self, timeout_s: float) -> Lists | None:
        """Return all lists, or None if no single primary responds. The client must have stopped."""
        primary = self._lab.primary()
        text = primary.psql(FINAL_READ_SQL, timeout_s) if primary is not None else None
        if not text:
            return None
        (self.client.directory / FINAL_READ_FILE).write_text(text, encoding="utf-8")
        return {int(key): values for key, values in json.loads(text).items()}

    def check(self, final: Lists | None, *, is_strict: bool, began_ns: int, duration_s: float) -> checker.Verdict:
        appends = load_appends(self.client.directory)
        reads = load_reads(self.client.directory)
        return checker.check(appends, reads, final, is_strict=is_strict, began_ns=began_ns, duration_s=duration_s)

    def save(self, logs: Path) -> None:
        shutil.copytree(self.client.directory, logs / DIRECTORY, dirs_exist_ok=True)
