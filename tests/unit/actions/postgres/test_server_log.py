import os
from pathlib import Path

import pytest

from actions.postgres.server_log import exit_cause, find_cause, start_error
from tests.unit.actions.examples import instance

READY = "LOG:  database system is ready to accept connections"
PANIC = 'PANIC:  could not write to file "pg_wal/xlogtemp.9": No space left on device'
KILLED = "LOG:  server process (PID 9) was terminated by signal 9: Killed"
FATAL = 'FATAL:  directory "/ssd" does not exist'
CLIENT = "FATAL:  the database system is starting up"
FAILED = "LOG:  startup process (PID 7) exited with exit code 1"


@pytest.mark.parametrize(
    ("messages", "cause"),
    [
        ([READY, PANIC, KILLED, CLIENT], PANIC),
        ([READY, KILLED], KILLED),
        ([FATAL, CLIENT, FAILED], FATAL),
        ([PANIC, READY, "LOG:  database system is shut down"], ""),
        ([READY, 'FATAL:  password authentication failed for user "shop"'], ""),
        ([READY, "STATEMENT:  SELECT 'PANIC:  a client wrote this'"], ""),
    ],
)
def test_exit_cause_is_the_log_message_that_ended_the_last_run(messages: list[str], cause: str) -> None:
    assert find_cause([f"2026-01-01 00:00:00 UTC [7] {message}" for message in messages]) == cause


def test_start_error_comes_only_from_log_lines_written_since_the_start(tmp_path: Path) -> None:
    pg_instance = instance(data_dir=tmp_path, log_file=tmp_path / "log")
    assert start_error(pg_instance) == ""
    pg_instance.log_file.write_text(f"{PANIC}\n{FATAL}\n{CLIENT}\nLOG:  shut down\n")
    assert start_error(pg_instance, len(PANIC)) == FATAL
    assert start_error(pg_instance, len(PANIC) + len(FATAL) + 1) == "LOG:  shut down"


def test_log_older_than_the_last_run_yields_no_exit_cause(tmp_path: Path) -> None:
    pg_instance = instance(data_dir=tmp_path, log_file=tmp_path / "log")
    (tmp_path / "global").mkdir()
    (tmp_path / "global" / "pg_control").touch()
    pg_instance.log_file.write_text(PANIC)
    assert exit_cause(pg_instance) == PANIC
    os.utime(pg_instance.log_file, (1, 1))
    assert exit_cause(pg_instance) == ""
