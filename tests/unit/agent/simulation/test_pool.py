from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

from agent.simulation.pool import WorkerDied, parallel_map


def test_all_is_done_once() -> None:
    assert sorted(parallel_map(lambda number: number * 2, range(50), 4)) == list(range(0, 100, 2))


LEFT_OPEN = """
from agent.simulation.pool import parallel_map
answers = parallel_map(abs, range(10**9), 2)
next(answers)
"""


def test_a_program_ends_though_nobody_closed_it() -> None:
    """Regression test: after a Ctrl-C between starting the workers and entering the block that stops them, the program hung."""
    assert subprocess.run([sys.executable, "-c", LEFT_OPEN], check=False, timeout=240).returncode == 0


def test_a_worker_that_dies_is_said() -> None:
    def die(_: int) -> None:
        os.kill(os.getpid(), signal.SIGKILL)

    with pytest.raises(WorkerDied):
        list(parallel_map(die, range(4), 2))
