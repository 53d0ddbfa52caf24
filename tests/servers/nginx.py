"""A real nginx on loopback, for tests: one upstream `app` behind one port, in its stream or its http block, with a file for that upstream.

with NginxServer(binary, "stream") as nginx:
    nginx.start()
"""

import os
import signal
from contextlib import suppress
from pathlib import Path

from agent.demo.throwaway_postgres import free_port
from tests.install.needs import nginx_stream_module
from tests.polling import eventually
from tests.servers.freezing import freeze
from tests.servers.one_process import OneProcess

UPSTREAM = "app"
EMPTY_UPSTREAM = """\
# quorate: {"group": "pg-main", "epoch": 0, "node": "nobody"}
upstream app { server 127.0.0.1:1 down; }
"""
CONFIG = """\
load_module {module};
daemon off;
pid {folder}/nginx.pid;
error_log stderr notice;
worker_processes 2;
events {{}}
{block} {{
  {log}
  include {folder}/leader.conf;
  server {{ listen 127.0.0.1:{port}; {way} }}
}}
"""
PROXY_DIRECTIVES = {"stream": "proxy_pass app;", "http": "location / { proxy_pass http://app; }"}
TEMP_PATHS = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


class NginxServer(OneProcess):
    """An nginx instance whose prefix is its own directory."""

    def __init__(self, binary: Path, block: str) -> None:
        super().__init__("nginx")
        self.port = free_port()
        self.status_addresses = tuple(f"127.0.0.1:{free_port()}" for _ in range(2))
        self.file = self.directory / "leader.conf"
        self.file.write_text(EMPTY_UPSTREAM)
        self.config = self.directory / "nginx.conf"
        temp_paths = " ".join(f"{name}_temp_path {self.directory}/{name};" for name in TEMP_PATHS)
        log = f"access_log off; {temp_paths}" if block == "http" else ""
        text = CONFIG.format(
            module=nginx_stream_module(), folder=self.directory, block=block, log=log, port=self.port, way=PROXY_DIRECTIVES[block]
        )
        self.config.write_text(text)
        self.command = (str(binary), "-p", str(self.directory), "-c", str(self.config), "-e", "stderr")

    @property
    def workers(self) -> tuple[int, ...]:
        """The pids of the worker processes."""
        assert self._process is not None
        pid = self._process.pid
        return tuple(int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="ascii").split())

    def start(self) -> None:
        """Start nginx, and wait until its worker processes are running."""
        self.run(*self.command)
        self.wait_for_startup(lambda: len(self.workers) == 2)

    def reload(self) -> None:
        """Reload as an operator would, and wait for the new workers."""
        before = self.workers
        assert self._process is not None
        self._process.send_signal(signal.SIGHUP)
        eventually(lambda: not set(before) & set(self.workers), what="nginx has new workers")

    def freeze(self) -> None:
        for worker in self.workers:
            freeze(worker)

    def thaw(self) -> None:
        for worker in self.workers:
            os.kill(worker, signal.SIGCONT)

    def kill(self) -> None:
        """Kill the master and also its workers, which would otherwise outlive it."""
        workers = () if self._process is None else self.workers
        super().kill()
        for worker in workers:
            with suppress(ProcessLookupError):
                os.kill(worker, signal.SIGKILL)
        eventually(lambda: not any(Path(f"/proc/{worker}").exists() for worker in workers), what="the nginx workers have exited")
