"""Faults of a whole host: frozen, CPUs busy, memory nearly full, or wall clock wrong. All of them can be undone."""

import contextlib
import os
import signal
import sys
from pathlib import Path

from tests.install import needs
from tests.lab.faults import cgroups, hogs
from tests.lab.network import ROOT, Host, LabFailed
from tests.lab.priority import set_cpu_share

MEMORY_BYTES = 1 << 30
"""The memory limit of a host with a memory hog. The coordinator, Postgres, the agent and the watchdog use about 0.3 GB of it."""
HOG_LIFETIME_S = 1800
"""A hog exits by itself after this time."""
CPU_UNIT = "cpu_hog"
MEMORY_UNIT = "memory_hog"
SIGSTOP_PASSES = 3


class HostFaults:
    """Injects and removes the faults of one host."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._freezer: cgroups.Freezer | None = None
        self._memory: cgroups.MemoryCgroup | None = None
        self._cpu: cgroups.CpuCgroup | None = None
        self._hogs: set[str] = set()
        self._limit_bytes = MEMORY_BYTES
        self.is_frozen = False

    def freeze(self) -> str:
        """Freeze every process on the host, and return a description of the method used."""
        self._freezer = cgroups.Freezer.for_host(self._host.name)
        self.is_frozen = True
        if self._freezer is not None:
            self._freezer.freeze(self._host.processes)
            return "by a cgroup, in one step"
        for _ in range(SIGSTOP_PASSES):
            self._signal_all(signal.SIGSTOP)
        return "by SIGSTOP, one process after another"

    def thaw(self) -> None:
        """Resume the host's processes if they are frozen."""
        if not self.is_frozen:
            return
        self.is_frozen = False
        if self._freezer is not None:
            self._freezer.thaw()
        elif self._host.is_up:
            self._signal_all(signal.SIGCONT)

    def _signal_all(self, signal_number: signal.Signals) -> None:
        for pid in self._host.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal_number)

    def start_cpu_hog(self, per_core: int) -> str:
        """Start `per_core` busy loops for each CPU core, and return a description."""
        loop_count = per_core * (os.cpu_count() or 1)
        set_cpu_share(reduced=True)
        self._start_hog(CPU_UNIT, ["cpu", str(loop_count), str(HOG_LIFETIME_S)])
        return f"{loop_count} busy loops{'' if self._cpu is not None else ', which take from the other hosts, too'}"

    def create_cgroups(self) -> None:
        """Give the host its own CPU and memory cgroups, if this machine permits. They apply to everything that starts on it later."""
        self._memory = cgroups.MemoryCgroup.for_host(self._host.name)
        self._cpu = cgroups.CpuCgroup.for_host(self._host.name)
        self._move_into_cgroups()

    def limit_cpu(self, cores: float | None) -> None:
        if self._cpu is None:
            raise LabFailed(f"{self._host.name} has no CPU cgroup")
        self._cpu.set_limit(cores)

    def _move_into_cgroups(self) -> None:
        for group in (self._memory, self._cpu):
            if group is not None:
                group.add_processes(self._host.processes)

    def start_memory_hog(self, share: float) -> str:
        """Use up this share of the host's memory limit, and return a description. Without a cgroup, allocate that share of MEMORY_BYTES."""
        if self._memory is None:
            target_bytes = int(share * MEMORY_BYTES)
            self._start_hog(MEMORY_UNIT, ["memory", str(target_bytes), str(HOG_LIFETIME_S)])
            return f"{target_bytes >> 20} MiB taken, without a limit: there is no memory cgroup to be had"
        # The kernel refuses a limit below the current usage. After a long soak test a host uses more than usual, mostly for WAL on its
        # tmpfs.
        self._limit_bytes = max(MEMORY_BYTES, int(self._memory.used_bytes / share))
        self._memory.set_limit(self._limit_bytes)
        self._start_hog(MEMORY_UNIT, ["memory", str(int(share * self._limit_bytes)), str(HOG_LIFETIME_S), str(self._memory.usage_file)])
        return f"{share:.0%} of a cgroup of {self._limit_bytes >> 20} MiB"

    def memory_used(self) -> float | None:
        """Return the share of the memory limit that is in use, or None if the host has no memory cgroup."""
        return None if self._memory is None else self._memory.used_bytes / self._limit_bytes

    def _start_hog(self, unit: str, args: list[str]) -> None:
        self._hogs.add(unit)
        command = [sys.executable, "-I", "-S", str(Path(hogs.__file__)), *args]
        self._host.start_unit(unit, command, Path("/dev/null"))

    def stop_hogs(self) -> None:
        """Stop the hogs and remove the memory limit."""
        if CPU_UNIT in self._hogs:
            set_cpu_share(reduced=False)
        for unit in sorted(self._hogs):
            self._host.stop_unit(unit)
        self._hogs.clear()
        if self._memory is not None:
            self._memory.set_limit(None)

    def on_crash(self) -> None:
        """Reset the state after the host has crashed, which also killed its hogs."""
        self.thaw()
        if CPU_UNIT in self._hogs:
            set_cpu_share(reduced=False)
        self._hogs.clear()

    def on_boot(self) -> None:
        """Remove the memory limit, and move the rebooted host into its cgroups."""
        if self._memory is not None:
            self._memory.set_limit(None)
        self._move_into_cgroups()


class FakeWallClock:
    """The wall clock that one host's agent and watchdog see: the machine's clock plus an offset. The other clocks are unaffected."""

    def __init__(self, file: Path) -> None:
        library = needs.find(needs.FAKETIME)
        if library is None:
            raise LabFailed(f"{needs.PARTS[needs.FAKETIME].left_out} ({needs.PARTS[needs.FAKETIME].hint})")
        self._file = file
        self.environment = {
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(file),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # otherwise a Python thread that waits for the GIL spins, which is 20 times slower
            "PYTHONPATH": f"{Path(__file__).with_name('stepped_clock')}:{ROOT}",
        }
        self.step(0.0)

    def step(self, by_s: float) -> None:
        """Set the host's wall clock to `by_s` seconds ahead of the real clock."""
        temporary = self._file.with_suffix(".new")
        temporary.write_text(f"{by_s:+.0f}\n", encoding="ascii")
        temporary.replace(self._file)
