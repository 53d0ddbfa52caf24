"""Stands in for systemd on a lab's Debian host, where it cannot be process 1: starts and keeps what the installed units say.

It knows the keys that quorate's units use; one that it does not know is an error, so that the test cannot pass without it. Debian's own
template for Postgres it hands on to the program that this one names.
"""

from __future__ import annotations

import contextlib
import os
import pwd
import resource
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

FOLDERS = (Path("/etc/systemd/system"), Path("/lib/systemd/system"))
STATE = Path("/run/stand-in")
ENABLED = Path("/etc/systemd/system/multi-user.target.wants")
READY_S = int(os.environ.get("READY_S", "60"))
LIMITS = {"LimitMEMLOCK": resource.RLIMIT_MEMLOCK, "LimitRTPRIO": resource.RLIMIT_RTPRIO, "LimitNOFILE": resource.RLIMIT_NOFILE}
OURS = {
    *("Type", "ExecStart", "ExecReload", "Environment", "User", "Group", "StateDirectory", "StateDirectoryMode", "Restart", "RestartSec"),
    *("KillMode", "AmbientCapabilities", "CapabilityBoundingSet", "NoNewPrivileges", "OOMScoreAdjust", "TimeoutStopSec", *LIMITS),
    *("RuntimeDirectory", "RuntimeDirectoryPreserve"),
}
NOT_HERE = {"OOMPolicy", "TasksMax", "WatchdogSec"}
"""They need systemd's own control groups, or its patience."""


class Unit:
    """One service."""

    def __init__(self, name: str) -> None:
        self.name = name.removesuffix(".service")
        file = next((path for folder in FOLDERS if (path := folder / f"{self.name}.service").is_file()), None)
        if file is None:
            sys.exit(f"Failed: Unit {self.name}.service not found.")
        more = sorted(FOLDERS[0].glob(f"{self.name.partition('-')[0]}-.service.d/*.conf"))
        text = "".join(each.read_text(encoding="utf-8") for each in (file, *more)).replace("%H", socket.gethostname())
        section, self.keys = "", dict[str, str]()
        for line in text.splitlines():
            if line.startswith("["):
                section = line
            elif section == "[Service]" and line and not line.startswith("#"):
                key, _, value = line.partition("=")
                if key not in OURS | NOT_HERE:
                    sys.exit(f"{file}: this stand-in does not know {key}=")
                self.keys[key] = value
        self.flag, self.note = STATE / f"{self.name}.wanted", STATE / f"{self.name}.pid"

    @property
    def pid(self) -> int:
        """Of the service itself; 0: it does not run."""
        with contextlib.suppress(OSError, ValueError):
            pid = int(self.note.read_text(encoding="ascii"))
            os.kill(pid, 0)
            return pid
        return 0

    def start(self) -> None:
        """Return when it says that it is ready."""
        if self.flag.exists():
            return
        mine = str(time.monotonic_ns())
        self.flag.write_text(mine, encoding="ascii")
        ready = STATE / f"{self.name}.ready"
        ready.unlink(missing_ok=True)
        if os.fork() == 0:
            os.setsid()
            with Path(f"/var/log/{self.name}.log").open("ab", buffering=0) as log:
                for number, handle in enumerate((os.open(os.devnull, os.O_RDONLY), log.fileno(), log.fileno())):
                    os.dup2(handle, number)
            self._keep(ready, mine)
            os._exit(0)
        deadline = time.monotonic() + READY_S
        while not ready.exists():
            if time.monotonic() > deadline:
                sys.exit(f"Job for {self.name}.service failed: it is not ready. See /var/log/{self.name}.log")
            time.sleep(0.05)

    def stop(self) -> None:
        """End it for good."""
        self.flag.unlink(missing_ok=True)
        self.signal(signal.SIGTERM)
        while self.pid:
            time.sleep(0.05)

    def signal(self, number: signal.Signals) -> None:
        if pid := self.pid:
            os.kill(pid, number)

    def _keep(self, ready: Path, mine: str) -> None:
        """As long as nobody stopped it since this start."""
        while self.flag.exists() and self.flag.read_text(encoding="ascii") == mine:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
                address = STATE / f"{self.name}.notify"
                address.unlink(missing_ok=True)
                notify.bind(str(address))
                address.chmod(0o777)
                notify.settimeout(0.1)
                process = self._launch(str(address))
                self.note.write_text(str(process.pid), encoding="ascii")
                while process.poll() is None:
                    with contextlib.suppress(TimeoutError):
                        if b"READY=1" in notify.recv(4096):
                            ready.touch()
                    if self.keys.get("Type") != "notify":
                        ready.touch()
            self.note.unlink(missing_ok=True)
            time.sleep(0.1)

    def _launch(self, notify: str) -> subprocess.Popen[bytes]:
        user = pwd.getpwnam(self.keys.get("User", "root"))
        for key, below in (("StateDirectory", "/var/lib"), ("RuntimeDirectory", "/run")):
            for folder in self.keys.get(key, "").split():
                owner = ("-o", str(user.pw_uid), "-g", str(user.pw_gid), "-m", self.keys.get(f"{key}Mode", "755"))
                subprocess.run(["/usr/bin/install", "-d", *owner, f"{below}/{folder}"], check=True)
        ambient = ",".join(f"+{name.removeprefix('CAP_').lower()}" for name in self.keys.get("AmbientCapabilities", "").split())
        rights = [f"--inh-caps={ambient}", f"--ambient-caps={ambient}"] if ambient else []
        rights += [f"--bounding-set=-all,{ambient}"] if "CapabilityBoundingSet" in self.keys else []
        rights += ["--no-new-privs"] if self.keys.get("NoNewPrivileges") == "yes" else []
        command = ["setpriv", f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--init-groups", *rights, "--"]
        environment = {"PATH": "/usr/local/bin:/usr/bin:/bin", "HOME": user.pw_dir, "USER": user.pw_name, "NOTIFY_SOCKET": notify}
        environment |= dict([self.keys["Environment"].split("=", 1)]) if "Environment" in self.keys else {}
        command += shlex.split(self.keys["ExecStart"])
        return subprocess.Popen(command, env=environment, cwd="/", preexec_fn=self._limit)  # noqa: PLW1509 - there are no threads

    def _limit(self) -> None:
        for key, limit in LIMITS.items():
            if value := self.keys.get(key):
                most = resource.RLIM_INFINITY if value == "infinity" else int(value)
                with contextlib.suppress(ValueError, OSError):  # as far as this machine lets its root raise it
                    resource.setrlimit(limit, (most, most))
        if value := self.keys.get("OOMScoreAdjust"):
            with contextlib.suppress(OSError):  # the same
                Path("/proc/self/oom_score_adj").write_text(value, encoding="ascii")


def enable(unit: Unit, words: list[str]) -> None:
    ENABLED.mkdir(parents=True, exist_ok=True)
    (ENABLED / f"{unit.name}.service").touch()
    if "--now" in words:
        unit.start()


def disable(unit: Unit, words: list[str]) -> None:
    (ENABLED / f"{unit.name}.service").unlink(missing_ok=True)
    if "--now" in words:
        unit.stop()


def restart(unit: Unit, _: list[str]) -> None:
    unit.stop()
    unit.start()


def try_restart(unit: Unit, words: list[str]) -> None:
    if unit.pid:
        restart(unit, words)


VERBS = {
    "enable": enable,
    "disable": disable,
    "start": lambda unit, _: unit.start(),
    "stop": lambda unit, _: unit.stop(),
    "restart": restart,
    "try-restart": try_restart,
    "kill": lambda unit, _: unit.signal(signal.SIGTERM),
}


def of_postgres(verb: str, cluster: str) -> int:
    """What Debian's template unit does."""
    if cluster.endswith("*"):  # its package goes, and none runs
        return 0
    action = {"is-active": "status"}.get(verb, verb)
    return subprocess.run(["/usr/bin/pg_ctlcluster", "--skip-systemctl-redirect", cluster, action], check=False).returncode


def main(words: list[str]) -> int:
    """As systemctl's, as far as quorate's documents and its package use it."""
    STATE.mkdir(exist_ok=True)
    verb, *names = [word for word in words if not word.startswith("-")]
    if verb == "daemon-reload":
        return 0
    if names[0].startswith("postgresql@"):
        return of_postgres(verb, names[0].removeprefix("postgresql@").removesuffix(".service"))
    if names[0].endswith(".target"):
        names = sorted(file.name for file in FOLDERS[1].glob("*.service") if f"PartOf={names[0]}" in file.read_text(encoding="utf-8"))
    units = [Unit(name) for name in names]
    if verb == "is-active":
        return 0 if any(unit.pid for unit in units) else 3
    if "--no-block" in words:
        if os.fork():
            return 0
        os.setsid()
        for number in range(3):  # whoever called must not wait for the end of what it prints
            os.dup2(os.open(os.devnull, os.O_RDWR), number)
    for unit in units:
        VERBS[verb](unit, words)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
