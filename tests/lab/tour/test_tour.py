"""Runs the tour as the README says, but without its limits on durations."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.network import DIRECTORY_PREFIX, ROOT
from tests.lab.tour.stack import PARTS
from tests.plugins.left_out import require_part

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.smoke, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]


def test_the_tour_meets_its_expectations_and_leaves_nothing_behind() -> None:
    for part in PARTS:
        require_part(part)
    command = [sys.executable, "-m", "tests.lab.tour", "--untimed"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=ROOT) as tour:
        try:
            output, _ = tour.communicate(timeout=1100)
        finally:
            tour.terminate()
    assert tour.returncode == 0, output
    assert not list(Path("/tmp").glob(f"{DIRECTORY_PREFIX}{tour.pid}-*"))
