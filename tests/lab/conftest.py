"""Fixtures that the installation tests share."""

from pathlib import Path

import pytest

from tests.features import require_hosts
from tests.lab.installation.debian.package import build_package


@pytest.fixture(scope="session")
def namespaces() -> None:
    require_hosts()


@pytest.fixture(scope="session")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_package(tmp_path_factory.mktemp("package"))
