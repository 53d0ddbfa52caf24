"""The lab's observer process. It watches the coordinator and sends HTTP requests for the lab, from a host that is never partitioned.

    python -m tests.lab.measurement.observer PLAN.json        # runs until its standard input is closed

It prints one JSON line for each of these events:

- The epoch, state, holder or sync set of the lease changes. The lease is read from each server in turn. Stale reads are allowed,
  so that a server without a leader still responds, and a value older than one already seen is ignored.
- With Redis Sentinel, the master changes. Each Sentinel is queried in turn, and an epoch older than one already seen is ignored.
- The coordinator's leader changes.
- The coordinator starts or stops accepting writes. A small write is tried every 50 ms, so its own election is measured in the same run.
- A request from the lab completes. The input is {"token", "url", "method", "body", "timeout_s"}, and the output is {"token", "status",
  "text"}.

Every line has a CLOCK_BOOTTIME timestamp in nanoseconds. The observer loads no library, and writes only its probe key.
"""

import http.client
import json
import socket
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from tests.lab.coordinators import COORDINATORS
from tests.lab.coordinators.base import Coordinator
from tests.lab.coordinators.client import REQUEST_ERRORS, Connection

LEASE_POLL_S = 0.1
PROBE_INTERVAL_S = 0.05
TIMEOUT_S = 0.3
SENTINEL_PORT = 26379
SENTINEL_MASTER = "mymaster"
SENTINEL_POLL_S = 0.01
LEASE_KEY = "quorate/main/lease"
PROBE_KEY = "lab/probe"

_stdout_lock = threading.Lock()


@dataclass(frozen=True)
class Plan:
    """The observer's configuration.

    `servers` has the address of each host's server of the `coordinator`. With `sentinels`, each host runs a Sentinel, and the leader is
    read from those instead of from the lease.
    """

    coordinator: str
    servers: dict[str, str]
    sentinels: bool = False


def emit(**message: object) -> None:
    """Print one message as a JSON line, without interleaving it with those of other threads."""
    line = json.dumps({"at_ns": time.clock_gettime_ns(time.CLOCK_BOOTTIME), **message})
    with _stdout_lock:
        sys.stdout.write(line + "\n")
        sys.stdout.flush()


class LeaseWatch:
    """Reports changes of the lease."""

    def __init__(self, coordinator: Coordinator, addresses: Sequence[str]) -> None:
        self._coordinator = coordinator
        self._connections = [Connection(address, coordinator, TIMEOUT_S) for address in addresses]
        self._newest = (-1, -1)
        self._reported: tuple[object, ...] = ()

    def run(self) -> None:
        while True:
            for connection in self._connections:
                with suppress(*REQUEST_ERRORS):
                    self._poll(connection)
                time.sleep(LEASE_POLL_S)

    def _poll(self, connection: Connection) -> None:
        value, index = self._coordinator.read(connection.send, LEASE_KEY)
        record = json.loads(value)
        newest = (record["epoch"], index)
        if newest <= self._newest:
            return
        self._newest = newest
        seen = (record["epoch"], record["state"], record["holder"], record["sync_set"])
        if seen != self._reported:
            self._reported = seen
            emit(lease={"epoch": seen[0], "state": seen[1], "holder": seen[2], "sync_set": seen[3], "cause": record["cause"]})


class SentinelWatch:
    """Reports changes of the Sentinels' master in the format of a lease, with an epoch and a holder."""

    def __init__(self, servers: dict[str, str]) -> None:
        self._names = {address: name for name, address in servers.items()}
        self._reported_masters: set[tuple[int, str]] = set()

    def run(self) -> None:
        while True:
            for address in self._names:
                with suppress(OSError, ValueError, KeyError):
                    self._poll(address)
                time.sleep(SENTINEL_POLL_S)

    def _poll(self, address: str) -> None:
        with socket.create_connection((address, SENTINEL_PORT), TIMEOUT_S) as connection:
            connection.sendall(f"SENTINEL MASTER {SENTINEL_MASTER}\r\n".encode())
            reply = connection.makefile(encoding="utf-8")
            lines = [reply.readline().rstrip() for _ in range(2 * int(reply.readline()[1:]))]
        values = lines[1::2]  # each value is preceded by a line with its length
        fields = dict(zip(values[::2], values[1::2], strict=False))
        epoch = int(fields["config-epoch"])
        leader = fields["ip"]
        newest = max((seen_epoch for seen_epoch, _ in self._reported_masters), default=0)
        # During a failover, some Sentinels report the new epoch with the old address.
        if epoch >= newest and (epoch, leader) not in self._reported_masters:
            self._reported_masters.add((epoch, leader))
            lease = {"epoch": epoch, "state": "held", "holder": self._names[leader], "sync_set": None, "cause": "the Sentinels name it"}
            emit(lease=lease)


class CoordinatorWatch:
    """Reports the coordinator's leader, and whether the coordinator accepts writes."""

    def __init__(self, coordinator: Coordinator, servers: dict[str, str]) -> None:
        self._coordinator = coordinator
        self._names = {address: name for name, address in servers.items()}
        self._connections = {address: Connection(address, coordinator, TIMEOUT_S) for address in servers.values()}
        self._current_address = next(iter(self._connections))
        self._leader: str | None = None
        self._accepts_writes = False
        self._probe_count = 0

    def run(self) -> None:
        while True:
            began_s = time.monotonic()
            self.poll()
            time.sleep(max(0.0, PROBE_INTERVAL_S - (time.monotonic() - began_s)))

    def poll(self) -> None:
        """Try one write. An outage is dated from when the first failed write was sent, not from when it timed out."""
        sent_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
        accepts_writes = self._probe()
        if accepts_writes != self._accepts_writes:
            self._accepts_writes = accepts_writes
            emit(coordinator_takes_writes=accepts_writes, **({} if accepts_writes else {"at_ns": sent_ns}))
        if self._probe_count % 4 == 0 or not accepts_writes:
            self._poll_leader()

    def _probe(self) -> bool:
        """Write through the current server, and return whether that succeeded. After a failure, switch to the next server."""
        self._probe_count += 1
        with suppress(*REQUEST_ERRORS):
            self._coordinator.write(self._connections[self._current_address].send, PROBE_KEY, str(self._probe_count).encode())
            return True
        addresses = list(self._connections)
        self._current_address = addresses[(addresses.index(self._current_address) + 1) % len(addresses)]
        return False

    def _poll_leader(self) -> None:
        with suppress(*REQUEST_ERRORS):
            leader = self._names.get(self._coordinator.leader(self._connections[self._current_address].send))
            if leader is not None and leader != self._leader:
                self._leader = leader
                emit(coordinator_leader=leader)


def forward_request(coordinator: Coordinator, request: dict[str, object]) -> None:
    """Send an HTTP request for the lab, and print the response."""
    url = urlsplit(str(request["url"]))
    connection = http.client.HTTPConnection(str(url.hostname), url.port, timeout=float(str(request["timeout_s"])))
    try:
        body = str(request.get("body") or "").encode() or None
        path = url.path + (f"?{url.query}" if url.query else "")
        if url.port == coordinator.port:
            with closing(Connection(connection.host, coordinator, float(str(request["timeout_s"])))) as server:
                status, text = server.exchange(str(request["method"]), path, body or b"")
            emit(token=request["token"], status=status, text=text.decode(errors="replace"))
            return
        headers = {"Authorization": f"Bearer {request['bearer']}"} if request.get("bearer") else {}
        connection.request(str(request["method"]), path, body, headers)
        response = connection.getresponse()
        emit(token=request["token"], status=response.status, text=response.read().decode(errors="replace"))
    except REQUEST_ERRORS as error:
        emit(token=request["token"], status=0, text=str(error))
    finally:
        connection.close()


def main() -> int:
    plan = Plan(**json.loads(Path(sys.argv[1]).read_text()))
    coordinator = COORDINATORS[plan.coordinator]
    leader = SentinelWatch(plan.servers) if plan.sentinels else LeaseWatch(coordinator, list(plan.servers.values()))
    for target in (leader.run, CoordinatorWatch(coordinator, plan.servers).run):
        threading.Thread(target=target, daemon=True).start()
    pool = ThreadPoolExecutor(8)
    for line in sys.stdin:
        pool.submit(forward_request, coordinator, json.loads(line))
    pool.shutdown(wait=False, cancel_futures=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
