"""Tests of how the watchdog decides whether Postgres is writable without a query, with a fake data directory and real processes."""

import os
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.watchdog import evidence
from agent.watchdog.evidence import DbState, control_state, is_in_production, is_postmaster_alive, is_writable
from agent.watchdog.process import service_pids, title_of
from tests.polling import WAIT_LIMIT_S

UID = os.getuid()
StartProcess = Callable[[str], int]


def write_control(data_dir: Path, state: int, version: int = 1300) -> None:
    (data_dir / "global").mkdir(exist_ok=True)
    (data_dir / "global" / "pg_control").write_bytes(struct.pack("=QIIi", 77, version, 202209061, state).ljust(8192, b"\0"))


def write_lock(data_dir: Path, pid: int, status: str | None) -> None:
    lines = [str(pid), str(data_dir), "1700000000", "5432", "/tmp", "localhost", "  1  2"]
    (data_dir / "postmaster.pid").write_text("\n".join([*lines, *([] if status is None else [status.ljust(8)])]) + "\n")


@pytest.fixture
def start_process(tmp_path: Path) -> Iterator[StartProcess]:
    """Return a function that starts a process with the given title in the data directory, and returns its pid."""
    with ExitStack() as stack:

        def start(title: str) -> int:
            child = subprocess.Popen([title, "60"], executable="/bin/sleep", cwd=tmp_path)
            stack.callback(child.wait)
            stack.callback(child.kill)
            deadline = time.monotonic() + WAIT_LIMIT_S
            while title_of(child.pid) != title or child.pid not in service_pids(str(tmp_path), UID):
                assert time.monotonic() < deadline
            return child.pid

        yield start


def writability(data_dir: Path) -> bool | None:
    return is_writable(str(data_dir), UID)


def test_service_without_a_process_is_not_writable(tmp_path: Path) -> None:
    assert writability(tmp_path) is False
    write_control(tmp_path, DbState.IN_PRODUCTION)
    assert writability(tmp_path) is False
    assert writability(tmp_path / "never") is False


def test_standby_is_not_writable(tmp_path: Path, start_process: StartProcess) -> None:
    write_control(tmp_path, DbState.IN_ARCHIVE_RECOVERY)
    write_lock(tmp_path, start_process("/usr/bin/postgres"), "ready")
    assert writability(tmp_path) is False
    assert not is_in_production(str(tmp_path))


def test_a_server_that_is_ready_in_production_is_writable(tmp_path: Path, start_process: StartProcess) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)
    write_lock(tmp_path, start_process("/usr/bin/postgres"), "ready")
    assert writability(tmp_path) is True
    assert is_in_production(str(tmp_path))
    assert is_postmaster_alive(str(tmp_path), UID)


@pytest.mark.parametrize("state", [state for state in DbState if state not in {DbState.IN_PRODUCTION, DbState.IN_ARCHIVE_RECOVERY}])
def test_writability_is_unknown_unless_the_server_is_in_production_or_archive_recovery(
    tmp_path: Path, start_process: StartProcess, state: DbState
) -> None:
    write_control(tmp_path, state)
    write_lock(tmp_path, start_process("/usr/bin/postgres"), "ready")
    assert writability(tmp_path) is None


def test_sealed_server_that_starts_after_a_crash_is_not_judged_writable(
    tmp_path: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)  # left from its previous run
    postmaster = start_process("/usr/bin/postgres")
    write_lock(tmp_path, 1 << 22, "ready")  # the lock file is still the old one
    assert writability(tmp_path) is None
    write_lock(tmp_path, postmaster, None)
    assert writability(tmp_path) is None
    write_lock(tmp_path, postmaster, "starting")
    assert writability(tmp_path) is None
    monkeypatch.setattr(evidence, "STARTUP_GRACE_S", 0.0)  # as if it had been recovering for an hour
    start_process("postgres: main: startup recovering 000000010000000000000002")
    assert writability(tmp_path) is None


def test_old_server_in_production_is_writable_even_if_its_lock_file_says_starting(
    tmp_path: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)
    write_lock(tmp_path, start_process("/usr/bin/postgres"), "starting")  # the disk was full when it tried to write "ready"
    monkeypatch.setattr(evidence, "STARTUP_GRACE_S", 0.0)
    assert writability(tmp_path) is True


def test_session_of_a_role_named_startup_is_not_mistaken_for_recovery(tmp_path: Path, start_process: StartProcess) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)
    write_lock(tmp_path, start_process("/usr/bin/postgres"), "ready")
    start_process("postgres: startup app 127.0.0.1(5) idle")
    assert writability(tmp_path) is True


def test_single_user_mode_is_writable(tmp_path: Path, start_process: StartProcess) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)
    write_lock(tmp_path, -start_process("/usr/bin/postgres"), None)
    assert writability(tmp_path) is True
    assert is_postmaster_alive(str(tmp_path), UID)


def test_orphans_of_a_killed_postmaster_are_writable(tmp_path: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)
    write_lock(tmp_path, 1 << 22, "ready")
    start_process("postgres: app app [local] COMMIT")
    monkeypatch.setattr(evidence, "STARTUP_GRACE_S", 0.0)
    assert writability(tmp_path) is True


def test_shell_in_the_data_directory_is_not_a_server(tmp_path: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)
    start_process("-bash")
    monkeypatch.setattr(evidence, "STARTUP_GRACE_S", 0.0)
    assert writability(tmp_path) is None
    assert not is_postmaster_alive(str(tmp_path), UID)


@pytest.mark.parametrize(
    "content", [b"", b"short", b"\xff" * 8192, struct.pack("=QIIi", 1, 1300, 1, 7).ljust(8192), struct.pack("=QIIi", 1, 5, 1, 6)]
)
def test_invalid_pg_control_gives_an_unknown_state(tmp_path: Path, start_process: StartProcess, content: bytes) -> None:
    (tmp_path / "global").mkdir()
    (tmp_path / "global" / "pg_control").write_bytes(content)
    assert control_state(str(tmp_path)) is None
    start_process("/usr/bin/postgres")
    assert writability(tmp_path) is None


@pytest.mark.parametrize("content", ["", "x", "\n\n\n", "12", "1e3\n", "\x00" * 50])
def test_corrupt_lock_file_identifies_no_postmaster(tmp_path: Path, start_process: StartProcess, content: str) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)
    (tmp_path / "postmaster.pid").write_text(content)
    start_process("/usr/bin/postgres")
    assert writability(tmp_path) is None
    assert not is_postmaster_alive(str(tmp_path), UID)


def test_a_state_that_changes_between_two_reads_is_unknown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_control(tmp_path, DbState.IN_ARCHIVE_RECOVERY)
    states = iter([DbState.IN_ARCHIVE_RECOVERY, DbState.IN_PRODUCTION])
    monkeypatch.setattr(evidence, "_read_state", lambda _: next(states))
    assert control_state(str(tmp_path)) is None


def test_read_that_would_block_on_the_disk_gives_an_unknown_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)

    def would_wait(*_: object) -> int:
        raise BlockingIOError(11, "would wait")

    monkeypatch.setattr("agent.watchdog.evidence.read_without_waiting", would_wait)
    assert control_state(str(tmp_path)) is None


def test_file_system_without_nowait_falls_back_to_a_normal_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_control(tmp_path, DbState.IN_PRODUCTION)

    def refuse(*_: object) -> int:
        raise OSError(95, "not supported")

    monkeypatch.setattr("agent.watchdog.evidence.read_without_waiting", refuse)
    assert control_state(str(tmp_path)) is DbState.IN_PRODUCTION
