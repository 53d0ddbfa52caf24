"""Installs system packages: the only test code that changes the machine. `make test` never gets here.

It lists the packages and asks first (`YES=1` answers for scripts). No service is started, and none stays enabled for the next boot.
Only the standard library.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.install.debian import QUIET
from tests.install.parts import CannotObtain, LogFunction, run

ETC = Path("/etc")
POLICY = Path("/usr/sbin/policy-rc.d")
"""Debian runs this program before it starts a package's service."""
POLICY_FORBIDDEN = 101
INSTALL = ("apt-get", "-q", "-y", "-oDPkg::Lock::Timeout=120", "--no-install-recommends", "--no-remove", "install")
BOOT_LINKS = ("systemd/*/*.wants/*", "systemd/*/*.requires/*", "rc[2-5S].d/S*")
"""The links below /etc that enable a service."""


class NotConfirmed(CannotObtain):
    """The installation was declined, or there was no terminal to ask on."""


def install(packages: Sequence[str], log: LogFunction) -> None:
    """Install the packages after confirmation."""
    package_list = " ".join(packages)
    if shutil.which("apt-get") is None:
        raise CannotObtain("this machine has no apt-get")
    if os.geteuid() != 0:
        raise CannotObtain(f"apt-get install {package_list} needs root")
    log(f"These system packages have to be installed, with their dependencies: {package_list}")
    log("Their services will be neither started nor enabled.")
    _confirm()
    with _services_stay_stopped(), _services_stay_disabled():
        run("apt-get", "-q", "update", environment=QUIET)
        run(*INSTALL, *packages, environment=QUIET, timeout_s=1800)


def _confirm() -> None:
    if os.environ.get("YES") == "1":
        return
    if not sys.stdin.isatty():
        raise NotConfirmed("Nothing was installed, because there is no terminal to ask on. Run again with YES=1 to allow it.")
    sys.stdout.write("Install them? [y/N] ")
    sys.stdout.flush()
    if sys.stdin.readline().strip().lower() not in {"y", "yes"}:
        raise NotConfirmed("Nothing was installed. `make test` needs no system packages.")


@contextmanager
def _services_stay_stopped() -> Iterator[None]:
    if POLICY.exists():
        if subprocess.run([POLICY, "docker", "start"], check=False, capture_output=True, timeout=60).returncode != POLICY_FORBIDDEN:
            raise CannotObtain(f"{POLICY} would let the new services start; install the packages manually")
        yield
        return
    POLICY.write_text(f"#!/bin/sh\nexit {POLICY_FORBIDDEN}\n", encoding="ascii")
    POLICY.chmod(0o755)
    try:
        yield
    finally:
        POLICY.unlink()


@contextmanager
def _services_stay_disabled() -> Iterator[None]:
    """On exit, even after an error, disable every service that was enabled inside the `with` block."""
    before = _boot_links()
    try:
        yield
    finally:
        for link in _boot_links() - before:
            if link.parent.suffix == ".d":  # System V: `update-rc.d disable` turns a start link into a stop link
                link.rename(link.with_name(f"K{link.name[1:]}"))
            else:
                link.unlink()


def _boot_links() -> set[Path]:
    return {path for pattern in BOOT_LINKS for path in ETC.glob(pattern) if path.is_symlink()}
