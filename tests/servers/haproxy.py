"""A real HAProxy on loopback, for tests: one backend `app` behind one port, with its runtime API on a Unix and a TCP socket.

with HAProxyServer(binary, {"pg1": 5001, "pg2": 5002}) as haproxy:
    haproxy.start()
"""

import socket
from collections.abc import Mapping
from pathlib import Path

from agent.demo.throwaway_postgres import free_port
from tests.polling import WAIT_LIMIT_S
from tests.servers.one_process import OneProcess

BACKEND = "app"
CONFIG = """\
global
  # By default, both follow the machine: a thread for each core, and memory for each file that may be opened.
  nbthread 2
  maxconn 4000
  no strict-limits
{extra}
  stats socket {folder}/admin.sock mode 600 level admin
  stats socket ipv4@127.0.0.1:{admin_port} level admin
  stats socket {folder}/reader.sock mode 600 level user
resolvers names
  nameserver none 127.0.0.1:1
defaults
  mode {mode}
  timeout connect 1s
  timeout client 1h
  timeout server 1h
frontend clients
  bind 127.0.0.1:{port}
  default_backend app
backend app
"""


class HAProxyServer(OneProcess):
    """An HAProxy instance in its own directory.

    `servers` maps names to ports on 127.0.0.1 and may be changed before the start. `settings` is appended to each server line.
    """

    def __init__(self, binary: Path, servers: Mapping[str, int], settings: str = "") -> None:
        super().__init__("haproxy")
        self.port = free_port()
        self.admin_port = free_port()
        self.servers = servers
        self.mode = "tcp"
        self.global_lines = ""
        self.backend = ""
        """Additional lines for the backend section."""
        self._binary = binary
        self._settings = settings

    @property
    def socket(self) -> str:
        """The path of the runtime API's Unix socket."""
        return str(self.directory / "admin.sock")

    @property
    def address(self) -> str:
        """The TCP address of the runtime API."""
        return f"127.0.0.1:{self.admin_port}"

    def start(self) -> None:
        """Start HAProxy, and wait until its runtime API responds."""
        config = self.directory / "haproxy.cfg"
        lines = "".join(f"  server {name} 127.0.0.1:{port} {self._settings}\n" for name, port in self.servers.items())
        head = CONFIG.format(folder=self.directory, admin_port=self.admin_port, port=self.port, mode=self.mode, extra=self.global_lines)
        config.write_text(head + self.backend + lines)
        self.run(self._binary, "-db", "-f", config)
        self.wait_for_startup(lambda: self.run_command("show version"))

    def reload(self) -> None:
        """Start a new process, which asks the old one to finish its connections."""
        old = self._process
        assert old is not None
        self.run(self._binary, "-db", "-f", self.directory / "haproxy.cfg", "-sf", str(old.pid))
        try:
            old.wait(WAIT_LIMIT_S)
        finally:
            old.kill()

    def run_command(self, command: str) -> str:
        """Send one command to the runtime API and return the reply, or an empty string if there is none."""
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(WAIT_LIMIT_S)
                connection.connect(self.socket)
                connection.sendall(f"{command}\n".encode())
                with connection.makefile("r") as reply:
                    return reply.read()
        except OSError:
            return ""
