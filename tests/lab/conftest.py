"""Fixtures that the installation tests share."""

from pathlib import Path

import pytest

from tests.features import require_hosts
from tests.install.needs import DEBIAN_PYTHONS
from tests.lab.installation.debian.package import build_package


@pytest.fixture(scope="session")
def namespaces() -> None:
    require_hosts()


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the Debian package, for the Python versions of the lab's hosts only."""
    return build_package(tmp_path_factory.mktemp("package"), DEBIAN_PYTHONS)
