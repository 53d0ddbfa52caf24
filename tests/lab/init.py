"""The init process of a lab host. It keeps units running, reaps orphans, and exits with the lab.

It is process 1 of a PID namespace, so everything on the host dies with it. That implements `host_down`, and ensures that a killed lab
leaves no processes behind. It reads requests from standard input, one JSON object per line, and exits when that is closed. It reports
events on standard output. It imports only the standard library, because every host runs one.

Each request has a `token`, which the reply repeats. The requests are:

- {"do": "keep", "name", "command", "log", "environment", "restart"} starts a unit. With `restart`, the unit is restarted 100 ms after it
  exits, as systemd would do.
- {"do": "hold", "name", "signal"} stops a unit without restarting it.
- {"do": "signal", "name", "signal"} sends a signal to the unit's main process.

It differs from systemd with the units of config/systemd, which the hosts of tests/lab/installation/debian run:

- Units run as root with all capabilities, not as postgres with two, and get no limits, priority, OOM score or control group of their own.
- Nothing waits for Type=notify, so the agent can start before its watchdog is ready. There is no WatchdogSec to replace a frozen watchdog.
- A unit is also restarted after the exit codes 64 and 78. A stop has no timeout, and no ExecStop that announces a shutdown to the agent.
"""

import contextlib
import ctypes
import json
import os
import select
import signal
import sys
import time
from dataclasses import dataclass, field

RESTART_PAUSE_S = 0.1
MS_BIND = 0x1000
MS_REC = 0x4000
MS_PRIVATE = 1 << 18
NEW_NAMESPACES = 0x40000000 | 0x20000000 | 0x08000000 | 0x04000000 | 0x00020000
"""The network, PID, IPC, UTS and mount namespaces."""
LIBC = ctypes.CDLL(None, use_errno=True)
HANDLED_SIGNALS = (signal.SIGCHLD, signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@dataclass
class Unit:
    """One supervised program. `restart_at_s` is the time of its next restart, if one is pending."""

    name: str
    command: list[str]
    log: str
    environment: dict[str, str] = field(default_factory=dict)
    should_restart: bool = True
    pid: int | None = None
    restart_at_s: float | None = None


class Init:
    """The supervisor's main loop."""

    def __init__(self) -> None:
        self.units: dict[str, Unit] = {}
        self._wakeup_fd, write_fd = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        for signal_number in HANDLED_SIGNALS:
            signal.signal(signal_number, lambda *_: None)
        signal.set_wakeup_fd(write_fd)
        self._input = b""

    def run(self) -> None:
        while True:
            now_s = time.monotonic()
            restart_times = [unit.restart_at_s for unit in self.units.values() if unit.restart_at_s is not None]
            timeout_s = max(0.0, min(restart_times) - now_s) if restart_times else None
            readable, _, _ = select.select([0, self._wakeup_fd], [], [], timeout_s)
            if self._wakeup_fd in readable:
                os.read(self._wakeup_fd, 4096)
            self._reap()
            if 0 in readable and not self._read_requests():
                return
            self._restart_due()

    def _read_requests(self) -> bool:
        data = os.read(0, 65536)
        self._input += data
        *lines, self._input = self._input.split(b"\n")
        for line in lines:
            self._handle_request(json.loads(line))
        return bool(data)

    def _handle_request(self, request: dict[str, object]) -> None:
        name = str(request.get("name", ""))
        if request["do"] == "keep":
            self._stop(name, signal.SIGKILL)
            self.units[name] = Unit(name, request["command"], request["log"], request["environment"], request["restart"])  # type: ignore[arg-type]
            self._start(self.units[name])
        elif request["do"] == "hold":
            self._stop(name, int(request["signal"]))  # type: ignore[call-overload]
        elif request["do"] == "signal":
            self._signal(name, int(request["signal"]))  # type: ignore[call-overload]
        unit = self.units.get(name)
        emit({"did": request["do"], "name": name, "pid": unit.pid if unit else None, "token": request.get("token")})

    def _start(self, unit: Unit) -> None:
        unit.restart_at_s = None
        actions = [
            (os.POSIX_SPAWN_OPEN, 0, "/dev/null", os.O_RDONLY, 0),
            (os.POSIX_SPAWN_OPEN, 1, unit.log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644),
            (os.POSIX_SPAWN_DUP2, 1, 2),
        ]
        environment = {**os.environ, **unit.environment}
        command = ["setsid", *unit.command]  # conda-forge's Python has no option for that
        unit.pid = os.posix_spawnp(command[0], command, environment, file_actions=actions, setsigdef=HANDLED_SIGNALS)
        emit({"started": unit.name, "pid": unit.pid, "at_ns": time.clock_gettime_ns(time.CLOCK_BOOTTIME)})

    def _stop(self, name: str, signal_number: int) -> None:
        unit = self.units.get(name)
        if unit is None:
            return
        unit.should_restart = False
        unit.restart_at_s = None
        self._signal(name, signal.SIGCONT)
        self._signal(name, signal_number)

    def _signal(self, name: str, signal_number: int) -> None:
        unit = self.units.get(name)
        if unit is not None and unit.pid is not None:
            os.kill(unit.pid, signal_number)

    def _reap(self) -> None:
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            for unit in self.units.values():
                if unit.pid == pid:
                    self._on_exit(unit, status)

    def _on_exit(self, unit: Unit, status: int) -> None:
        emit({"ended": unit.name, "status": os.waitstatus_to_exitcode(status), "at_ns": time.clock_gettime_ns(time.CLOCK_BOOTTIME)})
        unit.pid = None
        unit.restart_at_s = time.monotonic() + RESTART_PAUSE_S if unit.should_restart else None

    def _restart_due(self) -> None:
        for unit in self.units.values():
            if unit.restart_at_s is not None and unit.restart_at_s <= time.monotonic():
                self._start(unit)


def emit(message: dict[str, object]) -> None:
    """Send one message to the lab."""
    os.write(1, json.dumps(message).encode() + b"\n")


def enter_new_namespaces() -> int:
    """Create new namespaces and fork their process 1. Like fork, return 0 in the child and the child's pid in the parent."""
    if LIBC.unshare(NEW_NAMESPACES) != 0:
        raise OSError(ctypes.get_errno(), "new namespaces")
    pid = os.fork()
    if pid == 0:
        _mount(b"none", b"/", None, MS_REC | MS_PRIVATE)
        _mount(b"proc", b"/proc", b"proc", 0)
    return pid


def _mount(source: bytes, target: bytes, kind: bytes | None, flags: int) -> None:
    if LIBC.mount(source, target, kind, flags, None) != 0:
        raise OSError(ctypes.get_errno(), f"mounting {target.decode()}")


def main() -> int:
    """Fork the init process of the new namespaces, which runs until standard input is closed. The parent reports its pid and waits."""
    _, host_name, boot_id_file = sys.argv
    if pid := enter_new_namespaces():
        emit({"inside": host_name, "pid": pid})
        os.waitpid(pid, 0)
        return 0
    with contextlib.suppress(OSError), open("/proc/sys/kernel/ns_last_pid", "w", encoding="ascii") as last_pid:  # noqa: PTH123 (no pathlib here)
        # Use other pids after each boot, so that a stale lock file names no running process.
        last_pid.write(str(1000 + int.from_bytes(os.urandom(2), "big") // 3))
    with open("/proc/sys/net/ipv4/ip_forward", "w", encoding="ascii") as ip_forward:  # noqa: PTH123 (no pathlib here)
        ip_forward.write(
            "0"
        )  # a new namespace inherits the machine's setting, which Docker enables, but a lab host must not forward packets
    LIBC.sethostname(host_name.encode(), len(host_name))
    _mount(boot_id_file.encode(), b"/proc/sys/kernel/random/boot_id", None, MS_BIND)
    emit({"ready": host_name})
    Init().run()
    return 0


if __name__ == "__main__":
    sys.exit(main())
