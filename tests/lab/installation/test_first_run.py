"""The README's two commands under the conditions that `.ci/run` does not try. They run in a clone of HEAD."""

import os
import shutil
import subprocess

import pytest

from tests.install.parts import cache_bin
from tests.lab.network import ROOT
from tests.plugins.left_out import left_out

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1800), pytest.mark.usefixtures("namespaces")]


@pytest.mark.parametrize("condition", ["user", "conda", "customised"])
def test_make_demo_and_make_test_pass(condition):
    if condition == "conda" and shutil.which("micromamba") is None:
        left_out("no micromamba, needed to install conda-forge's Python", "put it on PATH")
    path = os.pathsep.join(directory for directory in os.get_exec_path() if directory != str(cache_bin()))
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")} | {"PATH": path}
    assert subprocess.run([ROOT / "tests/install/first_run.sh", condition], check=False, env=environment).returncode == 0
