"""A real watchdog process for a test, which talks to it directly instead of through the agent's client."""

import contextlib
import os
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from agent.watchdog import protocol
from agent.watchdog.deadline import NANOSECONDS
from agent.watchdog.host import read_clocks
from agent.watchdog.protocol import HandOver, Reply, Request, decode_reply, encode
from tests.servers.one_process import wait_for_startup

ROOT = Path(__file__).parents[2]
PROGRAM = ROOT / "agent" / "__main__.py"
UID = os.getuid()
BUDGET_S = 0.5
OBSERVATION_MARGIN_S = 1.5
"""How late a test on a busy machine may notice something that happened in time. tests/integration measures the exact timing."""


class WatchdogProcess:
    """A watchdog process that is killed when `stack` closes."""

    def __init__(self, state: Path, stack: ExitStack, flags=(), **options: object) -> None:
        self.state = state
        self.log = state.parent / f"{state.name}.log"
        with self.log.open("ab") as log:
            settings = {"stdout": log, "stderr": log, "stdin": subprocess.DEVNULL, **options}
            self.process = subprocess.Popen([sys.executable, "-I", "-S", *flags, PROGRAM, "watchdog", "--state-dir", state], **settings)
        stack.callback(self.end)
        self.client = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        self.client.settimeout(5)
        wait_for_startup(lambda: self.client.connect_ex(str(self.state / protocol.SOCKET_FILE)) == 0, self.process, self.log)

    def ask(self, request: Request) -> Reply:
        self.client.send(encode(request))
        return decode_reply(self.client.recv(protocol.MAX_REPLY_BYTES))

    def arm(self, ahead_s: float) -> Reply:
        now = read_clocks()
        ahead_ns = int(ahead_s * NANOSECONDS)
        return self.ask(HandOver("g", 1, now.boot_ns + ahead_ns, now.raw_ns + ahead_ns, "n"))

    def end(self) -> None:
        self.process.kill()
        self.process.wait()


@contextlib.contextmanager
def sleeper(directory: Path, title: str = "/bin/sleep") -> Iterator[subprocess.Popen[bytes]]:
    """Run a sleeping process with this working directory for the duration of the block."""
    with subprocess.Popen([title, "60"], executable="/bin/sleep", cwd=directory) as process:
        try:
            yield process
        finally:
            process.kill()


def mark_as_primary(data: Path, pid: int) -> None:
    """Write the files that make a data directory look like that of a running primary with this pid."""
    (data / "global").mkdir(exist_ok=True)
    (data / "global" / "pg_control").write_bytes(struct.pack("=QIIi", 7, 1300, 1, 6))
    (data / "postmaster.pid").write_text("\n".join([str(pid), "d", "1", "2", "s", "l", "1 2", "ready   "]) + "\n")
