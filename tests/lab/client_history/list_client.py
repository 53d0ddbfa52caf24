"""The client that records a history. On every member, several connections append to lists and several read them.

    python -m tests.lab.client_history.list_client PLAN.json    # runs until its standard input is closed

It gives up on a statement by closing the connection. It never sends a cancel request, which would end a commit's wait for the standby.
The keys in use change every few seconds, so that every list stays short.
"""

import itertools
import json
import os
import random
import select
import sys
from pathlib import Path
from typing import TextIO

from tests.lab.client_history.operations import APPENDS_FILE, READS_FILE, Append, Outcome, Read, as_line
from tests.lab.measurement.polling_connection import PollingConnection, Stage, now_ns
from tests.lab.measurement.postgres_client import Plan

APPENDERS_PER_MEMBER = 4
READERS_PER_MEMBER = 4
KEYS_PER_PERIOD = 4
PERIOD_NS = 4_000_000_000
READ_PERIODS = (1, 5)
"""Half of the reads are of the current lists. The others go back far enough to see what was written before an outage."""
RETRY_S = 1.0
TICK_NS = 50_000_000
"""Operations start together at multiples of this. They then overlap more often, and the client wakes up less often."""
STANDARD_INPUT = 0

_values = itertools.count(1)
_connection_numbers = itertools.count(1)
_rng = random.Random()  # noqa: S311 (not used for security)


def draw_key(periods: int) -> int:
    """Return a key of the current period or of the `periods - 1` before it."""
    end = (now_ns() // PERIOD_NS + 1) * KEYS_PER_PERIOD
    return _rng.randrange(end - periods * KEYS_PER_PERIOD, end)


class Worker:
    """Runs one operation after another on one member, and records each."""

    def __init__(self, plan: Plan, member: str, file: TextIO) -> None:
        self.connection = PollingConnection(plan.timeout_s)
        self._plan = plan
        self._member = member
        self._file = file
        self._connection_number = 0
        self._key = 0
        self._invoked_ns = 0
        self.next_ns = 0

    def start(self) -> None:
        if self.connection.stage is Stage.CLOSED:
            self._connection_number = next(_connection_numbers)
        self._invoked_ns = now_ns()
        self.connection.start_query(self._plan.members[self._member], self._next_statement())
        if not self.connection.is_busy:
            self.complete()

    def complete(self) -> None:
        """Record the current operation, and schedule the next one."""
        if (operation := self._operation()) is not None:
            self._file.write(as_line(operation))
        pause_s = RETRY_S if self.connection.failure else self._plan.every_s
        self.next_ns = now_ns() + int(_rng.uniform(0.5, 1.5) * pause_s * 1e9)

    def _next_statement(self) -> str:
        raise NotImplementedError

    def _operation(self) -> Append | Read | None:
        raise NotImplementedError


class Appender(Worker):
    """An append has failed only if it was never sent, or the server declined it. After an error, a warning or a timeout it is unknown."""

    def _next_statement(self) -> str:
        self._key = draw_key(1)
        self._value = next(_values)
        return f"SELECT lab_append({self._key}, {self._value})"

    def _operation(self) -> Append:
        return Append(self._member, self._connection_number, self._invoked_ns, now_ns(), self._key, self._value, self._outcome())

    def _outcome(self) -> Outcome:
        if self.connection.sent_ns < self._invoked_ns:
            return Outcome.FAILED
        if self.connection.is_busy or self.connection.failure:
            return Outcome.UNKNOWN
        return Outcome.ACKNOWLEDGED if self.connection.result == b"t" else Outcome.FAILED


class Reader(Worker):
    def _next_statement(self) -> str:
        self._key = draw_key(_rng.choice(READ_PERIODS))
        return f"SELECT lab_read({self._key})"

    def _operation(self) -> Read | None:
        if self.connection.result is None:
            return None
        in_recovery, values = json.loads(self.connection.result)
        return Read(self._member, in_recovery, self._invoked_ns, now_ns(), self._key, values)


def _wait(busy: list[Worker], until_ns: int) -> set[int]:
    """Wait for that time, or for a file descriptor to be ready. Return the ready ones."""
    poll = select.poll()
    poll.register(STANDARD_INPUT, select.POLLIN)
    for worker in busy:
        if (interest := worker.connection.poll_interest()) is not None:
            poll.register(*interest)
    timeout_ms = (until_ns - now_ns()) // 1_000_000 + 1
    return {descriptor for descriptor, _ in poll.poll(max(0, timeout_ms))}


def _run(workers: list[Worker]) -> None:
    """Run until standard input is closed, and then record the operations that are still pending."""
    tick_ns = 0
    busy: list[Worker] = []
    while True:
        if (now := now_ns()) >= tick_ns:
            tick_ns = (now // TICK_NS + 1) * TICK_NS
            for worker in workers:
                if worker.next_ns <= now and not worker.connection.is_busy:
                    worker.start()
            busy = workers
        busy = [worker for worker in busy if worker.connection.is_busy]
        ready = _wait(busy, tick_ns)
        if STANDARD_INPUT in ready and not os.read(STANDARD_INPUT, 4096):
            break
        for worker in busy:
            interest = worker.connection.poll_interest()
            if worker.connection.step(is_ready=interest is not None and interest[0] in ready):
                worker.complete()
    for worker in busy:
        worker.complete()


def main() -> None:
    plan = Plan(**json.loads(Path(sys.argv[1]).read_text()))
    directory = Path(plan.folder)
    with (
        (directory / APPENDS_FILE).open("w", buffering=1) as appends,
        (directory / READS_FILE).open("w", buffering=1) as reads,
    ):
        workers: list[Worker] = []
        for member in plan.members:
            workers += (Appender(plan, member, appends) for _ in range(APPENDERS_PER_MEMBER))
            workers += (Reader(plan, member, reads) for _ in range(READERS_PER_MEMBER))
        _run(workers)


if __name__ == "__main__":
    main()
