from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

from agent.simulation.pool import WorkerDied, parallel_map


def test_every_item_is_processed_exactly_once() -> None:
    assert sorted(parallel_map(lambda number: number * 2, range(50), 4)) == list(range(0, 100, 2))


UNCLOSED_POOL_SCRIPT = """
from agent.simulation.pool import parallel_map
answers = parallel_map(abs, range(10**9), 2)
next(answers)
"""


def test_program_exits_even_if_the_pool_is_not_closed() -> None:
    """Regression test: after a Ctrl-C between starting the workers and entering the block that stops them, the program hung."""
    assert subprocess.run([sys.executable, "-c", UNCLOSED_POOL_SCRIPT], check=False, timeout=240).returncode == 0


def test_dead_worker_raises_worker_died() -> None:
    def die(_: int) -> None:
        os.kill(os.getpid(), signal.SIGKILL)

    with pytest.raises(WorkerDied):
        list(parallel_map(die, range(4), 2))
