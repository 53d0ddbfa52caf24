from __future__ import annotations

import os
import threading
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.configuration.loader import load
from agent.configuration.restart_only import RestartNeeded
from agent.daemon import reloading
from agent.daemon.reloading import FileReader, should_restart
from agent.group.loop import GroupLoop
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.configuration.conftest import BASE

CHECK = "checks:\n  gate: {type: tcp, address: '127.0.0.1:1'}\n"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "quorate.yaml"
    path.write_text(BASE, encoding="utf-8")
    return path


async def test_changed_checks_and_priorities_are_read_from_the_file(file: Path) -> None:
    running = load(file, {})
    reader = FileReader(file, {}, "pg1")
    file.write_text(CHECK + BASE.replace("priority: 90", "priority: 80"), encoding="utf-8")
    reloaded = await reader.read(running)
    reader.close()
    assert [check.name for check in reloaded.catalogue] == ["gate"]
    assert reloaded.groups["pg-main"].members["pg2"].priority == 80


async def test_reload_refuses_an_invalid_file_and_a_change_that_needs_a_restart(file: Path) -> None:
    running = load(file, {})
    reader = FileReader(file, {}, "pg1")
    for text, message in ((BASE + "nonsense: 1\n", "unknown key"), (BASE.replace("8482", "8483"), "requires a restart")):
        file.write_text(text, encoding="utf-8")
        with pytest.raises(ConfigurationError, match=message):
            await reader.read(running)
    reader.close()


@dataclass
class FakeLoop:
    """A group's loop that has only a lease."""

    ttl_s: float | None

    @property
    def context(self) -> Any:
        terms = SimpleNamespace(ttl_s=self.ttl_s)
        held_lease = None if self.ttl_s is None else SimpleNamespace(record=SimpleNamespace(terms=terms))
        return SimpleNamespace(runtime_state=SimpleNamespace(held_lease=held_lease))


@pytest.mark.parametrize(
    ("before", "after", "ttl_s", "restarts"),
    [
        ("8482", "8483", None, True),
        ("8482", "8483", 5.0, True),
        ("8482", "8483", 2.0, False),
        ("coordination.sqlite", "other.sqlite", None, False),
    ],
)
async def test_agent_restarts_for_a_new_configuration_only_if_that_is_safe(
    file: Path, before: str, after: str, ttl_s: float | None, restarts: bool
) -> None:
    """It does not restart if its lease would expire first, or if it would then use another coordinator than the other nodes."""
    running = load(file, {})
    reader = FileReader(file, {}, "pg1")
    assert before in BASE
    file.write_text(BASE.replace(before, after), encoding="utf-8")
    with pytest.raises(RestartNeeded) as raised:
        await reader.read(running)
    reader.close()
    refused: list[str] = []
    assert should_restart(raised.value, {"pg-main": cast("GroupLoop", FakeLoop(ttl_s))}, refused) is restarts
    assert bool(refused) is not restarts
    assert ttl_s != 2.0 or "`quorate switchover`, then reload again" in refused[0]


async def test_reading_from_a_hung_disk_times_out(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reloading, "READ_TIMEOUT_S", 0.05)
    running = load(file, {})
    reader = FileReader(file, {}, "pg1")
    release = threading.Event()
    monkeypatch.setattr(reloading, "read_text", lambda *_, **__: release.wait(10))
    with pytest.raises(ConfigurationError, match=f"timed out after 0.05 s reading {os.fspath(file)}"):
        await reader.read(running)
    release.set()
    reader.close()
