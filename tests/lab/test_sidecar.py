"""Tests the scripts of config/container on one host without Docker.

A program that the sidecar calls runs in the database's container, and no process outlives the one that started it.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator

import pytest

from tests.lab.network import ROOT, Host, Network
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("namespaces")]

NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env", "-C", "/run", "PGDATA=/run/postgresql/main")


def shell(host: Host, script: str) -> subprocess.CompletedProcess[str]:
    return host.run([*NOBODY, "bash", "-o", "pipefail", "-c", f"({script}) 2>&1 | cat"], 240)


def runs(host: Host, command: str) -> bool:
    return host.run(["pgrep", "-fx", command], 240).returncode == 0


@pytest.fixture
def host() -> Iterator[Host]:
    """`./sh` stands in for the shell of the database's container."""
    with Network() as network:
        host = network.add("pod", 11)
        log = network.folder / "log"
        scripts = shutil.copytree(ROOT / "config/container", network.folder / "scripts")
        mount = f"chmod -R a+rX {scripts} && mount -t tmpfs none /run && ln -s {scripts}/quorate-call /run/sh"
        assert host.run(["sh", "-c", mount]).returncode == 0
        assert shell(host, "mkdir -p $PGDATA && mkfifo postgresql/quorate.door").returncode == 0
        host.keep("database", [*NOBODY, "WHERE=database", "bash", f"{scripts}/quorate-database"], log, restart=False)
        host.keep("sidecar", [*NOBODY, "sh", "-c", "exec sleep 900 9<> postgresql/quorate.door"], log, restart=False)
        eventually(lambda: runs(host, "sleep 900"))
        yield host


def test_words_variables_output_and_exit_code_get_through(host: Host) -> None:
    done = shell(host, """PGPASSWORD='a $b' WHERE=sidecar ./sh -c 'printf "%s|" $WHERE "$PGPASSWORD" "$@" >&2; exit 7' - '' '* `id`'""")
    assert (done.returncode, done.stdout) == (7, "database|a $b||* `id`|")


def test_a_program_ends_with_its_caller_and_the_server_with_the_sidecar(host: Host) -> None:
    assert shell(host, "./sh -c 'cd $PGDATA; sleep 700 > /dev/null 2>&1 &'").returncode == 0
    shell(host, "./sh -c 'sleep 800; true' > /dev/null & until pgrep -fx 'sleep 800'; do sleep 0.1; done; kill -9 $!")
    eventually(lambda: not runs(host, "sleep 800"))
    eventually(lambda: runs(host, "sleep 700"))
    host.hold("sidecar")
    eventually(lambda: not runs(host, "sleep 700"))
