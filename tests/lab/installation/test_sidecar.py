"""Tests the scripts of config/container on one host without Docker.

A program that the sidecar calls runs in the database's container, and no process outlives the one that started it.
"""

import shutil
import subprocess
from collections.abc import Iterator

import pytest

from tests.lab.network import ROOT, Host, Network
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.usefixtures("namespaces")]

AS_NOBODY = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "env", "-C", "/run", "PGDATA=/run/postgresql/main")


def shell(host: Host, script: str) -> subprocess.CompletedProcess[str]:
    return host.run([*AS_NOBODY, "bash", "-o", "pipefail", "-c", f"({script}) 2>&1 | cat"], 240)


def is_running(host: Host, command: str) -> bool:
    return host.run(["pgrep", "-fx", command], 240).returncode == 0


@pytest.fixture
def host() -> Iterator[Host]:
    """Provide a host that simulates a database container and its sidecar. `./sh` runs a shell in the database container."""
    with Network() as network:
        host = network.add("pod", 11)
        log = network.directory / "log"
        scripts = shutil.copytree(ROOT / "config/container", network.directory / "scripts")
        mount = f"chmod -R a+rX {scripts} && mount -t tmpfs none /run && ln -s {scripts}/quorate-call /run/sh"
        assert host.run(["sh", "-c", mount]).returncode == 0
        assert shell(host, "mkdir -p $PGDATA && mkfifo postgresql/quorate.door").returncode == 0
        host.start_unit("database", [*AS_NOBODY, "WHERE=database", "bash", f"{scripts}/quorate-database"], log, restart=False)
        host.start_unit("sidecar", [*AS_NOBODY, "sh", "-c", "exec sleep 900 9<> postgresql/quorate.door"], log, restart=False)
        eventually(lambda: is_running(host, "sleep 900"))
        yield host


def test_arguments_variables_output_and_exit_code_are_passed_through(host: Host) -> None:
    result = shell(host, """PGPASSWORD='a $b' WHERE=sidecar ./sh -c 'printf "%s|" $WHERE "$PGPASSWORD" "$@" >&2; exit 7' - '' '* `id`'""")
    assert (result.returncode, result.stdout) == (7, "database|a $b||* `id`|")


def test_command_is_killed_with_its_caller_and_a_background_server_with_the_sidecar(host: Host) -> None:
    assert shell(host, "./sh -c 'cd $PGDATA; sleep 700 > /dev/null 2>&1 &'").returncode == 0
    shell(host, "./sh -c 'sleep 800; true' > /dev/null & until pgrep -fx 'sleep 800'; do sleep 0.1; done; kill -9 $!")
    eventually(lambda: not is_running(host, "sleep 800"))
    eventually(lambda: is_running(host, "sleep 700"))
    host.stop_unit("sidecar")
    eventually(lambda: not is_running(host, "sleep 700"))
