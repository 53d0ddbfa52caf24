"""The lab's Postgres client. It writes rows, keeps a ledger of the acknowledged ones, and samples which members accept writes.

    python -m tests.lab.measurement.postgres_client PLAN.json    # runs until its standard input is closed or, as a unit, until it is killed

It is one process with one event loop, so that neither pytest's scheduling nor another interpreter's lock distorts the figures. It records
its own delays (`blind_s`). Everything is flushed to files at once, so killing it loses nothing. Times are CLOCK_BOOTTIME in nanoseconds.

- The writer makes one attempt every `every_s`, each with a new ID. It allows `timeout_s` to connect and as long for the statement,
  and reconnects after any error. A write is acknowledged if the commit returns without an error or warning. Each line of the file `ledger`
  is `ID SENT ACKNOWLEDGED`.
- The sampler probes all members in parallel every `sample_s`, at their own addresses. A member is writable if it is not in recovery and
  commits a row with synchronous_commit = local, which needs no standby. A member that does not respond is not writable. The lines of the
  file `samples` are `took MEMBER SENT ANSWERED` for an accepted write, `ended MEMBER AT` when the member stops accepting writes, and
  `late NANOSECONDS AT` for a round that started late.
"""

import json
import os
import select
import signal
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType
from typing import TextIO

from tests.lab.measurement.polling_connection import PollingConnection, Stage, now_ns
from tests.lab.priority import use_realtime_priority

SAMPLE_SQL = "SELECT lab_take()"
WRITE_ACCEPTED = b"t"
LATE_NS = 20_000_000
"""A longer delay is recorded. measures.py decides which delays count."""
ACKNOWLEDGED = "acknowledged"
NICE = -10


@dataclass(frozen=True)
class Plan:
    """The client's configuration.

    `targets` are the connection strings that the writer tries in turn; without any, there is no writer. `members` are the sampler's
    connection strings by member name.
    """

    folder: str
    targets: Sequence[str] = ()
    members: dict[str, str] = field(default_factory=dict)
    every_s: float = 0.02
    sample_s: float = 0.02
    timeout_s: float = 0.2
    wait_for: int = 0
    """The number of standbys that must have a write before it counts as acknowledged, for engines whose client requests that."""
    dns_name: str = ""
    """The host name in `targets`, if there is one. The writer looks it up at `name_server`, and caches it for its TTL."""
    name_server: str = ""
    password_file: str = ""
    """For Redis, the default user's password. It is read for each connection."""
    tls_directory: str = ""
    """For Redis, the directory of ca.pem, cert.pem and key.pem."""
    request: str = "GET /"
    """For HTTP, the method and the path, in which {id} stands for the number of the request."""


def _caching_resolver(plan: Plan) -> Callable[[], str | None]:
    """Return a function that looks up the plan's name. It may block, but the server is on this host."""
    import dns.exception  # noqa: PLC0415 - most clients do not need it
    import dns.resolver  # noqa: PLC0415

    resolver = dns.resolver.Resolver(configure=False)
    resolver.nameservers = [plan.name_server]
    resolver.cache = dns.resolver.Cache()

    def resolve() -> str | None:
        try:
            return str(resolver.resolve(plan.dns_name, "A", lifetime=plan.timeout_s)[0])
        except dns.exception.DNSException:
            return None

    return resolve


class Writer:
    """Inserts rows, one attempt at a time."""

    def __init__(self, plan: Plan, ledger: TextIO, notes: TextIO) -> None:
        self.connection = PollingConnection(plan.timeout_s)
        self._plan = plan
        self._ledger = ledger
        self._notes = notes
        self._target_index = 0
        self._row_id = 0
        self._next_ns = now_ns()
        self._logged_messages: set[str] = set()
        self._resolve = _caching_resolver(plan) if plan.dns_name else None

    @property
    def due_ns(self) -> int:
        return self.connection.deadline_ns if self.connection.is_busy else self._next_ns

    def tick(self) -> None:
        """Start the next attempt if it is due."""
        if self.connection.is_busy or now_ns() < self._next_ns:
            return
        began_ns = now_ns()
        self._next_ns = began_ns + int(self._plan.every_s * 1e9)
        self._row_id += 1
        target = self._plan.targets[self._target_index]
        if self._resolve is not None and self.connection.stage is Stage.CLOSED:
            if (address := self._resolve()) is None:
                self._note(f"{self._plan.dns_name} cannot be resolved")
                return
            target += f" hostaddr={address}"
        self.connection.start_query(target, f"INSERT INTO lab_ledger (id) VALUES ({self._row_id})")  # noqa: S608 (a number)
        if not self.connection.is_busy:
            self.record_result()

    def record_result(self) -> None:
        """Record the result of the attempt."""
        if self.connection.failure:
            self._target_index = (self._target_index + 1) % len(self._plan.targets)
            self._note(self.connection.failure)
        else:
            self._ledger.write(f"{self._row_id} {self.connection.sent_ns} {now_ns()}\n")
            self._note(ACKNOWLEDGED)

    def _note(self, sentence: str) -> None:
        """Record each distinct message once per outage, even if several messages alternate."""
        if sentence == ACKNOWLEDGED and ACKNOWLEDGED not in self._logged_messages:
            self._logged_messages.clear()
        elif sentence != ACKNOWLEDGED:
            self._logged_messages.discard(ACKNOWLEDGED)
        if sentence not in self._logged_messages:
            self._notes.write(json.dumps({"at_ns": now_ns(), "id": self._row_id, "writer": sentence}) + "\n")
            self._logged_messages.add(sentence)


class Sampler:
    """Probes all members at a fixed interval. A member is skipped while its previous probe is pending."""

    def __init__(self, plan: Plan, samples: TextIO) -> None:
        self.connections = {name: PollingConnection(plan.timeout_s) for name in plan.members}
        self._plan = plan
        self._samples = samples
        self._is_writable = dict.fromkeys(plan.members, False)
        samples.writelines(f"ended {name} {now_ns()}\n" for name in plan.members)  # close the spans that were open when the host lost power
        self._next_ns = now_ns()

    @property
    def due_ns(self) -> int:
        return min([self._next_ns, *(connection.deadline_ns for connection in self.connections.values() if connection.is_busy)])

    def tick(self) -> None:
        """Start a round of probes if one is due."""
        now = now_ns()
        if now < self._next_ns:
            return
        if (late_ns := now - self._next_ns) > LATE_NS:
            self._samples.write(f"late {late_ns} {now}\n")
        self._next_ns = max(self._next_ns + int(self._plan.sample_s * 1e9), now)
        for name, connection in self.connections.items():
            if not connection.is_busy:
                connection.start_query(self._plan.members[name], SAMPLE_SQL)
                if not connection.is_busy:
                    self.record_result(name)

    def record_result(self, name: str) -> None:
        """Record the result of a member's probe."""
        connection = self.connections[name]
        if connection.result == WRITE_ACCEPTED:
            self._is_writable[name] = True
            self._samples.write(f"took {name} {connection.sent_ns} {now_ns()}\n")
        elif self._is_writable[name]:
            self._is_writable[name] = False
            self._samples.write(f"ended {name} {now_ns()}\n")


class Client:
    """The event loop that drives the writer and the sampler."""

    def __init__(self, plan: Plan) -> None:
        directory = Path(plan.folder)
        self._files = [(directory / name).open("a") for name in ("ledger", "samples", "notes")]
        ledger, samples, notes = self._files
        self.writer = Writer(plan, ledger, notes) if plan.targets else None
        self.sampler = Sampler(plan, samples)
        self.is_stopped = False

    def stop(self, _signal_number: int, _frame: FrameType | None) -> None:
        self.is_stopped = True

    def run(self, control_fd: int | None) -> None:
        """Run until `control_fd` reaches end of file or SIGTERM arrives."""
        while not self.is_stopped:
            self._tick()
            ready = self._wait(control_fd)
            if control_fd in ready and not os.read(control_fd, 4096):  # type: ignore[arg-type]
                return
            self._step(ready)
            for file in self._files:
                file.flush()

    def _tick(self) -> None:
        self.sampler.tick()
        if self.writer is not None:
            self.writer.tick()

    def _wait(self, control_fd: int | None) -> set[int]:
        poll = select.poll()
        if control_fd is not None:
            poll.register(control_fd, select.POLLIN)
        for connection in self._connections():
            if (interest := connection.poll_interest()) is not None:
                poll.register(*interest)
        due_ns = min(self.sampler.due_ns, self.writer.due_ns) if self.writer is not None else self.sampler.due_ns
        return {descriptor for descriptor, _ in poll.poll(max(0, -(-(due_ns - now_ns()) // 1_000_000)))}

    def _connections(self) -> list[PollingConnection]:
        return [*self.sampler.connections.values(), *([self.writer.connection] if self.writer is not None else [])]

    def _step(self, ready: set[int]) -> None:
        for name, connection in self.sampler.connections.items():
            if connection.step(is_ready=_is_ready(connection, ready)):
                self.sampler.record_result(name)
        if self.writer is not None and self.writer.connection.step(is_ready=_is_ready(self.writer.connection, ready)):
            self.writer.record_result()


def _is_ready(connection: PollingConnection, ready: set[int]) -> bool:
    interest = connection.poll_interest()
    return connection.stage in {Stage.CONNECTING, Stage.QUERYING} and interest is not None and interest[0] in ready


def main() -> int:
    plan = Plan(**json.loads(Path(sys.argv[1]).read_text()))
    os.nice(NICE)
    if plan.targets:  # a local sampler on a member gets no real-time priority
        use_realtime_priority()
    client = Client(plan)
    signal.signal(signal.SIGTERM, client.stop)
    control_fd = None if os.readlink("/proc/self/fd/0") == "/dev/null" else 0  # noqa: PTH115 (may be a pipe's name)
    client.run(control_fd)
    return 0


if __name__ == "__main__":
    sys.exit(main())
