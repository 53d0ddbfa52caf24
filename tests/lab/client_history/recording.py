"""The lab's handle for a client history: it runs the list client, makes the final read, and passes both to the checker."""

import contextlib
import json
import shutil
import time
from pathlib import Path

from tests.lab.client_history import checker
from tests.lab.client_history.operations import FINAL_READ_FILE, Lists, Outcome, load_appends, load_reads
from tests.lab.client_history.redis_list_client import KEY_PREFIX
from tests.lab.engines.redis import PORT, redis_cli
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
REDIS_CLIENT_MODULE = "tests.lab.client_history.redis_list_client"
FINAL_READ_SCRIPT = f"""
local lists = {{}}
for _, key in ipairs(redis.call('KEYS', '{KEY_PREFIX}*')) do
    table.insert(lists, '"' .. key:sub({len(KEY_PREFIX) + 1}) .. '": [' .. table.concat(redis.call('LRANGE', key, 0, -1), ',') .. ']')
end
return '{{' .. table.concat(lists, ',') .. '}}'
"""


class Recording:
    """The history of one run on a lab that has started."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._is_redis = lab.scenario.engine == "redis"
        members = {host.name: f"{host.address}:{PORT}" if self._is_redis else host.conninfo() for host in lab.members()}
        plan = Plan(str(lab.directory / DIRECTORY), tuple(members.values()), members, every_s=EVERY_S, timeout_s=TIMEOUT_S)
        self.client = Client(lab.client.host, plan, REDIS_CLIENT_MODULE if self._is_redis else CLIENT_MODULE)
        self._local_clients: dict[str, Client] = {}

    def start_local_clients(self) -> None:
        """With Redis, each member has a client of its own server, over the loopback interface. Start those that are not running."""
        for host in self._lab.members() if self._is_redis else ():
            with contextlib.suppress(KeyError, LabFailed):
                self._local_clients[host.name].check_running()
                continue
            plan = Plan(str(self.client.directory / host.name), (), {host.name: f"127.0.0.1:{PORT}"}, EVERY_S, timeout_s=TIMEOUT_S)
            if host.name in self._local_clients:
                self._local_clients[host.name].close()
            self._local_clients[host.name] = Client(host.host, plan, REDIS_CLIENT_MODULE)
            self._local_clients[host.name].start()

    def close(self) -> None:
        for client in (self.client, *self._local_clients.values()):
            client.close()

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
        if primary is None:
            return None
        if self._is_redis:
            text = "".join(redis_cli(primary, "EVAL_RO", FINAL_READ_SCRIPT, "0", timeout_s=timeout_s) or ())
        else:
            text = primary.psql(FINAL_READ_SQL, timeout_s)
        if not text:
            return None
        (self.client.directory / FINAL_READ_FILE).write_text(text)
        return {int(key): values for key, values in json.loads(text).items()}

    def check(self, final: Lists | None, *, is_strict: bool, began_ns: int, duration_s: float) -> checker.Verdict:
        """With Redis, a value that a primary has shown is always promised, because reads are held too."""
        appends = load_appends(self.client.directory)
        reads = load_reads(self.client.directory)
        return checker.check(appends, reads, final, is_strict=is_strict or self._is_redis, began_ns=began_ns, duration_s=duration_s)

    def save(self, logs: Path) -> None:
        shutil.copytree(self.client.directory, logs / DIRECTORY, dirs_exist_ok=True)
