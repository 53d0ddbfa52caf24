"""Tests detecting what runs on this host. tests/integration/setup/test_init.py does so with a real Postgres."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.setup import detect_postgres
from agent.setup.detect_postgres import RunningPostgres, ServerUnavailable, local_address_towards, running_postgres, session


def test_postgres_is_detected_by_the_working_directory_of_its_postmaster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    data = tmp_path / "data"
    proc = tmp_path / "proc"
    data.mkdir()
    (data / "postmaster.pid").write_text(f"41\n{data}\n1700000000\n5433\n/run/postgresql\nlocalhost\n")
    for pid in ("41", "42", "self"):  # 42 is one of its children
        (proc / pid).mkdir(parents=True)
        (proc / pid / "cwd").symlink_to(data)
        (proc / pid / "exe").symlink_to("/usr/lib/postgresql/15/bin/postgres")
    monkeypatch.setattr(detect_postgres, "PROC", proc)
    expected = RunningPostgres(data, Path("/usr/lib/postgresql/15/bin"), 5433, "/run/postgresql", os.geteuid())
    assert running_postgres() == (expected,)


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
