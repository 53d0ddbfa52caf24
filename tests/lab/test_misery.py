"""Each host fault has its effect: freezing, CPU and memory hogs, a full disk, and a moved clock."""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.install import needs
from tests.lab import disks, hogs
from tests.lab.misery import MEMORY_BYTES, Clock, Misery
from tests.lab.network import Host, Network, why_impossible
from tests.plugins.left_out import left_out, require_part
from tests.polling import eventually

ROOT = Path(__file__).resolve().parents[2]
COUNT = """
import time
while True:
    print(time.monotonic_ns(), flush=True)
    time.sleep(0.01)
"""
FILL = """
import os, subprocess, sys
from pathlib import Path
from tests.lab import disks, hogs
folder = Path(sys.argv[1])
disks.own_mounts()
disks.mount_small(folder, 4 << 20, 0o755)
taken = disks.fill(folder)
free = os.statvfs(folder).f_bavail
try:
    (folder / "x").write_bytes(b"x" * 4096)
    wrote = True
except OSError as error:
    wrote = error.errno
disks.empty(folder)
(folder / "y").write_bytes(b"y" * 4096)
disks.unmount(folder)
print(taken, free, wrote, list(folder.iterdir()))
"""


@pytest.fixture
def host() -> Iterator[Host]:
    if why := why_impossible():
        left_out(why, "run as root on Linux with iproute2 and nftables")
    with Network() as network:
        yield network.add("h1", 11)


def cpu_s(host: Host) -> float:
    """Return the CPU time that all processes on the host have used so far."""
    fields = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in host.processes()]
    return sum(int(each[11]) + int(each[12]) for each in fields) / 100


def test_a_frozen_host_stands_still_goes_on_and_can_be_killed(host: Host, tmp_path: Path) -> None:
    misery = Misery(host)
    log = tmp_path / "log"
    host.keep("counter", [sys.executable, "-c", COUNT], log)
    eventually(lambda: log.exists() and len(log.read_text().splitlines()) > 5, 5, "the counter runs")
    misery.freeze()
    assert misery.is_frozen
    before = log.read_text()
    time.sleep(0.3)
    assert log.read_text() == before
    misery.thaw()
    eventually(lambda: len(log.read_text()) > len(before), 5, "the counter runs again")
    misery.freeze()
    host.crash()
    misery.gone()
    assert not misery.is_frozen
    host.boot()
    host.keep("counter", [sys.executable, "-c", COUNT], tmp_path / "second")
    eventually(lambda: (tmp_path / "second").exists() and (tmp_path / "second").read_text(), 5, "the rebooted host is not frozen")


def test_busy_loops_take_processor_time_until_relieved(host: Host) -> None:
    misery = Misery(host)
    misery.enclose()
    misery.burn(1)
    eventually(lambda: cpu_s(host) > 0.5, 20, "the busy loops run")
    misery.relieve()
    eventually(lambda: host.processes() == (host.space.pid,), 10, "the busy loops have exited")


def test_memory_is_taken_up_to_its_share_and_given_back(host: Host) -> None:
    misery = Misery(host)
    misery.enclose()
    said = misery.fill_memory(0.5)
    if misery.memory_used() is None:
        assert "without a limit" in said
        left_out("a memory cgroup of its own, to see it fill", "run as root where the version 1 controller is mounted")
    assert f"of a cgroup of {MEMORY_BYTES >> 20} MiB" in said
    eventually(lambda: (misery.memory_used() or 0) > 0.48, 30, "the memory is in use")
    assert (misery.memory_used() or 0) < 0.56
    misery.relieve()
    eventually(lambda: (misery.memory_used() or 0) < 0.1, 10, "the memory is released")


def test_a_host_that_uses_more_than_the_limit_already_keeps_some_room(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    misery = Misery(host)
    misery.enclose()
    if misery.memory_used() is None:
        left_out("a memory cgroup of its own, to see it fill", "run as root where the version 1 controller is mounted")
    host.keep("other", [sys.executable, "-I", "-S", hogs.__file__, "memory", str(64 << 20), "60"], Path("/dev/null"))
    eventually(lambda: (misery.memory_used() or 0) > (64 << 20) / MEMORY_BYTES, 30, "the memory is in use")
    monkeypatch.setattr("tests.lab.misery.MEMORY_BYTES", 16 << 20)
    assert "90% of a cgroup of" in misery.fill_memory(0.9)
    assert 0.8 < (misery.memory_used() or 0) < 1


def test_a_small_disk_is_full_for_whoever_writes_and_nobody_else_sees_it(tmp_path: Path) -> None:
    if why := why_impossible():
        left_out(why, "run as root on Linux with iproute2 and nftables")
    done = subprocess.run([sys.executable, "-c", FILL, str(tmp_path)], check=False, capture_output=True, text=True, cwd=ROOT)
    assert done.returncode == 0, done.stderr
    taken, free, wrote, rest = done.stdout.strip().split(" ", 3)
    assert 3 << 20 < int(taken) <= 4 << 20
    assert free == "0"
    assert wrote == "28"  # no space left on device
    assert rest == "[]"
    assert not list(tmp_path.iterdir())
    assert str(tmp_path) not in Path("/proc/self/mountinfo").read_text()
    assert disks.BALLAST


READ_CLOCKS = "import time; time.sleep(0.001); print(time.time(), time.monotonic(), time.clock_gettime(time.CLOCK_BOOTTIME))"


@pytest.mark.parametrize("by_s", [3600.0, -3600.0])
def test_a_clock_that_is_moved_is_the_wall_clock_alone(tmp_path: Path, by_s: float) -> None:
    require_part(needs.FAKETIME)
    clock = Clock(tmp_path / "clock")
    for moved_s in (0.0, by_s):
        clock.step(moved_s)
        done = subprocess.run([sys.executable, "-c", READ_CLOCKS], check=True, capture_output=True, text=True, env=clock.environment)
        wall_s, monotonic_s, boot_s = map(float, done.stdout.split())
        assert abs(wall_s - time.time() - moved_s) < 10
        assert abs(monotonic_s - time.monotonic()) < 10
        assert abs(boot_s - time.clock_gettime(time.CLOCK_BOOTTIME)) < 10


TWO_BUSY_THREADS = """
import resource, threading
def work():
    for number in range(1_000_000):
        number * number
threads = [threading.Thread(target=work) for _ in range(2)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw)
"""


def test_threads_under_a_moved_clock_take_turns_as_elsewhere(tmp_path: Path) -> None:
    """Threads normally switch some tens of times a second.

    An agent whose threads spun for the GIL missed its deadline on a busy machine.
    """
    require_part(needs.FAKETIME)
    done = subprocess.run(
        [sys.executable, "-c", TWO_BUSY_THREADS], check=True, capture_output=True, text=True, env=Clock(tmp_path / "clock").environment
    )
    assert int(done.stdout) < 5_000
