"""Logging to standard error, as JSON or as coloured text on a terminal. Every line is one event, named `noun.verb_past`.

A line must never contain a secret or be unbounded, and a blocked reader must never stall the agent. Values are therefore masked and
truncated, and a separate thread writes the lines. If the reader is slow, lines are dropped and counted; if it is gone, the agent continues
without a log.
"""

from __future__ import annotations

import atexit
import logging
import os
import queue
import re
import threading
import time
from collections.abc import Mapping, MutableMapping
from typing import Any

import structlog

from agent.toolkit.security.masking import MASK, is_secret_key, mask

LEVEL_VARIABLE = "QUORATE_LOG_LEVEL"
LEVELS = {"debug": logging.DEBUG, "info": logging.INFO}
"""No higher level is offered, because the audit trail is logged at info."""
MAX_TEXT_LENGTH = 2000
MAX_FIELDS = 40
MAX_ITEMS = 50
MAX_DEPTH = 4
QUEUE_LINES = 2000
FLUSH_TIMEOUT_S = 1.0
"""How long the process waits at exit for the last lines to be written."""

_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]")

EventDict = MutableMapping[str, Any]


# ------------------------------------------------------------------ values


def sanitize(value: object, depth: int = 0) -> object:
    """Convert a value to plain JSON values, masking secrets and truncating. Control characters are escaped, so an event is one line."""
    if value is None or isinstance(value, bool | int | float):
        return value
    if isinstance(value, Mapping) and depth < MAX_DEPTH:
        pairs = list(value.items())[:MAX_FIELDS]
        return {str(name): MASK if _is_secret(str(name), item) else sanitize(item, depth + 1) for name, item in pairs}
    if isinstance(value, list | tuple | set | frozenset) and depth < MAX_DEPTH:
        return [sanitize(item, depth + 1) for item in list(value)[:MAX_ITEMS]]
    text = str(value)
    masked = mask(text[: 2 * MAX_TEXT_LENGTH])  # before it is truncated, which could leave a part of a secret
    truncated = masked if len(text) <= MAX_TEXT_LENGTH else f"{masked[:MAX_TEXT_LENGTH]}… ({len(text)} characters)"
    return _CONTROL.sub(lambda match: f"\\x{ord(match[0]):02x}", truncated)


def _is_secret(name: str, value: object) -> bool:
    return value is not None and not isinstance(value, bool) and is_secret_key(name)


def _sanitize_event(_logger: object, _method: str, event: EventDict) -> EventDict:
    """Sanitize an event before it is rendered. A traceback keeps its line breaks and its end, which is the most informative part."""
    trace = event.pop("exception", None)
    sanitized = sanitize(dict(event))
    assert isinstance(sanitized, dict)
    if isinstance(trace, str):
        sanitized["exception"] = "\n".join(
            str(sanitize(line)) for line in mask(trace[-2 * MAX_TEXT_LENGTH :])[-MAX_TEXT_LENGTH:].splitlines()
        )
    return sanitized


# ------------------------------------------------------------------ writing


class LineWriter:
    """Writes lines to a file descriptor from its own thread. `write` never blocks and never raises.

    It duplicates the descriptor. Otherwise, if the original were closed and its number reused for a connection, log lines would be sent
    over that connection.
    """

    def __init__(self, descriptor: int, limit: int = QUEUE_LINES) -> None:
        self._descriptor = _duplicate(descriptor)
        self._lines: queue.Queue[str] = queue.Queue(limit)
        self._dropped = 0
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    def write(self, line: str) -> None:
        """Queue a line (without its newline), or drop it if the queue is full."""
        try:
            self._lines.put_nowait(line)
        except queue.Full:
            self._dropped += 1

    def flush(self, timeout_s: float = FLUSH_TIMEOUT_S) -> bool:
        """Wait up to `timeout_s` until the queued lines are written, and return whether they are."""
        with self._lines.all_tasks_done:
            return self._lines.all_tasks_done.wait_for(lambda: not self._lines.unfinished_tasks, timeout_s)

    def _run(self) -> None:
        while True:
            line = self._lines.get()
            dropped = self._dropped
            self._dropped = 0
            drop_notice = f'{{"event": "log.dropped", "level": "warning", "lines": {dropped}}}\n' if dropped else ""
            self._write_all(f"{drop_notice}{line}\n".encode("utf-8", "replace"))
            self._lines.task_done()

    def _write_all(self, text: bytes) -> None:
        """Write all of `text`. If that fails, for example because the reader is gone or the disk is full, only this line is lost."""
        while text and self._descriptor is not None:
            try:
                text = text[os.write(self._descriptor, text) :]
            except BlockingIOError:  # another process made the descriptor non-blocking
                time.sleep(0.01)
            except OSError:
                return


def _duplicate(descriptor: int) -> int | None:
    try:
        return os.dup(descriptor)
    except OSError:
        return None


class _Logger:
    """The logger that structlog calls with each rendered line."""

    def __init__(self, writer: LineWriter) -> None:
        self._writer = writer

    def msg(self, line: str) -> None:
        self._writer.write(line)

    debug = info = warning = error = critical = exception = msg


class _LibraryLogHandler(logging.Handler):
    """Forwards the records of libraries that use `logging` as events named library.logged."""

    def emit(self, record: logging.LogRecord) -> None:
        try:
            text = record.getMessage()
        except Exception as error:  # noqa: BLE001 a library's bad format string must not end the agent
            text = f"{record.msg} (not formatted: {error!r})"
        level = record.levelname.lower() if record.levelno <= logging.CRITICAL else "critical"
        method = {"debug": "debug", "info": "info", "warning": "warning"}.get(level, "error")
        fields: dict[str, object] = {"library": record.name, "sentence": text}
        if record.exc_info:
            fields["exc_info"] = record.exc_info
        getattr(structlog.get_logger(), method)("library.logged", **fields)


# ------------------------------------------------------------------ setup


def configure_logging(descriptor: int = 2) -> LineWriter:
    """Send all log lines of this process to `descriptor`, and return the writer, which must be flushed at exit. Call this only once."""
    writer = LineWriter(descriptor)
    level = os.environ.get(LEVEL_VARIABLE) or "info"
    renderer: structlog.typing.Processor = structlog.processors.JSONRenderer(ensure_ascii=False, default=str)
    if _is_terminal(descriptor):
        renderer = structlog.dev.ConsoleRenderer(colors="NO_COLOR" not in os.environ)
    structlog.configure(
        processors=[
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            structlog.processors.format_exc_info,
            _sanitize_event,
            renderer,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(LEVELS.get(level.lower(), logging.INFO)),
        logger_factory=lambda *_: _Logger(writer),
        cache_logger_on_first_use=False,
    )
    logging.basicConfig(handlers=[_LibraryLogHandler()], level=logging.WARNING, force=True)
    atexit.register(writer.flush)
    if level.lower() not in LEVELS:  # a typo must not prevent the agent from starting
        structlog.get_logger().warning("log.level_ignored", sentence=f"{LEVEL_VARIABLE} is {level!r}; expected {' or '.join(LEVELS)}")
    return writer


def _is_terminal(descriptor: int) -> bool:
    try:
        return os.isatty(descriptor)
    except OSError:
        return False
