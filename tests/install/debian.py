"""Debian packages, unpacked into the cache. Needs no root and changes nothing else: apt uses private package lists.

A package is unpacked together with the dependencies that this machine lacks. Its programs get a library search path relative to their own
location, so they need no wrapper or environment variable, and the tree can be copied. Only the standard library.
"""

import fcntl
import functools
import hashlib
import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.install.parts import CannotObtain, cache_bin, link_into_cache, program_directory, run, scratch_directory, versions_directory

QUIET = {"DEBIAN_FRONTEND": "noninteractive"}
SPARE_PACKAGES = "srv/packages"
NO_HOOKS = """\
#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
"""
"""The machine's hooks write to /var. A list option can be emptied only from a configuration file."""


def tree_of(package: str) -> Path:
    """Return the directory that serves as `/` for an unpacked package."""
    return cache_bin().parent / "debian" / package


def find_file(package: str, pattern: str) -> Path | None:
    """Return the first file matching `pattern`, a glob relative to `/`, on the system or else in the unpacked package, or None."""
    return next((path for root in (Path("/"), tree_of(package)) for path in sorted(root.glob(pattern))), None)


def dependencies(package: str) -> list[str] | None:
    """Return the names of the packages on which `package` depends, or None if this machine's sources do not have it."""
    with _apt() as apt:
        lines = run("apt-cache", *apt[1:], "pkgnames", package).splitlines()
        if package not in lines:
            return None
        return re.findall(r"Depends: (\S+)", run("apt-cache", *apt[1:], "depends", package))


def unpack(packages: Sequence[str], programs: Sequence[str] = (), *, on_path: bool = True) -> None:
    """Unpack all packages into the cache directory of the first package.

    `programs` are globs relative to that directory. With `on_path`, the matching files are linked into the cache's `bin`.
    """
    tree = tree_of(packages[0])
    with _apt() as apt, scratch_directory() as scratch:
        new = scratch / "tree"
        _extract(apt, packages, new)
        program_paths = [path for pattern in programs for path in sorted(new.glob(pattern))]
        _set_library_path(apt, new, {path.resolve() for path in program_paths})
        tree.parent.mkdir(exist_ok=True)
        if tree.exists():
            tree.rename(scratch / "old")
        new.rename(tree)
        for program in program_paths if on_path else ():
            link_into_cache(tree / program.relative_to(new))


def has_libraries(program: Path) -> bool:
    """Return whether all shared libraries of an unpacked program are available. Other programs are assumed to have theirs."""
    if not program.resolve().is_relative_to(tree_of("").resolve()):
        return True
    return "not found" not in _ldd(program.resolve())


def _ldd(program: Path) -> str:
    return subprocess.run(["/usr/bin/ldd", program], check=False, capture_output=True, text=True, timeout=240).stdout


@functools.cache
def for_all_users(path: Path) -> Path:
    """Return a path that all users can read: `path` itself or, if root's cache is private, the same file in a temporary copy."""
    real = path.resolve()
    trees = (versions_directory() if path.is_relative_to(versions_directory()) else tree_of("")).resolve()
    if os.geteuid() != 0 or not real.is_relative_to(trees) or all(directory.stat().st_mode & stat.S_IXOTH for directory in real.parents):
        return path
    copy = program_directory()
    relative_path = real.relative_to(trees)
    hard_links = ("--link",) if copy.stat().st_dev == real.stat().st_dev else ()
    try:
        run("cp", "--archive", *hard_links, str(trees / relative_path.parts[0]), str(copy))
    except CannotObtain:  # hard links do not cross mount points, even on one device
        run("cp", "--archive", "--remove-destination", str(trees / relative_path.parts[0]), str(copy))
    return copy / relative_path


@contextmanager
def _apt(sources: str = "") -> Iterator[tuple[str, ...]]:
    """Yield an apt-get command that writes only to the cache. A lock ensures that one process uses it at a time.

    `sources` replaces this machine's sources.list. Each list has its own index, which a process updates once.
    """
    if shutil.which("apt-get") is None:
        raise CannotObtain("this machine has no apt-get")
    state = cache_bin().parent / (f"apt-{hashlib.sha256(sources.encode()).hexdigest()[:12]}" if sources else "apt")
    (state / "lists/partial").mkdir(parents=True, exist_ok=True)
    with (state / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        (state / "apt.conf").write_text(NO_HOOKS, encoding="ascii")
        options = {
            "Dir::State::Lists": state / "lists",
            "Dir::State::extended_states": state / "extended_states",
            "Dir::Cache": state,
            "Dir::Cache::pkgcache": "pkgcache.bin",  # container images turn it off, which costs seconds for each call
            "Dir::Log": state,
            "Debug::NoLocking": "true",
            "APT::Sandbox::User": "",
        }
        if sources:
            (state / "sources.list").write_text(sources, encoding="utf-8")
            options |= {"Dir::Etc::SourceList": state / "sources.list", "Dir::Etc::SourceParts": "/dev/null"}
        apt = (
            "apt-get",
            "-q",
            "-oAPT::Get::Assume-Yes=true",
            f"--config-file={state}/apt.conf",
            *(f"-o{name}={value}" for name, value in options.items()),
        )
        _update(apt)
        yield apt


@functools.cache
def _update(apt: tuple[str, ...]) -> None:
    run(*apt, "update", environment=QUIET)


def _download(apt: Sequence[str], packages: Sequence[str], target: Path, *options: str) -> list[Path]:
    """Download the packages and their missing dependencies."""
    (target / "partial").mkdir(parents=True)
    archives_option = f"-oDir::Cache::archives={target}"
    run(
        *apt,
        archives_option,
        *options,
        "--download-only",
        "--reinstall",
        "--no-install-recommends",
        "install",
        *packages,
        environment=QUIET,
    )
    return sorted(target.glob("*.deb"))


def _extract(apt: Sequence[str], packages: Sequence[str], tree: Path) -> None:
    with scratch_directory() as scratch:
        for archive in _download(apt, packages, scratch):
            run("dpkg-deb", "--extract", str(archive), str(tree))


def _set_library_path(apt: Sequence[str], tree: Path, programs: set[Path]) -> None:
    """Make the programs prefer the libraries in `tree`. This sets RPATH, which unlike RUNPATH also covers indirect dependencies."""
    tree = tree.resolve()
    libraries = sorted({path.parent for pattern in ("lib/*/lib*.so.*", "usr/lib/*/lib*.so.*") for path in tree.glob(pattern)})
    if not libraries:
        return
    patchelf = tree_of("patchelf") / "usr/bin/patchelf"
    if not patchelf.exists():
        patchelf.parents[3].mkdir(exist_ok=True)
        _extract(apt, ("patchelf",), tree_of("patchelf"))
    for library in (path for directory in libraries for path in directory.glob("lib*.so.*") if not path.is_symlink()):
        if own_path := run(str(patchelf), "--print-rpath", str(library)).strip():  # as a RUNPATH, it would hide the program's RPATH
            run(str(patchelf), "--force-rpath", "--set-rpath", own_path, str(library))
    for program in programs:
        search_path = ":".join(f"$ORIGIN/{os.path.relpath(directory, program.parent)}" for directory in libraries)
        run(str(patchelf), "--force-rpath", "--set-rpath", search_path, str(program))


def host_mirrors() -> list[str]:
    """Return the mirrors from which this machine gets its own release."""
    host_release = run("sh", "-c", '. /etc/os-release; echo "$VERSION_CODENAME"').strip()
    with _apt() as apt:
        targets = run(*apt, "indextargets", "--format", "$(CODENAME) $(REPO_URI)", "Created-By: Packages").splitlines()
    return [uri for codename, uri in (line.split(" ", 1) for line in targets) if codename == host_release]


def make_tree(target: Path, release: str, *packages: str) -> None:
    """Install a Debian release in a directory, from this machine's mirror, with these packages and without package lists."""
    mirrors = host_mirrors()
    partial = target.with_name(f".{target.name}.{os.getpid()}")
    try:
        package_options = ("--variant=minbase", f"--include={','.join(packages)}")
        run("debootstrap", "--foreign", *package_options, release, str(partial), *mirrors[:1], timeout_s=900)
        (partial / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n", encoding="ascii")  # no service starts in the chroot
        (partial / "usr/sbin/policy-rc.d").chmod(0o755)
        run("chroot", str(partial), "/debootstrap/debootstrap", "--second-stage", timeout_s=900)
        for leftover in ("var/cache/apt", "var/lib/apt/lists", "debootstrap"):
            shutil.rmtree(partial / leftover, ignore_errors=True)
        (partial / "etc/apt/sources.list").write_text("", encoding="ascii")
        partial.rename(target)
    finally:
        shutil.rmtree(partial, ignore_errors=True)


def _sources(tree: Path, releases: Sequence[str]) -> str:
    keyring = tree / "usr/share/keyrings/debian-archive-keyring.gpg"
    return "".join(f"deb [signed-by={keyring}] {host_mirrors()[0]} {release} main\n" for release in releases)


def download_for_tree(tree: Path, target: Path, release: str, *packages: str, upgrade: bool = False) -> None:
    """Download what a tree from `make_tree` needs to install these packages, and with `upgrade` to move to `release`."""
    with _apt(_sources(tree, (release,))) as apt, scratch_directory() as scratch:
        files = scratch / "packages"
        (files / "partial").mkdir(parents=True)
        options = (f"-oDir::State::status={tree}/var/lib/dpkg/status", f"-oDir::Cache::archives={files}", "--no-install-recommends")
        run(*apt, *options, "--download-only", "full-upgrade" if upgrade else "install", *packages, environment=QUIET)
        files.rename(target)


def extend_tree(tree: Path, target: Path, *packages: str, releases: Sequence[str] = (), spare: Sequence[str] = ()) -> None:
    """Copy a tree from `make_tree`, and install more packages in it. This machine's apt downloads them, as the tree has no index.

    They come from `releases`, or else from this machine's sources. The files of the `spare` packages are stored in SPARE_PACKAGES.
    """
    partial = target.with_name(f".{target.name}.{os.getpid()}")
    try:
        run("cp", "-a", str(tree), str(partial))
        with _apt(_sources(tree, releases)) as apt:
            tree_status = f"-oDir::State::status={partial}/var/lib/dpkg/status"  # this machine's versions may not be in `releases`
            _download(apt, packages, partial / "fetched", tree_status)
            if spare:
                (partial / SPARE_PACKAGES).mkdir()
                run(*apt, tree_status, "download", *spare, directory=partial / SPARE_PACKAGES)
        install = "mkdir -p /var/lib/apt/lists/partial /var/cache/apt/archives/partial && apt-get -y install /fetched/*.deb"
        run("chroot", str(partial), "sh", "-c", install, environment=QUIET)
        shutil.rmtree(partial / "fetched")
        partial.rename(target)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
