"""Fixtures that the installation tests share."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.install.needs import DEBIAN_PYTHONS
from tests.lab.network import ROOT, unsupported_reason
from tests.plugins.left_out import left_out, require_part


@pytest.fixture(scope="session")
def namespaces() -> None:
    if (reason := unsupported_reason()) is not None:
        left_out(reason, "run as root")


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the Debian package, for the Python versions of the lab's hosts only."""
    pythons = " ".join(DEBIAN_PYTHONS)
    directory = tmp_path_factory.mktemp("package")
    command = [sys.executable, "-m", "config.debian.build", "--pythons", pythons, "--compression", "none", "--output", str(directory)]
    offline = os.environ | {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(require_part("wheels"))}
    subprocess.run(command, check=True, cwd=ROOT, env=offline, timeout=600)
    return next(directory.glob("quorate_*.deb"))
