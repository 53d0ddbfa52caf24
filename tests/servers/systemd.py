"""A real systemd in private namespaces, so that this machine's PID 1 does not have to be systemd. Needs root.

with SystemdServer() as host:
    host.start()
    host.write("job.service", "[Service]\nExecStart=/bin/sleep 60\n")
    host.systemctl("start", "job.service")
"""

import shutil
import subprocess
from pathlib import Path

from tests.install.parts import program_directory
from tests.servers.one_process import OneProcess

BOOT = Path(__file__).with_suffix(".sh")
NAMESPACES = ("--pid", "--mount", "--uts", "--ipc", "--cgroup")


class SystemdServer(OneProcess):
    """One host. `folder` contains a `systemctl` that controls this systemd, and is meant to be put first on PATH."""

    def __init__(self) -> None:
        super().__init__("systemd")
        self.folder = program_directory()

    def start(self) -> None:
        """Boot systemd in its own namespaces, and wait until its target is active."""
        self.run("/usr/bin/unshare", "--fork", "--kill-child", *NAMESPACES, "/bin/bash", BOOT)
        wrapper = self.folder / "systemctl"
        wrapper.write_text(
            f'#!/bin/sh\nexec nsenter --target {self._init_pid()} --all {shutil.which("systemctl")} "$@"\n', encoding="ascii"
        )
        wrapper.chmod(0o755)
        self.wait_for_startup(lambda: self.systemctl("is-active", "only.target") == "active")

    def _init_pid(self) -> int:
        """Return the pid of this systemd as seen from outside its namespace."""
        assert self._process is not None
        children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children")
        return int(self.wait_for_startup(lambda: children.read_text(encoding="ascii").split())[0])

    def systemctl(self, *args: str) -> str:
        """Run `systemctl` and return its output, whatever its exit code."""
        command = (self.folder / "systemctl", *args)
        return subprocess.run(command, capture_output=True, text=True, timeout=240, check=False).stdout.strip()

    def write(self, unit: str, text: str) -> None:
        """Write a unit file and reload systemd."""
        content = f"[Unit]\nDefaultDependencies=no\n{text}"
        command = ("nsenter", "--target", str(self._init_pid()), "--all", "tee", f"/run/systemd/system/{unit}")
        subprocess.run(command, input=content, text=True, check=True, capture_output=True, timeout=240)
        self.systemctl("daemon-reload")
