"""Tests fencing while systemd may still have a start job pending.

A fake systemctl represents the job as a file, and the unit's processes are found by their working directory. As with Type=simple, it
reports the unit as started once the process exists, a moment before the process enters that directory.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.instances import Service as Section
from agent.decision.view import ServiceState
from agent.engines.service.adapter import ServiceAdapter
from agent.toolkit.clock import SystemClock
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.places import kill_target
from tests.guards import GUARD
from tests.polling import eventually_async

SYSTEMCTL = """#!/bin/sh
cd {here} && echo $1 >>asked
case $1 in
    start) [ -e denied ] && exit 4; touch job; [ -e busy ] && exec sleep 60; rm job; (sleep 0.1; cd own; exec sleep 60) >/dev/null 2>&1 & ;;
    stop) [ ! -e denied ] && rm -f job ;;
    show) echo ActiveState=inactive; echo Job=$([ -e job ] && echo 7) ;;
esac
"""


@pytest.fixture
def make(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[], ServiceAdapter]]:
    """Yield a factory of adapters. Each call represents a restart of the agent."""
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(SYSTEMCTL.format(here=tmp_path), encoding="ascii")
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    (tmp_path / "own").mkdir()
    section = Section.model_validate({"runs": "leader", "unit": "job.service", "start_timeout": 5.0, "stop_timeout": 5.0})
    place = Target(str(tmp_path / "own"), os.getuid(), 0.5, kind=TargetKind.FOLDER.value)
    yield lambda: ServiceAdapter(section, place, tmp_path / "g.leads", SystemClock())
    kill_target(place)


async def cut_short(service: ServiceAdapter, folder: Path) -> None:
    """Cancel a promotion, as a fence does, while systemd's start job is still pending."""
    (folder / "busy").touch()
    promoting = asyncio.create_task(service.promote(None, (), GUARD))
    await eventually_async((folder / "job").exists)
    promoting.cancel()
    await asyncio.wait({promoting})


async def test_a_start_that_did_not_end_well_is_over_only_when_systemd_has_called_it_off(
    tmp_path: Path, make: Callable[[], ServiceAdapter]
) -> None:
    service = make()
    await cut_short(service, tmp_path)
    for life in (service, make()):
        assert (await life.read(1.0)).state is ServiceState.CRASHED, "there is no process, but one may still start"
    (tmp_path / "denied").touch()
    with pytest.raises(ActionError, match="systemctl exited with code 1"):
        await service.fence(GUARD)
    assert (await service.read(1.0)).state is ServiceState.CRASHED
    (tmp_path / "denied").unlink()
    await service.fence(GUARD)
    assert not (tmp_path / "job").exists()
    for life in (service, make()):
        assert (await life.read(1.0)).state is ServiceState.DOWN


async def test_a_clean_stop_calls_it_off_too(tmp_path: Path, make: Callable[[], ServiceAdapter]) -> None:
    await cut_short(make(), tmp_path)
    heir = make()
    assert await heir.stop(GUARD) is not None
    assert (await heir.read(1.0)).state is ServiceState.DOWN


async def test_the_fence_of_one_that_was_started_well_waits_for_nobody(tmp_path: Path, make: Callable[[], ServiceAdapter]) -> None:
    service = make()
    await service.promote(None, (), GUARD)
    for life in (service, make()):
        assert (await life.read(1.0)).state is ServiceState.PRIMARY
    asked = (tmp_path / "asked").read_text(encoding="ascii")
    await make().fence(GUARD)
    assert (tmp_path / "asked").read_text(encoding="ascii") == asked


async def test_who_may_not_even_start_it_is_not_held_up_by_a_stop_that_is_denied(
    tmp_path: Path, make: Callable[[], ServiceAdapter]
) -> None:
    service = make()
    (tmp_path / "denied").touch()
    with pytest.raises(ActionError, match="systemctl exited with code 4"):
        await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert (await service.read(1.0)).state is ServiceState.DOWN


async def test_a_systemd_that_cannot_be_reached_has_nothing_to_call_off(tmp_path: Path, make: Callable[[], ServiceAdapter]) -> None:
    """Regression test: every fence waited for a confirmation from systemd that never came, so the lease could not be released."""
    service = make()
    (tmp_path / "systemctl").write_text("#!/bin/sh\nexit 1\n", encoding="ascii")
    with pytest.raises(ActionError, match="systemd is not responding"):
        await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert (await service.read(1.0)).state is ServiceState.DOWN
