"""Measures the watchdog's fencing latency repeatedly, on a host whose CPUs are busy and whose memory is nearly full.

The agent is frozen, so it stops extending the deadline, which the watchdog reports. The latency runs from that deadline until every
Postgres process is stopped or gone, as seen from outside, so it includes the delay of this measuring process. One host is sufficient.
"""

import os
import socket
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from agent.demo.throwaway_postgres import processes_in
from agent.watchdog.protocol import SOCKET_FILE, GroupReport, Report, Status, decode_reply, encode
from tests.lab.host import LabHost
from tests.lab.lab import Lab, ProgressCallback
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import LabFailed
from tests.lab.scenario import parse
from tests.process_state import process_state

SCENARIO = """
about: A single member that is fenced by its watchdog.
hosts: {h1: {}}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 500ms}}
steps:
  - {at: 0s, fault: cpu_hog, host: h1}
  - {at: 0s, fault: memory_hog, host: h1, share: 90%}
"""
LIMIT_MS = 500.0
MEMORY_SHARE = 0.9
MIN_MEMORY_SHARE = 0.86
"""The memory usage to reach before the first fence. It is below MEMORY_SHARE, because the hog yields a little to other processes."""
LOOPS_PER_CORE = 2
RECOVERY_TIMEOUT_S = 90.0
STEP_TIMEOUT_S = 20.0
POLL_S = 0.001
MAX_REPLY_BYTES = 1 << 16


@dataclass
class FenceLatencies:
    """The measurements of each fence. `after_ms` runs from the deadline until no process of Postgres runs."""

    load: str = ""
    after_ms: list[float] = field(default_factory=list)
    memory_used: list[float] = field(default_factory=list)

    @property
    def in_time_count(self) -> int:
        return sum(0 <= latency_ms <= LIMIT_MS for latency_ms in self.after_ms)

    @property
    def ok(self) -> bool:
        return bool(self.after_ms) and self.in_time_count == len(self.after_ms)


def run(times: int, on_progress: ProgressCallback, coordinator: str | None = None) -> FenceLatencies:
    """Measure `times` fences. Raise LabFailed if the lab itself fails."""
    fences = FenceLatencies()
    with Lab(parse(SCENARIO, "the fences' own scenario"), on_progress, coordinator=coordinator) as lab:
        lab.start()
        host = lab.hosts["h1"]
        fences.load = f"{host.faults.start_cpu_hog(LOOPS_PER_CORE)}, {host.faults.start_memory_hog(MEMORY_SHARE)}"
        lab.progress(fences.load)
        _wait(lambda: (host.faults.memory_used() or 1.0) >= MIN_MEMORY_SHARE, RECOVERY_TIMEOUT_S, "the memory is used")
        for number in range(1, times + 1):
            _wait(lambda: lab.is_healthy() and _report_if_armed(host) is not None, RECOVERY_TIMEOUT_S, "the group is healthy again")
            try:
                _measure_once(host, fences)
            except LabFailed as error:
                raise LabFailed(f"{error}\n{lab.log_tails()}") from None
            lab.progress(f"fence {number}: {fences.after_ms[-1]:.1f} ms after the deadline, memory {fences.memory_used[-1]:.0%}")
            host.thaw()
    return fences


def _measure_once(host: LabHost, fences: FenceLatencies) -> None:
    host.freeze("agent")
    _wait(lambda: _agent_process_state(host) == "T", STEP_TIMEOUT_S, "the agent is frozen")
    armed = _report_if_armed(host)
    if armed is None:
        raise LabFailed("the watchdog had no deadline when the agent was frozen")
    fences.memory_used.append(round(host.faults.memory_used() or 0.0, 3))
    stopped_ns = _wait_until_postgres_stops(host, armed.boot_ns)
    _wait(lambda: _watchdog_report(host).phase == "suspended", STEP_TIMEOUT_S, "the watchdog reports the suspension")
    fences.after_ms.append(round((stopped_ns - armed.boot_ns) / 1e6, 1))


def _agent_process_state(host: LabHost) -> str:
    for pid in host.host.processes():
        args = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        if args[1:4] == [b"-m", b"agent", b"agent"]:
            return process_state(pid)
    return ""


def _wait_until_postgres_stops(host: LabHost, deadline_ns: int) -> int:
    """Wait until every Postgres process is stopped or gone, and return that time. Listing them is slow, so only known ones are polled."""
    assert host.server is not None
    running: list[int] = []
    stopped_ns = now_ns()
    while now_ns() < deadline_ns + int(STEP_TIMEOUT_S * 1e9):
        if not running and not (running := _running(processes_in(host.server.data_dir))):
            return stopped_ns
        time.sleep(POLL_S)
        running = _running(running)
        stopped_ns = now_ns()
    raise LabFailed(f"Postgres still runs {STEP_TIMEOUT_S:g} s after the deadline")


def _running(pids: Iterable[int]) -> list[int]:
    return [pid for pid in pids if process_state(pid) not in {"T", "Z", "X", ""}]


def _report_if_armed(host: LabHost) -> GroupReport | None:
    report = _watchdog_report(host)
    return report if report.phase == "armed" else None


def _watchdog_report(host: LabHost) -> GroupReport:
    """Return the watchdog's report on its only group."""
    directory_fd = os.open(host.state_dir / host.name, os.O_PATH | os.O_DIRECTORY)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
            connection.settimeout(STEP_TIMEOUT_S)
            connection.connect(f"/proc/self/fd/{directory_fd}/{SOCKET_FILE}")
            connection.send(encode(Status()))
            reply = decode_reply(connection.recv(MAX_REPLY_BYTES))
    finally:
        os.close(directory_fd)
    if not isinstance(reply, Report) or len(reply.groups) != 1:
        raise LabFailed(f"unexpected reply from the watchdog: {reply}")
    return reply.groups[0]


def _wait(condition: Callable[[], object], timeout_s: float, description: str) -> None:
    deadline_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline_s:
            raise LabFailed(f"not within {timeout_s:g} s: {description}")
        time.sleep(0.02)


def format_latencies(fences: FenceLatencies) -> str:
    """Format all measurements as text."""
    lines = [f"{fences.load}; at least {min(fences.memory_used, default=0):.0%} of it used"]
    lines += [f"fence {number:>3}{after_ms:9.1f} ms after the deadline" for number, after_ms in enumerate(fences.after_ms, 1)]
    return "\n".join([*lines, f"{fences.in_time_count} of {len(fences.after_ms)} within {LIMIT_MS:g} ms"])
