"""Find in the server log why PostgreSQL exited, or did not start or reload. Only English messages in plain text are recognised.

Most FATAL lines end one client's session and reveal nothing about the server, so the last one is not necessarily the cause.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from actions.instance_process import last_lines
from actions.postgres.instance import PostgresInstance
from actions.postgres.process import current_postmaster
from agent.toolkit.security.masking import mask

_MESSAGE = re.compile(r"\b(?:DEBUG|LOG|INFO|NOTICE|WARNING|ERROR|FATAL|PANIC|DETAIL|HINT|CONTEXT|STATEMENT|QUERY|LOCATION):  .*")
_SESSION_ERROR = re.compile(
    r"the database system is |terminating |authentication failed|pg_hba\.conf (entry|rejects)|too many clients|connection slots"
    r"|connection to client lost|(role|database) \".*\" does not exist|could not (connect to the primary|receive data from WAL|start WAL)"
)
_STARTED = ("LOG:  starting PostgreSQL", "LOG:  database system is ready to accept")
_TLS_KEPT = "LOG:  SSL configuration was not reloaded"
_STARTUP_FAILED = re.compile(r"LOG:  startup process \(PID \d+\) exited with exit code")
_KILLED = re.compile(r"LOG:  .* \(PID \d+\) was terminated by signal")


def exit_cause(instance: PostgresInstance) -> str:
    """Return the error that ended the server's last run; empty after a clean shutdown, or if the log has none. Blocks."""
    with contextlib.suppress(OSError):
        last_run_ns = (instance.data_dir / "global" / "pg_control").stat().st_mtime_ns
        for log in (_collector_log(instance.data_dir), instance.log_file):
            if log is None or not log.is_file() or log.stat().st_mtime_ns < last_run_ns:
                continue
            if cause := find_cause(last_lines(log)):
                return mask(cause)
    return ""


def start_error(instance: PostgresInstance, offset: int = 0) -> str:
    """Return why a start failed, from the log after byte `offset`, or the last line if there is no error. Blocks."""
    lines = last_lines(instance.log_file, offset)
    if lines and "Future log output will" in lines[-1]:  # logging_collector has the rest
        return exit_cause(instance) or lines[-1]
    return find_cause(lines) or _last_fatal(_last_run(lines)) or (lines or [""])[-1]


def log_sizes(instance: PostgresInstance) -> dict[Path, int]:
    """Return the size of each log that the server may be writing, including the standard error of an adopted one. Blocks."""
    postmaster = current_postmaster(instance.data_dir)
    standard_error = None if postmaster is None else Path(f"/proc/{postmaster.pid}/fd/2")
    sizes = {}
    for log in filter(None, (_collector_log(instance.data_dir), instance.log_file, standard_error)):
        with contextlib.suppress(OSError):
            if log.is_file():
                sizes[log] = log.stat().st_size
    return sizes


def tls_reload_error(sizes: Mapping[Path, int]) -> str:
    """Return why the server has kept its previous TLS settings since its logs had these sizes, or "". Blocks."""
    lines = [line for log, size in sizes.items() for line in last_lines(log, size)]
    messages = [match[0] for line in lines if (match := _MESSAGE.search(line)) and match[0].startswith("LOG:")]
    return mask(messages[messages.index(_TLS_KEPT) - 1].removeprefix("LOG:  ")) if _TLS_KEPT in messages else ""


def find_cause(lines: Sequence[str]) -> str:
    """Return the PANIC, the startup process's error or the signal that killed a process since the server last started, if any."""
    messages = _last_run(lines)
    if panic := next((message for message in messages if message.startswith("PANIC:")), ""):
        return panic
    for index, message in enumerate(messages):
        if _STARTUP_FAILED.match(message):
            return _last_fatal(messages[:index]) or message
    return next((message for message in messages if _KILLED.match(message)), "")


def _last_run(lines: Sequence[str]) -> list[str]:
    """Return the messages, without log_line_prefix, since the server last started or began to accept connections."""
    messages = [match[0] for line in lines if (match := _MESSAGE.search(line))]
    return messages[max((index for index, message in enumerate(messages) if message.startswith(_STARTED)), default=0) :]


def _last_fatal(messages: Sequence[str]) -> str:
    return next((message for message in reversed(messages) if message.startswith("FATAL:") and not _SESSION_ERROR.search(message)), "")


def _collector_log(data_dir: Path) -> Path | None:
    """Return the file that logging_collector wrote last, or None if it is off."""
    index_file = data_dir / "current_logfiles"
    lines = last_lines(index_file) if index_file.is_file() else []
    return next((data_dir / line.removeprefix("stderr ") for line in lines if line.startswith("stderr ")), None)
