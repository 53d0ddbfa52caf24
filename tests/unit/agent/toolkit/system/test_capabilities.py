"""Tests which capabilities a process keeps and its children inherit. A user namespace provides capabilities without root."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from agent.toolkit.system.capabilities import CAP_NET_ADMIN
from tests.features import USER_NAMESPACE, require_user_namespace

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[5]
NET_ADMIN = 1 << CAP_NET_ADMIN
NET_RAW = 1 << 13
PROGRAM = """
import json, subprocess, sys, threading
from agent.toolkit.system import capabilities
def of(text):
    return {line[:6]: int(line[7:], 16) for line in text.splitlines() if line.startswith("Cap")}
def child():
    return of(subprocess.run(["cat", "/proc/self/status"], capture_output=True, text=True, check=True).stdout)
def lend():
    with capabilities.inherited_by_children((capabilities.CAP_NET_ADMIN,)):
        seen["inherited_by_children"] = child()
    seen["after"] = child()
seen = {"before": child()}
capabilities.clear_ambient()
seen["own"] = of(open("/proc/self/status").read())
seen["child"] = child()
thread = threading.Thread(target=lend)
thread.start()
thread.join()
json.dump(seen, sys.stdout)
"""


@pytest.mark.smoke
def test_children_inherit_only_capabilities_that_are_explicitly_passed_on() -> None:
    require_user_namespace()
    process = subprocess.run(
        [*USER_NAMESPACE, sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, text=True, timeout=240, check=True
    )
    capability_sets = json.loads(process.stdout)
    assert capability_sets["before"]["CapAmb"] & NET_ADMIN  # otherwise this test proves nothing
    assert capability_sets["own"]["CapAmb"] == 0
    assert capability_sets["own"]["CapEff"] & NET_ADMIN
    assert capability_sets["own"]["CapEff"] & NET_RAW
    assert (capability_sets["child"]["CapAmb"], capability_sets["child"]["CapEff"]) == (0, 0)
    assert (capability_sets["inherited_by_children"]["CapAmb"], capability_sets["inherited_by_children"]["CapEff"]) == (
        NET_ADMIN,
        NET_ADMIN,
    )
    assert capability_sets["after"]["CapAmb"] == 0
