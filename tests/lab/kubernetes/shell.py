"""Runs the programs of the cluster."""

import subprocess
from pathlib import Path

from tests.lab.network import ROOT, LabFailed
from tests.servers.one_process import OneProcess

COMMAND_TIMEOUT_S = 600
DIES_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")


def run(*command: str | Path, stdin: str = "") -> str:
    """Run a program in the checkout, and return its output. Raise LabFailed if it fails."""
    arguments = [*DIES_WITH_PARENT, *map(str, command)]
    result = subprocess.run(arguments, check=False, input=stdin, capture_output=True, text=True, cwd=ROOT, timeout=COMMAND_TIMEOUT_S)
    if result.returncode != 0:
        raise LabFailed(f"{' '.join(map(str, command))}\n{result.stdout[-3000:]}{result.stderr[-3000:]}")
    return result.stdout.strip()


class Daemon(OneProcess):
    """A server that the kernel kills when the thread that started it exits, so that it does not outlive a killed test."""

    def __init__(self, name: str, parent: Path) -> None:
        super().__init__(name, parent / name)
        self.directory.mkdir()

    def run(self, *command: str | Path, user: str | None = None) -> None:
        super().run(*DIES_WITH_PARENT, *command, user=user)

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid
