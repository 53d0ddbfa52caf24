import os
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from agent.configuration.loader import load
from agent.daemon import reloading
from agent.daemon.reloading import FileReader
from agent.daemon.restarting import groups_with_a_short_lease
from agent.group.loop import GroupLoop
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.configuration.conftest import BASE

CHECK = "checks:\n  gate: {type: tcp, address: '127.0.0.1:1'}\n"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "quorate.yaml"
    path.write_text(BASE)
    return path


async def test_changed_checks_and_priorities_are_read_from_the_file(file: Path) -> None:
    running = load(file, {})
    reader = FileReader(file, {}, "pg1")
    file.write_text(CHECK + BASE.replace("priority: 90", "priority: 80"))
    reloaded = await reader.read(running)
    assert [check.name for check in reloaded.catalogue] == ["gate"]
    assert reloaded.groups["pg-main"].members["pg2"].priority == 80


async def test_reload_refuses_an_invalid_file_and_a_change_that_needs_a_restart(file: Path) -> None:
    running = load(file, {})
    reader = FileReader(file, {}, "pg1")
    for text, message in ((BASE + "nonsense: 1\n", "unknown key"), (BASE.replace("8482", "8483"), "requires a restart")):
        file.write_text(text)
        with pytest.raises(ConfigurationError, match=message):
            await reader.read(running)


@pytest.mark.parametrize(
    ("ttl_s", "is_paused", "is_short"), [(None, False, False), (5.0, False, False), (2.0, False, True), (2.0, True, False)]
)
def test_agent_does_not_restart_if_its_lease_would_expire_first(ttl_s: float | None, is_paused: bool, is_short: bool) -> None:
    lease = None if ttl_s is None else SimpleNamespace(record=SimpleNamespace(terms=SimpleNamespace(ttl_s=ttl_s)), stays_paused=is_paused)
    loop = SimpleNamespace(context=SimpleNamespace(runtime_state=SimpleNamespace(held_lease=lease)))
    assert groups_with_a_short_lease({"pg-main": cast("GroupLoop", loop)}) == ["pg-main"] * is_short


async def test_reading_from_a_hung_disk_times_out(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reloading, "READ_TIMEOUT_S", 0.05)
    running = load(file, {})
    reader = FileReader(file, {}, "pg1")
    release = threading.Event()
    monkeypatch.setattr(reloading, "read_text", lambda *_, **__: release.wait(10))
    with pytest.raises(ConfigurationError, match=f"timed out after 0.05 s reading {os.fspath(file)}"):
        await reader.read(running)
    release.set()
