from __future__ import annotations

import fcntl
import os
import pwd
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.ownership import set_path_owner
from agent.configuration.host_checks import host_problems
from agent.configuration.loader import parse
from agent.toolkit.resolver import Resolver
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
def used_port() -> Iterator[int]:
    """Yield a port on which another program listens."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        yield listener.getsockname()[1]


@pytest.fixture
def host_dir(tmp_path: Path) -> Path:
    """Return a directory that has the programs and data directory that a member needs."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "data").mkdir()
    for program in ("pg_ctl", "pg_controldata", "pg_rewind", "pg_basebackup"):
        (tmp_path / "bin" / program).touch(0o700)
    return tmp_path


def first_start_warnings(directory: Path, api: str = "127.0.0.1:0", hook: str = "/bin/sh") -> tuple[str, ...]:
    text = FILE.format(folder=directory, api=api.replace(":0", ":65000"), hook=hook)
    return host_problems(parse(text, "f", {}), "pg1")


def test_ready_host_has_no_warnings(host_dir: Path) -> None:
    assert first_start_warnings(host_dir) == ()


def test_used_api_port_is_a_warning_unless_the_agent_itself_is_running(host_dir: Path, used_port: int) -> None:
    assert first_start_warnings(host_dir, f"127.0.0.1:{used_port}") == (
        f"nodes.pg1.api: cannot listen on 127.0.0.1:{used_port} (the port is already in use)",
    )
    (host_dir / "state/pg1").mkdir(parents=True)
    with (host_dir / "state/pg1/agent.lock").open("wb") as lock:
        assert len(first_start_warnings(host_dir, f"127.0.0.1:{used_port}")) == 1
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert first_start_warnings(host_dir, f"127.0.0.1:{used_port}") == ()


def test_api_address_that_this_host_lacks_is_a_warning(host_dir: Path) -> None:
    (warning,) = first_start_warnings(host_dir, "192.0.2.1:8480")
    assert warning.startswith("nodes.pg1.api: cannot listen")
    assert "does not have that address" in warning


def test_api_host_name_that_resolves_to_loopback_is_a_warning(host_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Debian's installer writes `127.0.1.1 pg1` into /etc/hosts."""
    monkeypatch.setattr("agent.toolkit.resolver.RESOLVER", Resolver(lambda _: ["127.0.1.1"]))
    (warning,) = first_start_warnings(host_dir, "pg1:8480")
    assert warning.startswith("nodes.pg1.api: pg1 resolves to 127.0.1.1")


def test_missing_programs_are_warnings(host_dir: Path) -> None:
    (host_dir / "bin/pg_rewind").unlink()
    assert first_start_warnings(host_dir, hook="/none/up") == (
        f"groups.g.postgres.bin_dir: cannot find pg_rewind in {host_dir}/bin",
        "groups.g.follows_leader[0].hook.on_elected: /none/up does not exist or is not executable by this user",
    )


def test_data_directory_owned_by_another_user_is_a_warning(host_dir: Path) -> None:
    if os.geteuid() != 0:
        does_not_apply("only root can change the owner of a file")
    nobody = pwd.getpwnam("nobody")
    set_path_owner(host_dir / "data", nobody.pw_uid, nobody.pw_gid)
    (warning,) = first_start_warnings(host_dir)
    assert warning.startswith(f"groups.g.postgres: {host_dir}/data is owned by nobody")
    assert "os_user" in warning


def test_unwritable_parent_of_the_data_directory_is_a_warning(host_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the data directory is a mount point in a directory owned by root, neither a start nor a rewind would work."""
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: path != host_dir and access(path, mode))  # root may write anywhere
    (warning,) = [line for line in first_start_warnings(host_dir) if line.startswith("groups.")]
    assert warning.startswith(f"groups.g.postgres.data_dir: user {pwd.getpwuid(os.geteuid()).pw_name} cannot write to {host_dir},")
    assert warning.endswith(f"{host_dir}/data/main")


def test_valkey_server_is_accepted_in_place_of_redis_server(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "redis.conf").touch()
    text = f"""\
coordination: {{local: {{path: {tmp_path}/store}}}}
state_dir: {tmp_path}/state
nodes: {{r1: {{api: "127.0.0.1:65000"}}}}
groups:
  g:
    engine: redis
    members: {{r1: {{}}}}
    redis: {{data_dir: {tmp_path}/data, config_file: {tmp_path}/redis.conf, bin_dir: {tmp_path}}}
"""
    assert host_problems(parse(text, "f", {}), "r1") == (f"groups.g.redis.bin_dir: cannot find redis-server in {tmp_path}",)
    (tmp_path / "valkey-server").touch(0o700)
    assert host_problems(parse(text, "f", {}), "r1") == ()
