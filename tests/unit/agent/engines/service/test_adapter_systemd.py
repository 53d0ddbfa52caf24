"""Tests fencing while systemd may still have a start job pending.

A fake systemctl represents the job as a file, and the unit's processes are found by their working directory. As with Type=simple, it
reports the unit as started once the process exists, a moment before the process enters that directory.
"""

import asyncio
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.sections.instances import Service as ServiceSection
from agent.decision.view import ServiceState
from agent.engines.service.adapter import ServiceAdapter
from agent.toolkit.clock import SystemClock
from agent.watchdog.deadline import Target, TargetKind
from agent.watchdog.targets import kill_target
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
def make_adapter(program_dir: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[], ServiceAdapter]]:
    """Yield a factory of adapters. Each call represents a restart of the agent."""
    systemctl = program_dir / "systemctl"
    systemctl.write_text(SYSTEMCTL.format(here=program_dir), encoding="ascii")
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(program_dir), prepend=os.pathsep)
    (program_dir / "own").mkdir()
    section = ServiceSection.model_validate({"runs": "leader", "unit": "job.service", "start_timeout": 5.0, "stop_timeout": 5.0})
    target = Target(str(program_dir / "own"), os.getuid(), 0.5, kind=TargetKind.FOLDER.value)
    yield lambda: ServiceAdapter(section, target, program_dir / "g.leads", SystemClock())
    kill_target(target)


async def interrupt_start(service: ServiceAdapter, directory: Path) -> None:
    """Cancel a promotion, as a fence does, while systemd's start job is still pending."""
    (directory / "busy").touch()
    promoting = asyncio.create_task(service.promote(None, (), GUARD))
    await eventually_async((directory / "job").exists)
    promoting.cancel()
    await asyncio.wait({promoting})


async def test_interrupted_start_counts_as_down_only_after_systemd_cancels_the_job(
    program_dir: Path, make_adapter: Callable[[], ServiceAdapter]
) -> None:
    service = make_adapter()
    await interrupt_start(service, program_dir)
    for adapter in (service, make_adapter()):
        assert (await adapter.read(1.0)).state is ServiceState.CRASHED, "there is no process, but one may still start"
    (program_dir / "denied").touch()
    with pytest.raises(ActionError, match="systemctl exited with code 1"):
        await service.fence(GUARD)
    assert (await service.read(1.0)).state is ServiceState.CRASHED
    (program_dir / "denied").unlink()
    await service.fence(GUARD)
    assert not (program_dir / "job").exists()
    for adapter in (service, make_adapter()):
        assert (await adapter.read(1.0)).state is ServiceState.DOWN


async def test_clean_stop_also_cancels_the_pending_start_job(program_dir: Path, make_adapter: Callable[[], ServiceAdapter]) -> None:
    await interrupt_start(make_adapter(), program_dir)
    after_restart = make_adapter()
    assert await after_restart.stop(GUARD) is not None
    assert (await after_restart.read(1.0)).state is ServiceState.DOWN


async def test_fence_after_a_successful_start_does_not_call_systemctl(
    program_dir: Path, make_adapter: Callable[[], ServiceAdapter]
) -> None:
    service = make_adapter()
    await service.promote(None, (), GUARD)
    for adapter in (service, make_adapter()):
        assert (await adapter.read(1.0)).state is ServiceState.PRIMARY
    systemctl_calls = (program_dir / "asked").read_text(encoding="ascii")
    await make_adapter().fence(GUARD)
    assert (program_dir / "asked").read_text(encoding="ascii") == systemctl_calls


async def test_fence_succeeds_if_systemd_denied_the_start_and_also_denies_the_stop(
    program_dir: Path, make_adapter: Callable[[], ServiceAdapter]
) -> None:
    service = make_adapter()
    (program_dir / "denied").touch()
    with pytest.raises(ActionError, match="systemctl exited with code 4"):
        await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert (await service.read(1.0)).state is ServiceState.DOWN


async def test_fence_succeeds_if_systemd_was_unreachable_at_the_start(
    program_dir: Path, make_adapter: Callable[[], ServiceAdapter]
) -> None:
    """Regression test: every fence waited for a confirmation from systemd that never came, so the lease could not be released."""
    service = make_adapter()
    (program_dir / "systemctl").write_text("#!/bin/sh\nexit 1\n", encoding="ascii")
    with pytest.raises(ActionError, match="systemd is not responding"):
        await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert (await service.read(1.0)).state is ServiceState.DOWN
