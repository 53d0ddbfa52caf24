"""Each case runs in its own process, because a changed scheduling policy cannot always be undone."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent.watchdog.niceness import NICENESS
from tests.features import require_high_priority
from tests.plugins.left_out import left_out
from tests.polling import WAIT_LIMIT_S

pytestmark = pytest.mark.smoke

AGENT = """
import asyncio, json, os, resource, subprocess
from concurrent.futures import ThreadPoolExecutor
from agent.daemon.priority import competes_with, keep_high_priority
from agent.toolkit.system.program import Tail, run_to_end
from agent.toolkit.threads import in_thread

def in_library_thread(function):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()

async def child(*command):
    output = Tail(100)
    await run_to_end(command, os.environ, 60.0, output)
    return int(output.text.split()[-1])

async def observe():
    own = lambda: os.nice(0)
    librarys_child = lambda: int(subprocess.check_output(["nice"]))
    return dict(
        threads=[own(), await in_thread(own), in_library_thread(own), await in_thread(in_library_thread, own)],
        children=[await child("nice"), in_library_thread(librarys_child), await in_thread(in_library_thread, librarys_child)],
        competes=competes_with([os.getppid()]),
        autogroups=os.path.exists(AUTOGROUP) and [int(open(AUTOGROUP).read().split()[-1]), await child("cat", AUTOGROUP)],
    )

AUTOGROUP = "/proc/self/autogroup"
{before}
keep_high_priority()
print(json.dumps(asyncio.run(observe())))
"""
WATCHDOG = """
import json, os
from agent.watchdog.host import protect_process

print(json.dumps(dict(real_time=protect_process().real_time, niceness=os.nice(0))))
"""
WITHOUT_PRIVILEGE = ("setpriv", "--bounding-set=-sys_nice", "prlimit", "--nice=0", "--rtprio=0")


def run(script: str, *wrapper: str) -> dict[str, object]:
    command = ["nice", f"--adjustment={-os.nice(0)}", *wrapper, sys.executable, "-c", script]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, timeout=WAIT_LIMIT_S, check=True, start_new_session=True).stdout)


@pytest.fixture(autouse=True)
def privileged() -> None:
    require_high_priority()


@pytest.mark.parametrize("before", ["", "keep_high_priority()"], ids=["started", "executed again"])
def test_every_thread_has_the_priority_and_no_child_inherits_it(before: str) -> None:
    agent = run(AGENT.format(before=before))
    assert (agent["threads"], agent["children"], agent["competes"]) == ([NICENESS] * 4, [0] * 3, False)


@pytest.mark.parametrize(("chosen", "inherited"), [(-5, 0), (5, 5)])
def test_a_priority_that_the_operator_chose_is_kept(chosen: int, inherited: int) -> None:
    agent = run(AGENT.format(before=f"os.setpriority(os.PRIO_PROCESS, 0, {chosen})"))
    assert (agent["threads"], agent["children"]) == ([chosen] * 4, [inherited] * 3)


def test_without_the_privilege_the_agent_knows_that_it_competes_with_its_control_group() -> None:
    agent = run(AGENT.format(before=""), *WITHOUT_PRIVILEGE)
    assert (agent["threads"], agent["children"], agent["competes"]) == ([0] * 4, [0] * 3, True)


def test_the_autogroup_is_raised_although_another_has_just_changed_and_no_child_is_in_it() -> None:
    if not Path("/proc/self/autogroup").exists():
        left_out("this kernel has no autogroup scheduling", "use a kernel with CONFIG_SCHED_AUTOGROUP")
    other_change = "subprocess.run(['sh', '-c', f'echo 1 > {AUTOGROUP}'], start_new_session=True)"
    assert run(AGENT.format(before=other_change), "setpriv", "--bounding-set=-sys_admin")["autogroups"] == [NICENESS, 0]


def test_the_watchdog_falls_back_to_niceness_without_real_time_priority() -> None:
    denied = "import os\ndef deny(*_): raise PermissionError(1, 'denied')\nos.sched_setscheduler = deny\n"  # root is permitted both or none
    assert run(denied + WATCHDOG) == {"real_time": f"denied; it runs at nice {NICENESS} instead", "niceness": NICENESS}
