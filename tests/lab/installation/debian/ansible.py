"""Runs the shipped playbook with real ansible-core against the lab's Debian hosts."""

import os
import re
import signal
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.install.versions import End, version_of
from tests.lab.installation.debian.hosts import DebianHosts
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually

SSH = """#!/bin/bash
# Ansible passes options first, and the host and the command last.
exec "{tools_dir}/ssh" "${{@: -2}}"
"""


@dataclass(frozen=True)
class Run:
    exit_code: int
    output: str

    @property
    def changed_hosts(self) -> set[str]:
        return set(re.findall(r"^(\S+) +: ok=\d+ +changed=[1-9]", self.output, re.MULTILINE))


def playbook_program(end: End) -> Path:
    return require_part(f"ansible-core {version_of('ansible-core', end)}")


def environment(program: Path, directory: Path) -> dict[str, str]:
    """Return the variables with which `program` finds the others of Ansible, and writes only to `directory`."""
    path = f"{program.parent}{os.pathsep}{os.environ['PATH']}"
    return os.environ | {"PATH": path, "HOME": str(directory), "LC_ALL": "C.UTF-8", "ANSIBLE_NOCOLOR": "1"}


def connection_settings(hosts: DebianHosts) -> dict[str, str]:
    ssh = hosts.tools_dir / "ansible-ssh"
    ssh.write_text(SSH.format(tools_dir=hosts.tools_dir))
    ssh.chmod(0o755)
    return {
        "ANSIBLE_SSH_EXECUTABLE": str(ssh),
        "ANSIBLE_SSH_TRANSFER_METHOD": "piped",
        "ANSIBLE_REMOTE_USER": "root",
        "ANSIBLE_PIPELINING": "1",
    }


def _command(program: Path, *options: str) -> list[str]:
    return [str(program), "-i", "inventory.ini", "quorate.yml", *options]


def interrupt_playbook(program: Path, hosts: DebianHosts, directory: Path, condition: Callable[[], bool], *options: str) -> None:
    """Start the playbook, and press Ctrl-C once the condition is true."""
    variables = environment(program, directory) | connection_settings(hosts)
    quiet = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(_command(program, *options), cwd=directory, env=variables, process_group=0, **quiet) as playbook:
        try:
            eventually(condition, 600, min_pause_s=0.5)
            os.killpg(playbook.pid, signal.SIGINT)
            playbook.wait(WAIT_LIMIT_S)
        finally:
            playbook.kill()


def run_playbook(program: Path, hosts: DebianHosts, directory: Path, *options: str) -> Run:
    result = subprocess.run(
        _command(program, *options),
        check=False,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        cwd=directory,
        env=environment(program, directory) | connection_settings(hosts),
        timeout=900,
    )
    return Run(result.returncode, result.stdout)
