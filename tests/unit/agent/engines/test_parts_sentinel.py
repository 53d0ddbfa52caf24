from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.decision.command import HookRole
from agent.engines.parts import build_sentinel_loop
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import StateDirectory
from agent.reporting.events import EventLog
from agent.routing.hooks import HookSpec
from tests.unit.agent.engines.sentinel.test_loop import FILE
from tests.unit.agent.group.standing import StandInFollower
from tests.unit.agent.stage import WRITER, ShiftedClock

HOOKS = (HookSpec(HookRole.ELECTED, ("/bin/true",), 1.0),)


@pytest.fixture
def states(tmp_path: Path) -> Iterator[StateDirectory]:
    folder = StateDirectory.open(tmp_path, WRITER)
    yield folder
    folder.close()


def test_a_witness_only_looks(states: StateDirectory) -> None:
    configuration = parse(FILE, "f", {})
    clock = ShiftedClock()
    audit = EventLog(clock, structlog.get_logger())
    member = build_sentinel_loop(
        configuration, "cache", "r1", clock, audit, PersistentGroupState(states, "cache"), HOOKS, (StandInFollower(),)
    )
    witness = build_sentinel_loop(configuration, "cache", "eye", clock, audit, PersistentGroupState(states, "cache"), HOOKS, ())
    assert (member.follower._hooks, member.follower.vips is None) == (HOOKS, False)
    assert (witness.follower._hooks, witness.follower.vips) == ((), None)


def test_whoever_has_no_such_group_does_not_pay_for_its_client() -> None:
    ask = "import sys, agent.app; print([name for name in ('redis', 'agent.engines.sentinel.loop') if name in sys.modules])"
    said = subprocess.run(
        [sys.executable, "-c", ask], capture_output=True, text=True, check=True, timeout=240, cwd=Path(__file__).parents[4]
    )
    assert said.stdout == "[]\n"
