import fcntl
import os
import pwd
import socket
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from actions.ownership import set_path_owner
from agent.configuration.loader import parse
from agent.toolkit.resolver import Resolver
from tests.plugins.left_out import does_not_apply
from tests.unit.agent.preconditions.running import failures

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
def host_dir(program_dir: Path) -> Path:
    """Return a directory that has the programs and data directory that a member needs."""
    (program_dir / "bin").mkdir()
    (program_dir / "data").mkdir()
    for program in ("pg_ctl", "pg_controldata", "pg_rewind", "pg_basebackup"):
        (program_dir / "bin" / program).touch(0o700)
    return program_dir


async def problems(directory: Path, api: str = "127.0.0.1:65000", hook: str = "/bin/sh", extra: str = "") -> list[tuple[str, str]]:
    text = FILE.format(folder=directory, api=api, hook=hook).replace("socket_dir: /tmp", f"socket_dir: /tmp{extra}")
    return [(result.name, result.severity) for result in await failures(parse(text, "f", {}), "pg1", "host_setup")]


API_ADDRESS = [("api_address", "info")]


async def test_used_api_port_is_reported_unless_the_agent_itself_is_running(host_dir: Path, used_port: int) -> None:
    assert await problems(host_dir, f"127.0.0.1:{used_port}") == API_ADDRESS
    (host_dir / "state/pg1").mkdir(parents=True)
    with (host_dir / "state/pg1/agent.lock").open("wb") as lock:
        assert await problems(host_dir, f"127.0.0.1:{used_port}") == API_ADDRESS
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert await problems(host_dir, f"127.0.0.1:{used_port}") == []


async def test_api_address_that_other_hosts_cannot_reach_is_reported(host_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Debian's installer writes `127.0.1.1 pg1` into /etc/hosts."""
    assert await problems(host_dir, "192.0.2.1:8480") == API_ADDRESS
    monkeypatch.setattr("agent.toolkit.resolver.RESOLVER", Resolver(lambda _: ["127.0.1.1"]))
    assert await problems(host_dir, "pg1:8480") == API_ADDRESS


@pytest.mark.parametrize(("program", "severity"), [("pg_rewind", "warning"), ("pg_ctl", "critical")])
async def test_a_missing_program_is_critical_if_a_promotion_needs_it(host_dir: Path, program: str, severity: str) -> None:
    (host_dir / "bin" / program).unlink()
    assert await problems(host_dir) == [("server_programs", severity)]
    (host_dir / "bin" / program).touch(0o700)
    assert await problems(host_dir) == []


async def test_a_hook_and_a_secret_file_are_reported_until_they_are_repaired(host_dir: Path) -> None:
    hook = host_dir / "hook"
    secret = host_dir / "secret"
    run = partial(problems, host_dir, hook=str(hook), extra=f", monitor: {{user: m, password_file: {secret}}}")
    hook.touch(0o600)
    assert await run() == [("configured_programs", "warning"), ("readable_files", "warning")]
    hook.chmod(0o700)
    secret.touch()
    secret.chmod(0o644)
    assert await run() == [("private_secrets", "info")]
    secret.chmod(0o600)
    assert await run() == []


async def test_a_missing_system_user_is_critical(host_dir: Path) -> None:
    assert await problems(host_dir, extra=", os_user: postgrs") == [("os_user", "critical")]
    assert await problems(host_dir, extra=f", os_user: {pwd.getpwuid(0).pw_name}") == []


async def test_data_directory_owned_by_another_user_is_reported(host_dir: Path) -> None:
    if os.geteuid() != 0:
        does_not_apply("only root can change the owner of a file")
    nobody = pwd.getpwnam("nobody")
    set_path_owner(host_dir / "data", nobody.pw_uid, nobody.pw_gid)
    assert await problems(host_dir) == [("data_directory", "info")]


async def test_unwritable_directories_are_reported(host_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the data directory is a mount point in a directory owned by root, neither a start nor a rewind would work."""
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: not (path == host_dir and mode) and access(path, mode))  # root may write anywhere
    assert await problems(host_dir) == [("agent_directories", "info"), ("data_directory", "info")]


async def test_valkey_server_is_accepted_in_place_of_redis_server(program_dir: Path) -> None:
    (program_dir / "data").mkdir()
    (program_dir / "redis.conf").touch()
    text = f"""\
coordination: {{local: {{path: {program_dir}/store}}}}
state_dir: {program_dir}/state
nodes: {{r1: {{api: "127.0.0.1:65000"}}}}
groups:
  g:
    engine: redis
    members: {{r1: {{}}}}
    redis: {{data_dir: {program_dir}/data, config_file: {program_dir}/redis.conf, bin_dir: {program_dir}}}
"""
    assert [result.name for result in await failures(parse(text, "f", {}), "r1", "host_setup")] == ["server_programs"]
    (program_dir / "valkey-server").touch(0o700)
    assert await failures(parse(text, "f", {}), "r1", "host_setup") == []
