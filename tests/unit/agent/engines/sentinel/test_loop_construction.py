import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.decision.command import HookRole
from agent.engines.sentinel.loop import SentinelLoop
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import StateDirectory
from agent.reporting.events import EventLog
from agent.routing.hooks import HookSpec
from tests.unit.agent.engines.sentinel.test_loop import CONFIG_TEXT
from tests.unit.agent.group.fake_routing import FakeVip
from tests.unit.agent.node_harness import WRITER, ShiftedClock

HOOKS = (HookSpec(HookRole.ELECTED, ("/bin/true",), 1.0),)


@pytest.fixture
def state_dir(tmp_path: Path) -> Iterator[StateDirectory]:
    directory = StateDirectory.open(tmp_path, WRITER)
    yield directory
    directory.close()


def test_witness_gets_no_hooks_and_no_vips(state_dir: StateDirectory) -> None:
    configuration = parse(CONFIG_TEXT, "f", {})
    clock = ShiftedClock()
    audit = EventLog(clock, structlog.get_logger())
    member = SentinelLoop(configuration, "cache", "r1", clock, audit, PersistentGroupState(state_dir, "cache"), HOOKS, (FakeVip(),))
    witness = SentinelLoop(configuration, "cache", "eye", clock, audit, PersistentGroupState(state_dir, "cache"), HOOKS, ())
    assert (member.follower._hooks, member.follower.vips is None) == (HOOKS, False)
    assert (witness.follower._hooks, witness.follower.vips) == ((), None)


@pytest.mark.extended
def test_sentinel_modules_are_not_imported_until_needed() -> None:
    script = "import sys, agent.daemon.app; print([name for name in ('redis', 'agent.engines.sentinel.loop') if name in sys.modules])"
    process = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=True, timeout=240, cwd=Path(__file__).parents[4]
    )
    assert process.stdout == "[]\n"
