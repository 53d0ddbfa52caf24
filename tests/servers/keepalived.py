"""A real keepalived that holds one VIP while its track file allows it, and sends advertisements every 0.1 s.

with Keepalived(require_part("keepalived"), "near", "192.0.2.100/24") as keepalived:
    keepalived.start()
"""

import os
import signal
from contextlib import suppress
from pathlib import Path

from tests.servers.one_process import OneProcess

CONFIG = """\
global_defs {{
  vrrp_version 3
}}
track_file quorate {{
  file "{file}"
  weight 0
  init_file 1
}}
vrrp_instance db {{
  state BACKUP
  nopreempt
  interface {interface}
  virtual_router_id 51
  priority 100
  advert_int 0.1
  virtual_ipaddress {{ {address} }}
  track_file {{ quorate }}
}}
"""


class Keepalived(OneProcess):
    """A keepalived instance in its own directory, in the caller's network namespace."""

    def __init__(self, binary: Path, interface: str, address: str) -> None:
        super().__init__("keepalived")
        self._binary = binary
        self._interface = interface
        self._address = address

    @property
    def track_file(self) -> Path:
        return self.directory / "leads"

    @property
    def _child_pid_file(self) -> Path:
        """The pid file of the VRRP child process, which does the actual work."""
        return self.directory / "child"

    def start(self) -> None:
        """Start keepalived, and wait until its startup is complete."""
        config = self.directory / "keepalived.conf"
        config.write_text(CONFIG.format(file=self.track_file, interface=self._interface, address=self._address))
        pids = ("--pid", self.directory / "pid", "--vrrp_pid", self._child_pid_file)
        self.run(self._binary, "--dont-fork", "--log-console", "--vrrp", "--use-file", config, *pids)
        self.wait_for_startup(lambda: "Startup complete" in self.log_file.read_text() and self._child_pid_file.exists())

    def kill(self) -> None:
        """Send SIGKILL to both processes, which leaves the address assigned."""
        super().kill()
        with suppress(FileNotFoundError, ProcessLookupError):
            os.kill(int(self._child_pid_file.read_text()), signal.SIGKILL)
            self._child_pid_file.unlink()
