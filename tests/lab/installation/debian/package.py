"""Builds the Debian package without a package index."""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.lab.network import ROOT
from tests.plugins.left_out import require_part


def build_package(directory: Path, pythons: Sequence[str], checkout: Path = ROOT) -> Path:
    """Build the package of `checkout` in `directory`, and return its path."""
    options = ("--pythons", " ".join(pythons), "--compression", "none", "--output", str(directory))
    offline = os.environ | {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(require_part("wheels"))}
    command = [sys.executable, "-m", "config.debian.build", *options]
    subprocess.run(command, check=True, cwd=checkout, env=offline, stdout=subprocess.DEVNULL, timeout=600)
    return next(directory.glob("quorate_*.deb"))
