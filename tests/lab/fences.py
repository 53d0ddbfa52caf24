"""Measures the watchdog's fencing latency repeatedly, on a host whose CPUs are busy and whose memory is nearly full.

The agent is frozen, so it stops extending the deadline, which the watchdog reports. The latency runs from that deadline until the last
Postgres process is gone, as seen from outside, so it includes the delay of this measuring process. A group of one host is sufficient.
"""

from __future__ import annotations

import os
import select
import socket
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from agent.demo.throwaway_postgres import processes_in
from agent.watchdog.protocol import SOCKET_FILE, GroupReport, Report, Status, decode_reply, encode
from tests.lab.host import LabHost
from tests.lab.lab import Lab, Say
from tests.lab.network import LabFailed
from tests.lab.scenario import parse
from tests.lab.wire import now_ns

SCENARIO = """
about: A single member that is fenced by its watchdog.
hosts: {h1: {}}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 500ms}}
steps:
  - {at: 0s, fault: cpu_hog, host: h1}
  - {at: 0s, fault: memory_hog, host: h1, share: 90%}
"""
LIMIT_MS = 500.0
SHARE = 0.9
FULL_SHARE = 0.86
"""The memory usage to reach before the first fence. It is below MEMORY_SHARE, because the hog yields a little to other processes."""
PER_CORE = 2
WHOLE_S = 90.0
LATEST_S = 20.0
LARGEST_ANSWER = 1 << 16


@dataclass
class Fences:
    """The measurements of each fence.

    `after_ms` runs from the deadline until the last process is gone. `took_ms` is the duration of the kill as the watchdog reports it.
    """

    load: str = ""
    after_ms: list[float] = field(default_factory=list)
    took_ms: list[float] = field(default_factory=list)
    memory_used: list[float] = field(default_factory=list)

    @property
    def in_time(self) -> int:
        return sum(0 <= each <= LIMIT_MS for each in self.after_ms)

    @property
    def ok(self) -> bool:
        return bool(self.after_ms) and self.in_time == len(self.after_ms)


def run(times: int, say: Say) -> Fences:
    """Measure `times` fences. Raise LabFailed if the lab itself fails."""
    fences = Fences()
    with Lab(parse(SCENARIO, "the fences' own scenario"), say) as lab:
        lab.start()
        host = lab.hosts["h1"]
        fences.load = f"{host.misery.burn(PER_CORE)}, {host.misery.fill_memory(SHARE)}"
        lab.progress(fences.load)
        _wait(lambda: (host.misery.memory_used() or 1.0) >= FULL_SHARE, WHOLE_S, "the memory is used")
        for number in range(1, times + 1):
            _wait(lambda: lab.is_whole() and _armed(host) is not None, WHOLE_S, "the group is healthy again")
            try:
                _one(host, fences)
            except LabFailed as error:
                raise LabFailed(f"{error}\n{lab.last_words()}") from None
            lab.progress(f"fence {number}: {fences.after_ms[-1]:.1f} ms after the deadline, memory {fences.memory_used[-1]:.0%}")
            host.thaw()
    return fences


def _one(host: LabHost, fences: Fences) -> None:
    host.freeze("agent")
    _wait(lambda: _state(host) == "T", LATEST_S, "the agent is frozen")
    armed = _armed(host)
    if armed is None:
        raise LabFailed("the watchdog had no deadline when the agent was frozen")
    fences.memory_used.append(round(host.misery.memory_used() or 0.0, 3))
    gone_ns = _gone_ns(host, armed.boot_ns)
    fences.after_ms.append(round((gone_ns - armed.boot_ns) / 1e6, 1))
    _wait(lambda: _report(host).fences > armed.fences, LATEST_S, "the watchdog counts its fence")
    fences.took_ms.append(_report(host).last_fence_ms)


def _state(host: LabHost) -> str:
    """Return the agent's process state from /proc, such as "T" for stopped."""
    for pid in host.host.processes():
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        if words[1:4] == [b"-m", b"agent", b"agent"]:
            return Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[0]
    return ""


def _gone_ns(host: LabHost, deadline_ns: int) -> int:
    """Wait until no Postgres process is left, and return that time."""
    assert host.server is not None
    while now_ns() < deadline_ns + int(LATEST_S * 1e9):
        pids = processes_in(host.server.data_dir)
        if not pids:
            return now_ns()
        with ExitStack() as stack:
            handles = [handle for pid in pids if (handle := _handle(pid)) is not None]
            poll = select.poll()
            for handle in handles:
                stack.callback(os.close, handle)
                poll.register(handle, select.POLLIN)
            if handles:  # otherwise all of them exited since they were listed
                poll.poll(LATEST_S * 1000)
    raise LabFailed(f"Postgres still runs {LATEST_S:g} s after the deadline")


def _handle(pid: int) -> int | None:
    try:
        return os.pidfd_open(pid)
    except ProcessLookupError:
        return None


def _armed(host: LabHost) -> GroupReport | None:
    report = _report(host)
    return report if report.phase == "armed" else None


def _report(host: LabHost) -> GroupReport:
    """Return the watchdog's report on its only group."""
    folder = os.open(host.state_dir / host.name, os.O_PATH | os.O_DIRECTORY)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
            connection.settimeout(LATEST_S)
            connection.connect(f"/proc/self/fd/{folder}/{SOCKET_FILE}")
            connection.send(encode(Status()))
            answer = decode_reply(connection.recv(LARGEST_ANSWER))
    finally:
        os.close(folder)
    if not isinstance(answer, Report) or len(answer.groups) != 1:
        raise LabFailed(f"unexpected reply from the watchdog: {answer}")
    return answer.groups[0]


def _wait(condition: Callable[[], object], within_s: float, what: str) -> None:
    deadline_s = time.monotonic() + within_s
    while not condition():
        if time.monotonic() > deadline_s:
            raise LabFailed(f"not within {within_s:g} s: {what}")
        time.sleep(0.02)


def in_words(fences: Fences) -> str:
    """Format all measurements as text."""
    lines = [f"{fences.load}; at least {min(fences.memory_used, default=0):.0%} of it used"]
    both = zip(fences.after_ms, fences.took_ms, strict=True)
    lines += [
        f"fence {number:>3}{after:9.1f} ms after the deadline{took:9.1f} ms of killing" for number, (after, took) in enumerate(both, 1)
    ]
    return "\n".join([*lines, f"{fences.in_time} of {len(fences.after_ms)} within {LIMIT_MS:g} ms"])
