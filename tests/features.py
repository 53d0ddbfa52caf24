"""The features of the machine that some tests need. Each function tries one out, and skips the running test if it is missing.

A default test that needs a feature that CI's container lacks is also marked `smoke`, so that CI still runs it. Programs are in
tests/install/needs.py.
"""

import functools
import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.lab.faults.cgroups import own_cgroup
from tests.lab.network import unsupported_reason
from tests.plugins.left_out import left_out
from tests.polling import WAIT_LIMIT_S

AS_HOST_ROOT = "run the tests as root, outside a container"
MOUNT_NAMESPACE = ("unshare", "--mount", *(() if os.geteuid() == 0 else ("--map-root-user",)))
"""Runs a command that may mount file systems, which no other process sees."""
USER_NAMESPACE = ("unshare", "--user", "--map-user=1000", "--map-group=1000", "--keep-caps")
"""Runs a command as an ordinary user who has all capabilities."""


@functools.cache
def _succeeds(*command: str) -> bool:
    try:
        return subprocess.run(command, check=False, capture_output=True, timeout=WAIT_LIMIT_S).returncode == 0
    except FileNotFoundError:
        return False


def _can_bind_ipv6(address: str) -> bool:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True


def require_ipv6() -> None:
    """Require a kernel with IPv6. That is enough in a new network namespace, which does not inherit `disable_ipv6`."""
    if not _can_bind_ipv6("::"):
        left_out("no IPv6 in the kernel", "boot without ipv6.disable=1")


def require_ipv6_loopback() -> None:
    if not _can_bind_ipv6("::1"):
        left_out("no address ::1", "enable IPv6 on the loopback interface")


def require_root() -> None:
    if os.geteuid() != 0:
        left_out("no root", "run the tests as root")


def require_network_namespace() -> None:
    require_root()
    if not _succeeds("unshare", "--net", "true"):
        left_out("no network namespaces", AS_HOST_ROOT)


def require_hosts() -> None:
    """Require what the hosts of tests/lab/network.py need."""
    require_network_namespace()
    require_ipv6()
    if reason := unsupported_reason():
        left_out(reason, "install iproute2 and nftables")


def require_user_namespace() -> None:
    if not _succeeds(*USER_NAMESPACE, "true"):
        left_out("no user namespaces", "allow unprivileged user namespaces, or run the tests as root")


def require_mount_namespace() -> None:
    """Require that a command can mount file systems in MOUNT_NAMESPACE."""
    if not _succeeds(*MOUNT_NAMESPACE, "mount", "-t", "tmpfs", "none", tempfile.gettempdir()):
        left_out("no mount namespaces", AS_HOST_ROOT)


def require_mounts() -> None:
    """Require that this process itself can mount file systems."""
    require_root()
    require_mount_namespace()


def require_loop_device() -> None:
    """Require that a file system can be created in a file, and mounted."""
    require_mounts()
    if not (_succeeds("losetup", "--find") and _succeeds("mkfs.ext4", "-V")):
        left_out("no loop device or no mkfs.ext4", "install e2fsprogs, and run the tests outside a container")


def require_high_priority() -> None:
    require_root()
    if not _succeeds("sh", "-c", "renice --priority -20 --pid $$"):
        left_out("no permission to raise a process's priority", AS_HOST_ROOT)


def require_socket_borrowing() -> None:
    """Require that a process can copy a descriptor of a sibling, as root also from another user, as the watchdog does to suspend."""
    as_another_user = "os.setresuid(1, 1, 1); " * (os.geteuid() == 0)
    owner = f"import os, sys; {as_another_user}print(flush=True); sys.stdin.read()"
    with subprocess.Popen([sys.executable, "-c", owner], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        borrow = f"from agent.watchdog.linux import pidfd_getfd, pidfd_open; pidfd_getfd(pidfd_open({process.pid}), 0)"
        can_borrow = _succeeds(sys.executable, "-c", borrow)
    if not can_borrow:
        left_out("no permission to trace another process", AS_HOST_ROOT)


def require_cgroup() -> Path:
    """Return this process's control group of version 2, below which it can create others."""
    cgroup = own_cgroup("cgroup2", "")
    if cgroup is None or not os.access(cgroup, os.W_OK):
        left_out("no writable control group of version 2", AS_HOST_ROOT)
    return cgroup


def require_postgres_tls(bin_dir: Path) -> None:
    """Require a Postgres that was built with TLS. The builds from PyPI were not."""
    if not _succeeds(str(bin_dir / "postgres"), "-C", "ssl", "-D", "/", "-c", "config_file=/dev/null", "-c", "ssl=on"):
        left_out("no TLS in Postgres", "set PG_BIN to a build that has it")
