"""Builds the Debian package of the checkout, and that of the last release."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.install.parts import cache_bin
from tests.lab.network import ROOT
from tests.plugins.left_out import left_out, require_part

RELEASE = "8be01954"


def build_package(directory: Path) -> Path:
    """Build the package in `directory`, and return its path."""
    return _build(ROOT, directory, environment={"UV_OFFLINE": "1", "UV_FIND_LINKS": str(require_part("wheels"))})


def build_released_package() -> Path:
    """Return the last release's package for Debian 12, with that release's libraries. It is built once, and kept in the cache."""
    directory = cache_bin().parent / f"package-{RELEASE}"
    if not directory.is_dir():
        archive = subprocess.run(["/usr/bin/env", "git", "archive", RELEASE], check=False, capture_output=True, cwd=ROOT, timeout=120)
        if archive.returncode:
            left_out("an earlier release, needed to test an upgrade", "use a clone with the full history: git fetch --unshallow")
        with tempfile.TemporaryDirectory(dir=directory.parent) as checkout:
            subprocess.run(["/usr/bin/env", "tar", "-x"], input=archive.stdout, check=True, cwd=checkout, timeout=120)
            _build(checkout, Path(checkout, "package"), "--pythons=3.11").parent.rename(directory)
    return next(directory.glob("quorate_*.deb"))


def _build(checkout, directory, *options, environment=frozendict()):
    command = [sys.executable, "-m", "config.debian.build", "--compression=none", f"--output={directory}", *options]
    subprocess.run(command, check=True, cwd=checkout, env=os.environ | environment, stdout=subprocess.DEVNULL, timeout=900)
    return next(directory.glob("quorate_*.deb"))
