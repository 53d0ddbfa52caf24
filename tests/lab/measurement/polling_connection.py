"""A non-blocking Postgres connection for a hand-written event loop, which runs many queries a second with little CPU time.

It uses libpq's asynchronous calls without psycopg's layers, so a query costs a tenth of what it does with a cursor. Nothing here blocks or
retries.
"""

import contextlib
import enum
import select
import time

from psycopg import OperationalError, pq


class Stage(enum.Enum):
    """The state of a connection."""

    CLOSED = "closed"
    CONNECTING = "connecting"
    READY = "ready"
    QUERYING = "asking"


def now_ns() -> int:
    """Return CLOCK_BOOTTIME, which all hosts of the lab share."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


class PollingConnection:
    """A connection that runs one query at a time. `failure` is the reason why the last query failed."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_ns = int(timeout_s * 1e9)
        self.stage = Stage.CLOSED
        self.failure = ""
        self.result: bytes | None = None
        self.sent_ns = 0
        self._conn: pq.PGconn | None = None
        self._deadline_ns = 0
        self._events = 0
        self._pending_sql: bytes | None = None
        self._warning = ""

    @property
    def is_busy(self) -> bool:
        return self.stage in {Stage.CONNECTING, Stage.QUERYING}

    def start_query(self, conninfo: str, sql: str) -> None:
        """Start a query, and connect first if necessary. Connecting and the statement may each take `timeout_s`."""
        self.result = None
        self.failure = ""
        self._warning = ""
        if self.stage is Stage.READY:
            self._send(sql.encode())
            return
        self._pending_sql = sql.encode()
        self._deadline_ns = now_ns() + self._timeout_ns
        self._conn = pq.PGconn.connect_start(conninfo.encode())
        self._conn.notice_handler = self._on_notice
        self.stage = Stage.CONNECTING
        self._events = select.POLLOUT
        if self._conn.status == pq.ConnStatus.BAD:
            self._fail(self._error_message())

    def poll_interest(self) -> tuple[int, int] | None:
        """Return the file descriptor and the poll events to wait for, or None if the connection is idle."""
        if self._conn is None or not self.is_busy:
            return None
        with contextlib.suppress(OperationalError):
            return self._conn.socket, self._events
        return None

    @property
    def deadline_ns(self) -> int:
        """The time at which the current connection attempt or query times out."""
        return self._deadline_ns

    def step(self, *, is_ready: bool) -> bool:
        """Make progress if the socket is ready, and check the deadline. Return True if the query has just succeeded or failed."""
        if not self.is_busy:
            return False
        if is_ready:
            try:
                self._connect() if self.stage is Stage.CONNECTING else self._receive()
            except OperationalError as error:
                self._fail(str(error))
        if self.is_busy and now_ns() >= self._deadline_ns:
            self._fail(f"no answer while {self.stage.value}")
        return not self.is_busy

    def close(self) -> None:
        """Close the connection."""
        if self._conn is not None:
            self._conn.finish()
        self._conn = None
        self.stage = Stage.CLOSED

    def _connect(self) -> None:
        assert self._conn is not None
        polled = self._conn.connect_poll()
        if polled == pq.PollingStatus.OK:
            self._conn.nonblocking = 1
            assert self._pending_sql is not None
            self._send(self._pending_sql)
        elif polled == pq.PollingStatus.FAILED:
            self._fail(self._error_message())
        else:
            self._events = select.POLLIN if polled == pq.PollingStatus.READING else select.POLLOUT

    def _send(self, sql: bytes) -> None:
        assert self._conn is not None
        self.sent_ns = now_ns()
        self._deadline_ns = self.sent_ns + self._timeout_ns
        self.stage = Stage.QUERYING
        self._events = select.POLLIN
        try:
            self._conn.send_query(sql)
            self._conn.flush()
        except OperationalError as error:
            self._fail(str(error))

    def _receive(self) -> None:
        assert self._conn is not None
        self._conn.consume_input()
        while not self._conn.is_busy():
            result = self._conn.get_result()
            if result is None:
                self._finish_query()
                return
            self._store_result(result)

    def _store_result(self, result: pq.PGresult) -> None:
        if result.status == pq.ExecStatus.TUPLES_OK:
            self.result = result.get_value(0, 0) or b""
        elif result.status == pq.ExecStatus.COMMAND_OK:
            self.result = b""
        else:
            self.failure = result.error_message.decode(errors="replace").strip() or "an error without a message"

    def _finish_query(self) -> None:
        failure = self.failure or self._warning or ("" if self.result is not None else "no result")
        if failure:
            self._fail(failure)
        else:
            self.stage = Stage.READY

    def _fail(self, failure: str) -> None:
        self.failure = " ".join(failure.split())[:200]
        self.result = None
        self.close()

    def _error_message(self) -> str:
        return self._conn.get_error_message() if self._conn is not None else ""

    def _on_notice(self, result: pq.PGresult) -> None:
        if result.error_field(pq.DiagnosticField.SEVERITY_NONLOCALIZED) == b"WARNING":
            self._warning = f"WARNING: {(result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or b'').decode(errors='replace')}"
