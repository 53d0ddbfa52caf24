from __future__ import annotations

import fcntl
import os
import pwd
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.ownership import set_path_owner
from agent.configuration.loader import parse
from agent.configuration.this_host import host_problems
from agent.toolkit.names import Resolver
from tests.plugins.left_out import does_not_apply

FILE = """\
coordination: {{local: {{path: {folder}/store}}}}
state_dir: {folder}/state
nodes: {{pg1: {{api: "{api}"}}, pg2: {{api: "127.0.0.1:1"}}}}
groups:
  g:
    engine: postgres
    members: {{pg1: {{}}, pg2: {{port: 5433, data_dir: /none}}}}
    follows_leader: [{{hook: {{on_elected: ["{hook}", word]}}}}]
    postgres: {{data_dir: {folder}/data, socket_dir: /tmp, bin_dir: {folder}/bin}}
"""


@pytest.fixture
def taken() -> Iterator[int]:
    """Yield a port on which another program listens."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        yield listener.getsockname()[1]


@pytest.fixture
def host(tmp_path: Path) -> Path:
    """Return a directory that has the programs and data directory that a member needs."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "data").mkdir()
    for program in ("pg_ctl", "pg_controldata", "pg_rewind", "pg_basebackup"):
        (tmp_path / "bin" / program).touch(0o700)
    return tmp_path


def said(folder: Path, api: str = "127.0.0.1:0", hook: str = "/bin/sh") -> tuple[str, ...]:
    written = FILE.format(folder=folder, api=api.replace(":0", ":65000"), hook=hook)
    return host_problems(parse(written, "f", {}), "pg1")


def test_a_host_that_is_ready(host: Path) -> None:
    assert said(host) == ()


def test_a_port_that_another_program_has_and_one_that_is_the_agents_own(host: Path, taken: int) -> None:
    assert said(host, f"127.0.0.1:{taken}") == (f"nodes.pg1.api: cannot listen on 127.0.0.1:{taken} (the port is already in use)",)
    (host / "state/pg1").mkdir(parents=True)
    with (host / "state/pg1/agent.lock").open("wb") as lock:
        assert len(said(host, f"127.0.0.1:{taken}")) == 1
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert said(host, f"127.0.0.1:{taken}") == ()


def test_an_address_that_is_not_here(host: Path) -> None:
    (caution,) = said(host, "192.0.2.1:8480")
    assert caution.startswith("nodes.pg1.api: cannot listen")
    assert "does not have that address" in caution


def test_a_name_that_means_this_host_alone(host: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Debian's installer writes `127.0.1.1 pg1` into /etc/hosts."""
    monkeypatch.setattr("agent.toolkit.names.RESOLVER", Resolver(lambda _: ["127.0.1.1"]))
    (caution,) = said(host, "pg1:8480")
    assert caution.startswith("nodes.pg1.api: pg1 resolves to 127.0.1.1")


def test_programs_that_are_missing(host: Path) -> None:
    (host / "bin/pg_rewind").unlink()
    assert said(host, hook="/none/up") == (
        f"groups.g.postgres.bin_dir: cannot find pg_rewind in {host}/bin",
        "groups.g.follows_leader[0].hook.on_elected: /none/up does not exist or is not executable by this user",
    )


def test_data_of_another_user(host: Path) -> None:
    if os.geteuid() != 0:
        does_not_apply("only root can change the owner of a file")
    nobody = pwd.getpwnam("nobody")
    set_path_owner(host / "data", nobody.pw_uid, nobody.pw_gid)
    (caution,) = said(host)
    assert caution.startswith(f"groups.g.postgres: {host}/data is owned by nobody")
    assert "os_user" in caution


def test_data_beside_which_nothing_may_be_written(host: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the data directory is a mount point in a directory owned by root, neither a start nor a rewind would work."""
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: path != host and access(path, mode))  # root may write anywhere
    (caution,) = [each for each in said(host) if each.startswith("groups.")]
    assert caution.startswith(f"groups.g.postgres.data_dir: user {pwd.getpwuid(os.geteuid()).pw_name} cannot write to {host},")
    assert caution.endswith(f"{host}/data/main")


def test_a_valkey_needs_no_redis_server(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "redis.conf").touch()
    written = f"""\
coordination: {{local: {{path: {tmp_path}/store}}}}
state_dir: {tmp_path}/state
nodes: {{r1: {{api: "127.0.0.1:65000"}}}}
groups:
  g:
    engine: redis
    members: {{r1: {{}}}}
    redis: {{data_dir: {tmp_path}/data, config_file: {tmp_path}/redis.conf, bin_dir: {tmp_path}}}
"""
    assert host_problems(parse(written, "f", {}), "r1") == (f"groups.g.redis.bin_dir: cannot find redis-server in {tmp_path}",)
    (tmp_path / "valkey-server").touch(0o700)
    assert host_problems(parse(written, "f", {}), "r1") == ()
