"""Each case runs in its own process, because a changed scheduling policy cannot always be undone."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from agent.toolkit.system.priority import NICENESS
from tests.features import require_high_priority
from tests.plugins.left_out import left_out

pytestmark = pytest.mark.smoke

SCRIPT = """
import os, resource, subprocess, threading
from agent.toolkit.system.priority import high_priority

def show():
    print(os.nice(0), flush=True)

{before}
with high_priority():
    show()
    thread = threading.Thread(target=show)
    thread.start()
    thread.join()
    subprocess.run(["nice"], check=True)
show()
"""


def niceness(before: str) -> list[int]:
    """Run a script that starts with the code `before`, and return the niceness values that it prints.

    They are those of its calling thread, a new thread, a child process, and the calling thread after the priority is restored.
    """
    process = subprocess.run([sys.executable, "-c", SCRIPT.format(before=before)], capture_output=True, text=True, timeout=240, check=True)
    return [int(line) for line in process.stdout.split()]


@pytest.fixture(autouse=True)
def privileged() -> None:
    require_high_priority()


RESET_PRIORITY = "os.setpriority(os.PRIO_PROCESS, 0, 0)"


def test_priority_is_raised_only_for_the_calling_thread_and_only_within_the_block() -> None:
    assert niceness(RESET_PRIORITY) == [NICENESS, 0, 0, 0]


@pytest.mark.parametrize("chosen", [-5, 5])
def test_a_priority_that_the_operator_chose_is_kept_and_inherited(chosen: int) -> None:
    assert niceness(f"os.setpriority(os.PRIO_PROCESS, 0, {chosen})") == [chosen] * 4


def test_priority_is_unchanged_without_the_privilege_to_raise_it() -> None:
    assert niceness(f"{RESET_PRIORITY}; resource.setrlimit(resource.RLIMIT_NICE, (0, 0)); os.setuid(65534)") == [0] * 4


def test_an_agent_in_its_own_session_also_raises_and_restores_its_autogroup() -> None:
    if not Path("/proc/self/autogroup").exists():
        left_out("this kernel has no autogroup scheduling", "use a kernel with CONFIG_SCHED_AUTOGROUP")
    show_autogroup = "show = lambda: print(open('/proc/self/autogroup').read().split()[-1], flush=True)"
    assert niceness(f"{RESET_PRIORITY}; os.setsid(); {show_autogroup}") == [NICENESS, NICENESS, 0, 0]
