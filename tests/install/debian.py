"""Parts out of Debian's packages: programs unpacked into the cache (no root, nothing installed), or a whole package installed (root).

Works where apt-get update was never run. A package's service never starts by itself. Only the standard library.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.install.parts import CannotObtain, put_into_cache, run

POLICY = Path("/usr/sbin/policy-rc.d")
"""Debian asks this program before a package's service starts; 101 = no."""
QUIET = {"DEBIAN_FRONTEND": "noninteractive"}
INSTALL = ("apt-get", "-q", "-y", "-oDPkg::Lock::Timeout=120", "--no-install-recommends", "install")
"""Waits for whoever else installs something just now."""


def unpack_programs(package: str, *members: str) -> None:
    """Take programs out of a Debian package into the cache. Needs neither root nor the machine's own package lists."""
    _require_apt()
    with tempfile.TemporaryDirectory(prefix="q-apt-") as name:
        folder = Path(name)
        for below in ("lists/partial", "cache/archives/partial"):
            (folder / below).mkdir(parents=True)
        options = [
            f"-oDir::State::Lists={folder}/lists",
            f"-oDir::Cache={folder}/cache",
            "-oDir::State::status=/var/lib/dpkg/status",
            "-oAPT::Sandbox::User=",
            "-oAPT::Update::Post-Invoke=",
            "-oDPkg::Post-Invoke=",
        ]
        run("apt-get", *options, "-q", "update", folder=folder, environment=QUIET)
        run("apt-get", *options, "-q", "download", package, folder=folder, environment=QUIET)
        archive = next(folder.glob(f"{package}_*.deb"))
        run("dpkg-deb", "--extract", str(archive), str(folder / "tree"), folder=folder)
        for member in members:
            put_into_cache(folder / "tree" / member)


def install_package(package: str) -> None:
    """apt-get install, as root, without its service starting; package lists are fetched if they do not know it."""
    _require_apt()
    if os.geteuid() != 0:
        raise CannotObtain(f"apt-get install {package} needs root")
    with _no_service_starts():
        try:
            run(*INSTALL, package, environment=QUIET)
        except CannotObtain:
            run("apt-get", "-q", "update", environment=QUIET)
            run(*INSTALL, package, environment=QUIET)


def make_tree(place: Path, *packages: str) -> None:
    """A Debian of this machine's release in a folder, with these packages and without package lists. No service starts there."""
    install_package("debootstrap")
    release = run("sh", "-c", '. /etc/os-release; echo "$VERSION_CODENAME"').strip()
    targets = run("apt-get", "indextargets", "--format", "$(CODENAME) $(REPO_URI)", "Created-By: Packages").splitlines()
    mirrors = [uri for codename, uri in (line.split(" ", 1) for line in targets) if codename == release]
    half = place.with_name(f".{place.name}.{os.getpid()}")
    half.parent.mkdir(parents=True, exist_ok=True)
    try:
        with_them = ("--variant=minbase", f"--include={','.join(packages)}")
        run("debootstrap", "--foreign", *with_them, release, str(half), *mirrors[:1], timeout_s=900)
        (half / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n", encoding="ascii")
        (half / "usr/sbin/policy-rc.d").chmod(0o755)
        run("chroot", str(half), "/debootstrap/debootstrap", "--second-stage", timeout_s=900)
        for left in ("var/cache/apt", "var/lib/apt/lists", "debootstrap"):
            shutil.rmtree(half / left, ignore_errors=True)
        (half / "etc/apt/sources.list").write_text("", encoding="ascii")
        half.rename(place)
    finally:
        shutil.rmtree(half, ignore_errors=True)


def extend_tree(tree: Path, place: Path, *packages: str) -> None:
    """A copy of such a tree with more packages. This machine's apt fetches them, for the tree has no index."""
    half = place.with_name(f".{place.name}.{os.getpid()}")
    try:
        run("cp", "-a", str(tree), str(half))
        (half / "fetched/partial").mkdir(parents=True)
        there = (f"-oDir::State::status={half}/var/lib/dpkg/status", f"-oDir::Cache::archives={half}/fetched", "-oAPT::Sandbox::User=")
        run("apt-get", "-q", "update", environment=QUIET)
        run(*INSTALL, *there, "--download-only", *packages, environment=QUIET)
        install = "mkdir -p /var/lib/apt/lists/partial /var/cache/apt/archives/partial && apt-get -y install /fetched/*.deb"
        run("chroot", str(half), "sh", "-c", install, environment=QUIET)
        shutil.rmtree(half / "fetched")
        half.rename(place)
    finally:
        shutil.rmtree(half, ignore_errors=True)


@contextmanager
def _no_service_starts() -> Iterator[None]:
    if POLICY.exists():  # the machine has a policy of its own; it stands
        yield
        return
    POLICY.write_text("#!/bin/sh\nexit 101\n", encoding="ascii")
    POLICY.chmod(0o755)
    try:
        yield
    finally:
        POLICY.unlink()


def _require_apt() -> None:
    if shutil.which("apt-get") is None:
        raise CannotObtain("this machine has no apt-get")
