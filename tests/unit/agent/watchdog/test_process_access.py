"""Real processes that the observer may not inspect. It runs in a thread, because capabilities belong to a thread."""

import asyncio
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from actions.base import ActionError, Guard
from actions.postgres import lifecycle as postgres
from actions.postgres.session import PostgresSession
from actions.redis import lifecycle as redis
from actions.redis.instance import Address, RedisInstance
from agent.decision.view import ServiceState
from agent.engines.postgres.reader import PostgresReader
from agent.engines.service.adapter import is_running_elsewhere
from agent.toolkit.system.capabilities import CAP_DAC_OVERRIDE, CAP_KILL, CAP_SETGID, CAP_SETUID, keep_only
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.evidence import is_writable
from agent.watchdog.process import kill_tree, service_pids, start_ticks
from agent.watchdog.targets import can_kill
from tests.features import require_mounts, require_root
from tests.polling import WAIT_LIMIT_S
from tests.unit.actions.examples import instance

IN_A_CONTAINER = (CAP_DAC_OVERRIDE, CAP_KILL, CAP_SETGID, CAP_SETUID)
NOBODY = 65534
HIDE = """
import ctypes, sys
SET_DUMPABLE, SET_NAME = 4, 15
ctypes.CDLL(None).prctl(SET_NAME, sys.argv[1].encode())
ctypes.CDLL(None).prctl(SET_DUMPABLE, ctypes.c_ulong(0))
print(flush=True)
sys.stdin.read()
"""


def observe(call, capabilities=IN_A_CONTAINER):
    with ThreadPoolExecutor(1, initializer=keep_only, initargs=(capabilities,)) as thread:
        return thread.submit(call).result()


@contextmanager
def hidden_process(directory, name, title):
    """Run a process that is not dumpable, like a program with file capabilities."""
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "env": os.environ | {"PYTHONHOME": sys.base_prefix}}
    with subprocess.Popen([title, "-c", HIDE, name], executable=sys.executable, cwd=directory, **options) as process:
        assert process.stdout.readline()
        yield process.pid


def is_fenced(action):
    try:
        observe(lambda: asyncio.run(action.apply(Guard())))
    except ActionError:
        return False
    return True


@pytest.mark.parametrize(
    ("name", "is_in_lock_file", "expected"),
    [
        ("postgres", True, (ServiceState.UNKNOWN, None, False)),
        ("postgres", False, (ServiceState.DOWN, False, True)),
        ("sshd", True, (ServiceState.DOWN, False, True)),
    ],
    ids=["this server", "another server", "a reused pid"],
)
def test_hidden_postgres_is_unknown_unless_it_is_something_else(tmp_path, name, is_in_lock_file, expected):
    server = instance(data_dir=tmp_path)
    with hidden_process(tmp_path, name, name) as pid:
        (tmp_path / "PG_VERSION").write_text("16\n")
        (tmp_path / "postmaster.pid").write_text(f"{pid if is_in_lock_file else 1}\n")
        state = observe(lambda: asyncio.run(PostgresReader(server, {}).read(WAIT_LIMIT_S))).state
        writable = observe(lambda: is_writable(str(tmp_path), os.geteuid()))
        fence = postgres.Fence(server, PostgresSession(server), WAIT_LIMIT_S if expected[2] else 0.1)
        assert (state, writable, is_fenced(fence)) == expected


def test_hidden_postgres_is_unknown_while_its_lock_file_is_not_in_the_page_cache(tmp_path, monkeypatch):
    monkeypatch.setattr("agent.watchdog.evidence.read_cached", lambda *_: None)
    with hidden_process(tmp_path, "postgres", "postgres") as pid:
        assert observe(lambda: is_writable(str(tmp_path), os.geteuid())) is False
        (tmp_path / "postmaster.pid").write_text(f"{pid}\n")
        assert observe(lambda: is_writable(str(tmp_path), os.geteuid())) is None


@pytest.mark.parametrize(("port", "expected"), [(7, False), (70, True)], ids=["this server", "another server"])
def test_hidden_redis_is_not_fenced_unless_it_has_another_port(tmp_path, port, expected):
    files = {"data_dir": tmp_path, "log_file": tmp_path / "log", "config_file": tmp_path / "redis.conf"}
    files["config_file"].touch()
    with hidden_process(tmp_path, "redis-server", f"redis-server *:{port}{os.getpid()}"):
        assert (
            is_fenced(redis.Fence(RedisInstance(node="n1", local=Address("127.0.0.1", int(f"7{os.getpid()}")), **files), 0.1)) is expected
        )


def test_hidden_service_has_not_exited(tmp_path):
    with hidden_process(tmp_path, "traefik", "traefik") as pid:
        process = (pid, start_ticks(pid))
        assert observe(lambda: is_running_elsewhere(process))
    assert not observe(lambda: is_running_elsewhere(process))


@pytest.mark.parametrize(
    ("capabilities", "expected"),
    [(IN_A_CONTAINER, True), ((CAP_KILL,), False), ((CAP_SETUID, CAP_SETGID), False)],
    ids=["in a container", "cannot inspect", "cannot signal"],
)
def test_root_claims_to_fence_another_user_exactly_if_it_can(tmp_path, capabilities, expected):
    require_root()
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=tmp_path, user=NOBODY, group=NOBODY) as process:
        os.write(process.stdin.fileno(), b"\n")
        assert process.stdout.readline()
        assert observe(lambda: can_kill(Target(str(tmp_path), NOBODY, 0.5)), capabilities) is expected
        assert observe(lambda: can_kill(Target("", NOBODY, 0.5, kind=TargetKind.ADDRESSES.value)), capabilities)
        observe(lambda: kill_tree(str(tmp_path), NOBODY, 0.1), capabilities)
    assert process.returncode == (-9 if expected else 0)


def test_concurrent_scans_miss_no_process(tmp_path):
    with subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, cwd=tmp_path) as process, ThreadPoolExecutor(4) as threads:
        assert set(threads.map(lambda _: service_pids(str(tmp_path), os.geteuid()), range(100))) == {(process.pid,)}


WITH_HIDEPID = """
import sys
from pathlib import Path
from actions.redis.instance import Address, RedisInstance
from actions.redis.process import require_no_hidden_redis
from agent.watchdog.evidence import is_writable
directory = Path(sys.argv[1])
print(is_writable(str(directory), 0))
address = Address("127.0.0.1", int(sys.argv[2]))
try:
    require_no_hidden_redis(RedisInstance(node="n1", data_dir=directory, log_file=directory, config_file=directory, local=address))
except PermissionError:
    print("hidden")
"""


@pytest.mark.smoke
def test_servers_that_hidepid_conceals_are_unknown(tmp_path):
    require_mounts()
    script = 'mount -t proc -o hidepid=ptraceable proc /proc && exec setpriv --inh-caps=-all --bounding-set=-sys_ptrace "$@"'
    wrapper = ["/usr/bin/unshare", "--mount", "sh", "-c", script, "-"]
    with hidden_process(tmp_path, "postgres", "postgres") as pid, socket.create_server(("127.0.0.1", 0)) as listener:
        (tmp_path / "postmaster.pid").write_text(f"{pid}\n")
        command = [*wrapper, sys.executable, "-c", WITH_HIDEPID, tmp_path, str(listener.getsockname()[1])]
        assert subprocess.check_output(command, text=True, timeout=WAIT_LIMIT_S).split() == ["None", "hidden"]
    assert subprocess.check_output(command, text=True, timeout=WAIT_LIMIT_S).split() == ["False"]
