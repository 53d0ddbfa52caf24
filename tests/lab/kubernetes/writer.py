"""An application that writes to Postgres through a Service, and remembers what was acknowledged."""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise

import psycopg

from tests.lab.kubernetes.group import START_LIMIT_S, Group
from tests.polling import eventually

INTERVAL_S = 0.1
MAX_WRITES = 20_000
PAUSE_S = 1.0
"""A longer time between two acknowledged writes counts as downtime."""
TIMEOUTS = "connect_timeout=2 tcp_user_timeout=5000 keepalives_idle=5 keepalives_interval=1"
"""The settings that docs/applications.md recommends."""


class Writer:
    """Inserts a row ten times a second. It connects again after an error, or with `reconnects` for every row."""

    def __init__(self, group: Group, service: str, *, reconnects: bool) -> None:
        address = group.cluster.service_address(service)
        self.dsn = f"host={address} user=postgres password={group.secret('admin.password')} sslmode=disable {TIMEOUTS}"
        self.acknowledged: dict[int, float] = {}
        """The time of each row."""
        self.errors: Counter[str] = Counter()
        """The number of errors of each class."""
        self.is_done = threading.Event()
        self._reconnects = reconnects

    def run(self) -> None:
        for _ in range(MAX_WRITES):
            if self.is_done.wait(INTERVAL_S):
                return
            try:
                with psycopg.connect(self.dsn, autocommit=True) as connection:
                    self._write(connection)
            except psycopg.Error as error:
                if self.acknowledged:
                    self.errors[type(error).__name__] += 1

    def _write(self, connection: psycopg.Connection) -> None:
        if not self.acknowledged:
            connection.execute("CREATE TABLE IF NOT EXISTS orders (id bigint)")
        for _ in range(MAX_WRITES):
            row = time.monotonic_ns()
            connection.execute("INSERT INTO orders VALUES (%s)", (row,))
            self.acknowledged[row] = time.monotonic()
            if self._reconnects or self.is_done.wait(INTERVAL_S):
                return

    def wait_for_writes(self) -> None:
        count = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) > count + 5, START_LIMIT_S, "rows are written through the Service")

    def lost_rows(self) -> set[int]:
        with psycopg.connect(self.dsn) as connection:
            return set(self.acknowledged) - {row for (row,) in connection.execute("SELECT id FROM orders")}

    def pauses_s(self) -> list[float]:
        return [round(later - earlier, 1) for earlier, later in pairwise(self.acknowledged.values()) if later - earlier > PAUSE_S]


@contextmanager
def writing(group: Group, service: str, *, reconnects: bool = False) -> Iterator[Writer]:
    """Write during the block and beyond it. Then assert that no acknowledged row is lost, and that no write has reached a standby."""
    writer = Writer(group, service, reconnects=reconnects)
    thread = threading.Thread(target=writer.run, daemon=True)
    thread.start()
    try:
        writer.wait_for_writes()
        yield writer
        writer.wait_for_writes()
    finally:
        writer.is_done.set()
        thread.join(30)
        print(f"{service}: {len(writer.acknowledged)} rows, pauses {writer.pauses_s()} s, errors {dict(writer.errors)}")  # noqa: T201
    assert writer.lost_rows() == set()
    assert writer.errors[psycopg.errors.ReadOnlySqlTransaction.__name__] == 0
