"""Tests detecting what runs on this host. tests/integration/setup/test_init.py does so with a real Postgres."""

import os
import subprocess
from pathlib import Path

import pytest

from agent.setup.detect_postgres import RunningPostgres, ServerUnavailable, local_address_towards, running_postgres, session


def test_postgres_is_detected_by_the_working_directory_of_its_postmaster(tmp_path: Path) -> None:
    program = Path("/bin/cat")
    with subprocess.Popen([program], stdin=subprocess.PIPE, cwd=tmp_path) as postmaster:
        lock_file = tmp_path / "postmaster.pid"
        server = RunningPostgres(tmp_path, program.resolve().parent, 5433, "/run/postgresql", os.geteuid())
        for pid, expected in ((postmaster.pid, [server]), (1, [])):
            lock_file.write_text(f"{pid}\n{tmp_path}\n1700000000\n5433\n/run/postgresql\nlocalhost\n")
            assert [found for found in running_postgres() if found.data_dir == tmp_path] == expected


def test_refused_connection_gives_a_one_line_error(tmp_path: Path) -> None:
    server = RunningPostgres(tmp_path, None, 5432, str(tmp_path), os.geteuid())
    with (
        pytest.raises(ServerUnavailable, match=f"Postgres in {tmp_path} refused the connection via {tmp_path}: ") as caught,
        session(server),
    ):
        pytest.fail("the connection succeeded")
    assert "\n" not in str(caught.value)


def test_local_address_is_the_source_address_towards_another_host() -> None:
    assert local_address_towards("127.0.0.1") == "127.0.0.1"
