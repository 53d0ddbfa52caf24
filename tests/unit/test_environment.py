import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.polling import WAIT_LIMIT_S

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize("python", ["", sys.executable], ids=["none is found", "another version is named"])
def test_installation_without_the_required_python_says_how_to_get_it(tmp_path, python):
    script = tmp_path / "tests/install/environment.sh"
    script.parent.mkdir(parents=True)
    shutil.copy(ROOT / "tests/install/environment.sh", script)
    (tmp_path / ".python-version").write_text("3.99\n")
    path = f"{Path(sys.executable).parent}:{os.defpath}"
    environment = {"HOME": str(tmp_path), "PATH": path, "PYTHON": python, "UV_OFFLINE": "1"}
    result = subprocess.run(["/bin/sh", script], check=False, capture_output=True, text=True, env=environment, timeout=WAIT_LIMIT_S)
    assert (result.returncode, result.stdout) == (1, "")
    assert "install: Python 3.99 was neither found nor fetched. Install it from" in result.stderr
