"""Each host fault has its effect: freezing, CPU and memory hogs, a full disk, and a moved clock."""

import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.toolkit.system.processes import cpu_time_s, stat_fields
from tests.features import require_hosts
from tests.install import needs
from tests.lab.faults import disks, hogs
from tests.lab.faults.host_faults import MEMORY_BYTES, FakeWallClock, HostFaults
from tests.lab.network import Host, Network
from tests.plugins.left_out import left_out, require_part
from tests.polling import eventually

pytestmark = pytest.mark.extended

ROOT = Path(__file__).resolve().parents[3]
COUNTER_SCRIPT = """
import time
while True:
    print(time.monotonic_ns(), flush=True)
    time.sleep(0.01)
"""
FILL_DISK_SCRIPT = """
import os, subprocess, sys
from pathlib import Path
from tests.lab.faults import disks, hogs
folder = Path(sys.argv[1])
disks.unshare_mounts()
disks.mount_small(folder, 4 << 20, 0o755)
taken = disks.fill(folder)
free = os.statvfs(folder).f_bavail
try:
    (folder / "x").write_bytes(b"x" * 4096)
    wrote = True
except OSError as error:
    wrote = error.errno
disks.remove_filler(folder)
(folder / "y").write_bytes(b"y" * 4096)
disks.unmount(folder)
print(taken, free, wrote, list(folder.iterdir()))
"""


@pytest.fixture
def host() -> Iterator[Host]:
    require_hosts()
    with Network() as network:
        yield network.add("h1", 11)


def cpu_s(host: Host) -> float:
    """Return the CPU time that all processes on the host have used so far."""
    return sum(cpu_time_s(stat_fields(pid)) for pid in host.processes())


def test_frozen_host_stops_running_and_can_be_thawed_or_crashed(host: Host, tmp_path: Path) -> None:
    faults = HostFaults(host)
    log = tmp_path / "log"
    host.start_unit("counter", [sys.executable, "-c", COUNTER_SCRIPT], log)
    eventually(lambda: log.exists() and len(log.read_text().splitlines()) > 5, 5, "the counter runs")
    faults.freeze()
    assert faults.is_frozen
    before = log.read_text()
    time.sleep(0.3)
    assert log.read_text() == before
    faults.thaw()
    eventually(lambda: len(log.read_text()) > len(before), 5, "the counter runs again")
    faults.freeze()
    host.crash()
    faults.on_crash()
    assert not faults.is_frozen
    host.boot()
    host.start_unit("counter", [sys.executable, "-c", COUNTER_SCRIPT], tmp_path / "second")
    eventually(lambda: (tmp_path / "second").exists() and (tmp_path / "second").read_text(), 5, "the rebooted host is not frozen")


def test_cpu_hog_uses_cpu_time_until_it_is_stopped(host: Host) -> None:
    faults = HostFaults(host)
    faults.create_cgroups()
    faults.start_cpu_hog(1)
    eventually(lambda: cpu_s(host) > 0.5, 20, "the busy loops run")
    faults.stop_hogs()
    eventually(lambda: host.processes() == (host.namespaces.pid,), 10, "the busy loops have exited")


def test_memory_hog_uses_its_share_and_releases_it(host: Host) -> None:
    faults = HostFaults(host)
    faults.create_cgroups()
    description = faults.start_memory_hog(0.5)
    if faults.memory_used() is None:
        assert "without a limit" in description
        left_out("a memory cgroup of its own, to see it fill", "run as root where the version 1 controller is mounted")
    assert f"of a cgroup of {MEMORY_BYTES >> 20} MiB" in description
    eventually(lambda: (faults.memory_used() or 0) > 0.48, 30, "the memory is in use")
    assert (faults.memory_used() or 0) < 0.56
    faults.stop_hogs()
    eventually(lambda: (faults.memory_used() or 0) < 0.1, 10, "the memory is released")


def test_memory_limit_is_raised_if_the_host_already_uses_more(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    faults = HostFaults(host)
    faults.create_cgroups()
    if faults.memory_used() is None:
        left_out("a memory cgroup of its own, to see it fill", "run as root where the version 1 controller is mounted")
    host.start_unit("other", [sys.executable, "-I", "-S", hogs.__file__, "memory", str(64 << 20), "60"], Path("/dev/null"))
    eventually(lambda: (faults.memory_used() or 0) > (64 << 20) / MEMORY_BYTES, 30, "the memory is in use")
    monkeypatch.setattr("tests.lab.faults.host_faults.MEMORY_BYTES", 16 << 20)
    assert "90% of a cgroup of" in faults.start_memory_hog(0.9)
    assert 0.8 < (faults.memory_used() or 0) < 1


def test_filled_disk_refuses_writes_and_is_invisible_outside_the_lab(tmp_path: Path) -> None:
    require_hosts()
    result = subprocess.run([sys.executable, "-c", FILL_DISK_SCRIPT, str(tmp_path)], check=False, capture_output=True, text=True, cwd=ROOT)
    assert result.returncode == 0, result.stderr
    written_bytes, free_blocks, write_result, remaining_files = result.stdout.strip().split(" ", 3)
    assert 3 << 20 < int(written_bytes) <= 4 << 20
    assert free_blocks == "0"
    assert write_result == "28"  # no space left on device
    assert remaining_files == "[]"
    assert not list(tmp_path.iterdir())
    assert str(tmp_path) not in Path("/proc/self/mountinfo").read_text()
    assert disks.FILLER_FILE


READ_CLOCKS = "import time; time.sleep(0.001); print(time.time(), time.monotonic(), time.clock_gettime(time.CLOCK_BOOTTIME))"


@pytest.mark.parametrize("by_s", [3600.0, -3600.0])
def test_clock_step_moves_only_the_wall_clock(tmp_path: Path, by_s: float) -> None:
    require_part(needs.FAKETIME)
    clock = FakeWallClock(tmp_path / "clock")
    for moved_s in (0.0, by_s):
        clock.step(moved_s)
        result = subprocess.run([sys.executable, "-c", READ_CLOCKS], check=True, capture_output=True, text=True, env=clock.environment)
        wall_s, monotonic_s, boot_s = map(float, result.stdout.split())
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


def test_threads_do_not_spin_under_a_moved_clock(tmp_path: Path) -> None:
    """Threads normally switch some tens of times a second.

    An agent whose threads spun for the GIL missed its deadline on a busy machine.
    """
    require_part(needs.FAKETIME)
    result = subprocess.run(
        [sys.executable, "-c", TWO_BUSY_THREADS],
        check=True,
        capture_output=True,
        text=True,
        env=FakeWallClock(tmp_path / "clock").environment,
    )
    assert int(result.stdout) < 5_000
