"""`python -m agent.daemon.would_restart PID`: exits with 0 if the agent with this pid would start again with the installed code.

The Debian package runs it as root before it restarts an agent. The agent's own command line is run with `--dry-run`, as its user and with
its environment, because the configuration may use variables of its unit.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from pathlib import Path

from agent.toolkit.system.program import Credentials

TIMEOUT_S = 60.0


def would_restart(pid: int) -> bool:
    """Run the test, which prints its reasons. Raises OSError or TimeoutExpired if it cannot be run."""
    process = Path(f"/proc/{pid}")
    status = {name: values.split() for name, _, values in (line.partition(":") for line in (process / "status").read_text().splitlines())}
    credentials: Credentials = {}
    if os.geteuid() == 0:
        credentials = {"user": int(status["Uid"][0]), "group": int(status["Gid"][0]), "extra_groups": [*map(int, status["Groups"])]}
    environment: dict[str, str] = {}
    directory = Path("/")
    with contextlib.suppress(PermissionError):  # in a container without CAP_SYS_PTRACE
        environment = {name: value for name, _, value in (entry.partition("=") for entry in _strings(process / "environ")) if name}
        directory = (process / "cwd").readlink()
    command = [*_strings(process / "cmdline"), "--dry-run"]
    result = subprocess.run(
        command,
        env=environment,
        cwd=directory,
        stdin=subprocess.DEVNULL,
        start_new_session=True,
        timeout=TIMEOUT_S,
        check=False,
        **credentials,
    )
    return result.returncode == 0


def _strings(file: Path) -> list[str]:
    return os.fsdecode(file.read_bytes()).removesuffix("\0").split("\0")


def main(pid: int) -> int | str:
    """Return the exit code, or the message of a failure."""
    try:
        return 0 if would_restart(pid) else 1
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"cannot test the start of the agent: {error}"


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
