import asyncio
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.toolkit.system.process_watch import ProcessWatch, process_start_time
from tests.polling import eventually_async


@pytest.fixture
def child() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as process:
        yield process
        process.kill()


def open_descriptors() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


async def test_exit_is_reported_once_and_immediately(child: subprocess.Popen[bytes]) -> None:
    deaths: list[float] = []
    watch = ProcessWatch()
    watch.watch(child.pid, lambda: deaths.append(time.monotonic()), process_start_time(child.pid))
    await asyncio.sleep(0)
    assert not deaths
    killed = time.monotonic()
    child.kill()
    await eventually_async(lambda: deaths)
    assert deaths[0] - killed < 2.0
    child.wait()
    await asyncio.sleep(0)
    assert len(deaths) == 1


async def test_already_exited_process_is_reported_after_watch_returns(child: subprocess.Popen[bytes]) -> None:
    child.kill()
    child.wait()
    deaths: list[int] = []
    ProcessWatch().watch(child.pid, lambda: deaths.append(1))
    assert not deaths
    await eventually_async(lambda: deaths == [1])


async def test_zombie_process_is_reported_as_exited(child: subprocess.Popen[bytes]) -> None:
    child.kill()
    os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)  # noqa: ASYNC222 (it is dead already)
    deaths: list[int] = []
    ProcessWatch().watch(child.pid, lambda: deaths.append(1), process_start_time(child.pid))
    await eventually_async(lambda: deaths == [1])


async def test_reused_pid_is_reported_as_exited(child: subprocess.Popen[bytes]) -> None:
    started = process_start_time(child.pid)
    assert started is not None
    deaths: list[int] = []
    ProcessWatch().watch(child.pid, lambda: deaths.append(1), started - 1)
    await eventually_async(lambda: deaths == [1])


async def test_no_file_descriptor_is_leaked(child: subprocess.Popen[bytes]) -> None:
    before = open_descriptors()
    watch = ProcessWatch()
    deaths = []
    cancel = watch.watch(child.pid, lambda: deaths.append("given up"))
    cancel()
    cancel()
    watch.watch(child.pid, lambda: deaths.append("reused"), 1)
    watch.watch(child.pid, lambda: deaths.append("died"))
    child.kill()
    await eventually_async(lambda: "died" in deaths)
    watch.watch(os.getpid(), lambda: deaths.append("closed"))
    watch.close()
    assert open_descriptors() == before
    assert sorted(deaths) == ["died", "reused"]


async def test_cancelling_a_watch_twice_does_not_cancel_another_watch(child: subprocess.Popen[bytes]) -> None:
    watch = ProcessWatch()
    deaths = []
    cancel_first = watch.watch(child.pid, lambda: deaths.append("first"))
    cancel_first()
    watch.watch(child.pid, lambda: deaths.append("second"))  # reuses the same descriptor number
    cancel_first()
    child.kill()
    await eventually_async(lambda: deaths == ["second"])


def test_start_time_is_read_even_if_the_process_name_has_parentheses_and_spaces(tmp_path: Path) -> None:
    program = tmp_path / "a) b 1"
    program.symlink_to("/bin/sleep")
    with subprocess.Popen([program, "60"]) as process:
        started = process_start_time(process.pid)
        test_process_started = process_start_time(os.getpid())
        process.kill()
    assert started is not None
    assert test_process_started is not None
    assert started >= test_process_started
    assert process_start_time(process.pid) is None
