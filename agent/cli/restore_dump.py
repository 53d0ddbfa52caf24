"""`quorate restore --dump`: runs the job `dump`, downloads its file, and prints how to load it."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shlex
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

import typer

from agent.cli.api_client import ApiClient
from agent.cli.errors import EXIT_INTERRUPTED, NoAgentReachable, Refused
from agent.cli.job_progress import PROGRESS_INTERVAL_S, JobCommand, follow, report
from agent.cli.operator_requests import operator_name
from agent.cli.options import Output, echo, echo_stderr
from agent.reporting.job_status import JobOutcome, JobStatus
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import QuorateError, UsageError
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.text import reason_of, size_text

DOWNLOAD_ATTEMPTS = 3
WITHOUT_TRIGGERS = "env PGOPTIONS=-csession_replication_role=replica"
"""Triggers would change the restored rows. pg_restore's --disable-triggers would afterwards enable those that were disabled."""


def run_dump(command: JobCommand, file: Path, database: str, reason: str, *, has_tables: bool) -> None:
    """Run the dump job and download the dump to `file`, which is created only when the download is complete.

    Nothing but this command downloads the dump, so the job is aborted on an error or Ctrl-C.
    """
    with _interrupted_by(signal.SIGTERM, signal.SIGHUP), _temporary_file_for(file) as temporary_file:
        job = command.start(reason)
        try:
            job = follow(command.client, job, None, detaches=False)
            if job.outcome is None:
                _download(command.client.only(str(job.results["node"])), job, temporary_file, file)
        except KeyboardInterrupt, typer.Abort:
            _abort(command.client, job, "the command was interrupted")
            raise typer.Exit(EXIT_INTERRUPTED) from None
        except QuorateError:
            _abort(command.client, job, "the dump could not be downloaded")
            raise
    if job.outcome is JobOutcome.SUCCEEDED:
        raise Refused(f"job {job.identity} was confirmed before its dump was downloaded. Run the command again")
    if job.outcome is None:
        job = command.client.post(f"/api/v1/jobs/{job.identity}/confirm", {"who": operator_name()}, is_repeatable=True).parsed(JobStatus)
        job = follow(command.client, job, None, after_event=job.events[-1].number + 1)
    report(job, command.output)
    print_line = echo if command.output is Output.TABLE else echo_stderr
    for line in load_instructions(file, database, has_tables=has_tables):
        print_line(line)


@contextlib.contextmanager
def _interrupted_by(*numbers: signal.Signals) -> Iterator[None]:
    """Make these signals act like Ctrl-C, unless they are ignored, as under nohup."""
    handled = [number for number in numbers if signal.getsignal(number) is signal.SIG_DFL]
    for number in handled:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number in handled:
            signal.signal(number, signal.SIG_DFL)


@contextlib.contextmanager
def _temporary_file_for(file: Path) -> Iterator[Path]:
    """Yield an empty temporary file next to `file`, which only its owner can read."""
    _require_absent(file)
    try:
        handle, name = tempfile.mkstemp(dir=file.parent, prefix=".quorate-dump-")
    except OSError as error:
        raise UsageError(f"--dump: cannot create a file in {file.parent}: {reason_of(error)}") from None
    os.close(handle)
    try:
        yield Path(name)
    finally:
        Path(name).unlink(missing_ok=True)


def _require_absent(file: Path) -> None:
    if os.path.lexists(file):
        raise UsageError(f"--dump: {file} already exists. Move it away, or choose another name")


def _download(client: ApiClient, job: JobStatus, temporary_file: Path, file: Path) -> None:
    clock = SystemClock()
    digest = hashlib.sha256()
    size_bytes = int(str(job.results["size_bytes"]))
    printed_at = clock.now()
    try:
        with temporary_file.open("wb") as output:
            while output.tell() < size_bytes and (chunk := _download_chunk(client, job, output.tell())):
                output.write(chunk)
                digest.update(chunk)
                if observer_elapsed_s(printed_at, clock.now()) >= PROGRESS_INTERVAL_S:
                    echo_stderr(f"    downloading, {size_text(output.tell())} of {size_text(size_bytes)}")
                    printed_at = clock.now()
            output.flush()
            os.fsync(output.fileno())
        if digest.hexdigest() != job.results["sha256"]:
            raise Refused("the downloaded dump has a wrong checksum. Run the command again")
        _require_absent(file)
        temporary_file.rename(file)
    except OSError as error:
        raise Refused(f"cannot write {file} ({size_text(size_bytes)}): {reason_of(error)}") from None


def _download_chunk(client: ApiClient, job: JobStatus, offset: int) -> bytes:
    path = f"/api/v1/jobs/{job.identity}/file?offset={offset}"
    for _ in range(DOWNLOAD_ATTEMPTS - 1):
        with contextlib.suppress(NoAgentReachable):
            return client.get(path).body
    return client.get(path).body


def _abort(client: ApiClient, job: JobStatus, reason: str) -> None:
    try:
        client.post(f"/api/v1/jobs/{job.identity}/abort", {"who": operator_name(), "why": reason}, is_repeatable=True)
    except Refused:
        return  # the job has already ended
    except NoAgentReachable:
        echo_stderr(f"To delete the restored copy: quorate job abort {job.identity}")
    else:
        echo_stderr(f"aborted job {job.identity}; the restored copy is being deleted")


def load_instructions(file: Path, database: str, *, has_tables: bool) -> list[str]:
    """Return the commands that load the dump. They redirect it from the shell, because only the file's owner can read it."""
    source = f"< {shlex.quote(str(file))}"
    lines = [f"The dump is in {file}. To load it, run this on the primary:"]
    if has_tables:
        load = f"pg_restore --single-transaction --dbname={shlex.quote(_connection_string(database))}"
        lines.append(f"  if it was dropped:  sudo -u postgres {load} {source}")
        lines.append(f"  if it is empty now: sudo -u postgres {WITHOUT_TRIGGERS} {load} --data-only {source}")
    else:
        lines.append(f"  if it was dropped:  sudo -u postgres pg_restore --exit-on-error --create --dbname=postgres {source}")
    lines.append(f"  to pick out rows:   sudo -u postgres createdb restored && sudo -u postgres pg_restore --dbname=restored {source}")
    return lines


def _connection_string(database: str) -> str:
    """Return the --dbname value for the database. pg_restore reads a value with an equals sign as a connection string."""
    if "=" not in database:
        return database
    return "dbname='" + database.replace("\\", "\\\\").replace("'", "\\'") + "'"
