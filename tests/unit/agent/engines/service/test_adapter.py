"""Tests the service adapter with real programs, each in its own directory."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from agent.configuration.instances import Service as Section
from agent.decision.view import ServiceState, ServiceView
from agent.engines.contract import SupportsHealthChecks
from agent.engines.service.adapter import ServiceAdapter
from agent.engines.service.place import target_of
from agent.engines.service.rules import FIXED_POSITION
from agent.toolkit.clock import SystemClock
from agent.watchdog.deadline import TargetKind
from agent.watchdog.places import pids_of
from checks.base import Status
from tests.polling import eventually


async def _step(_: str) -> None:
    """Discard the progress message."""


GUARD = Guard(lambda: None, _step)


@pytest.fixture
def made() -> Iterator[list[ServiceAdapter]]:
    """Yield a list of adapters whose processes are killed after the test."""
    services: list[ServiceAdapter] = []
    yield services
    for service in services:
        place = service._target
        for pid in () if place is None else pids_of(place):
            os.kill(pid, signal.SIGKILL)
        for child in service._children:
            child.wait()


def service_of(tmp_path: Path, made: list[ServiceAdapter], runs: str, **keys: object) -> ServiceAdapter:
    folder = tmp_path / "own"
    folder.mkdir(exist_ok=True)
    section = Section.model_validate({"runs": runs, "program": ["/bin/sleep", "60"], "directory": folder, **keys})
    made.append(ServiceAdapter(section, target_of(section, 0.5), tmp_path / "g.leads", SystemClock()))
    return made[-1]


async def read(service: ServiceAdapter) -> ServiceView:
    return await service.read(1.0)


async def test_alone_it_stands_by_without_a_process_and_a_crash_is_told(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "leader")
    assert (await read(service)).state is ServiceState.DOWN
    await service.start(GUARD)
    assert (await read(service)).state is ServiceState.STANDBY
    assert service.main_pid() is None
    await service.promote(None, (), GUARD)
    assert (await read(service)).state is ServiceState.PRIMARY
    pid = service.main_pid()
    assert pid is not None
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: service.main_pid() is None)
    assert (await read(service)).state is ServiceState.DOWN, "a crashed service is not a standby"


async def test_alone_it_is_stopped_cleanly_and_fenced(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "leader")
    await service.promote(None, (), GUARD)
    assert await service.stop(GUARD) == FIXED_POSITION
    await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert service.main_pid() is None
    assert (service.guarded_as, service.data_dir) == (TargetKind.FOLDER, tmp_path / "own")


async def test_an_agent_that_restarts_finds_it(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    await service_of(tmp_path, made, "leader").promote(None, (), GUARD)
    heir = service_of(tmp_path, made, "leader")
    assert (await read(heir)).state is ServiceState.PRIMARY
    assert await heir.stop(GUARD) == FIXED_POSITION


async def test_it_does_not_outlive_a_permission_that_ended_meanwhile(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "leader")
    asked = []

    def permit() -> None:
        asked.append(1)
        if len(asked) > 1:
            raise ActionTooLate("the lease ran out")

    with pytest.raises(ActionTooLate):
        await service.promote(None, (), Guard(permit, _step))
    assert service.main_pid() is None


async def test_what_runs_everywhere_leads_by_a_mark_and_lives_on_after_a_fence(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "everywhere")
    assert (await read(service)).state is ServiceState.DOWN
    await service.start(GUARD)
    pid = service.main_pid()
    assert pid is not None
    assert (await read(service)).state is ServiceState.STANDBY
    await service.promote(None, (), GUARD)
    assert (await read(service_of(tmp_path, made, "everywhere"))).state is ServiceState.PRIMARY, "also for an agent that restarted"
    await service.fence(GUARD)
    assert (await read(service)).state is ServiceState.DOWN
    assert service.main_pid() == pid
    assert (service.guarded_as, service.data_dir) == (TargetKind.ADDRESSES, None)


async def test_a_mark_of_another_boot_is_none(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "everywhere")
    await service.start(GUARD)
    (tmp_path / "g.leads").write_text("another", encoding="ascii")
    assert (await read(service)).state is ServiceState.STANDBY


async def test_it_says_what_its_checks_say(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "everywhere", health=["edge"], program=None, directory=None)
    assert isinstance(service, SupportsHealthChecks)
    await service.start(GUARD)
    service.on_check_result("edge", Status.UNHEALTHY, "returned HTTP 502")
    assert (await read(service)).unhealthy_reason == "edge: returned HTTP 502"


async def test_what_nobody_can_start_says_so(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "everywhere", program=None)
    with pytest.raises(ActionError, match="no way to start it"):
        await service.start(GUARD)


NAP = f"60.{os.getpid()}"
"""A sleep duration unique to this process, so that processes of tests that run in parallel are not mistaken for ours."""
STRAYS = {
    "daemon of a start command": {
        "program": None,
        "start": ["/bin/sh", "-c", f"cd /; exec sleep {NAP} >/dev/null 2>&1 &"],
        "stop": ["/bin/true"],
    },
    "program that changes directory": {"program": ["/bin/sh", "-c", f"cd /; exec sleep {NAP}"]},
    "a program in the background": {"program": ["/bin/sh", "-c", f"cd /; exec sleep {NAP} & exit 0"]},
}


@pytest.mark.parametrize("keys", STRAYS.values(), ids=STRAYS.keys())
async def test_what_no_fence_finds_is_never_called_over(
    tmp_path: Path, made: list[ServiceAdapter], strays: Callable[[], list[int]], keys: dict[str, object]
) -> None:
    service = service_of(tmp_path, made, "leader", **keys)
    await service.start(GUARD)
    with contextlib.suppress(ActionError):  # a program may be seen in its directory before it changes to another
        await service.promote(None, (), GUARD)
    eventually(lambda: service.main_pid() is None)
    seen = await read(service)
    assert (seen.state, "fencing cannot find it" in seen.unhealthy_reason) == (ServiceState.PRIMARY, True), (
        "no other node may start a second instance"
    )
    with pytest.raises(ActionError, match="fencing cannot find it"):
        await service.fence(GUARD)
    with pytest.raises(ActionError, match="fencing cannot find it"):
        await service.stop(GUARD)
    assert len(strays()) <= 1


@pytest.fixture
def strays() -> Iterator[Callable[[], list[int]]]:
    """Yield a function that lists this test's processes that escaped to the root directory. They are killed after the test."""

    def living() -> list[int]:
        found = []
        for process in Path("/proc").iterdir():
            with contextlib.suppress(OSError):
                is_it = (process / "cmdline").read_bytes() == f"sleep\0{NAP}\0".encode() and (process / "cwd").readlink() == Path("/")
                found += [int(process.name)] if is_it else []
        return found

    yield living
    for pid in living():
        os.kill(pid, signal.SIGKILL)


async def test_who_ends_right_after_the_start_rests(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "leader", program=["/bin/false"])
    await service.start(GUARD)
    assert (await read(service)).unhealthy_reason == ""
    with contextlib.suppress(ActionError):  # it may be seen running before it exits
        await service.promote(None, (), GUARD)
    eventually(lambda: service.main_pid() is None)
    assert (await read(service)).unhealthy_reason.startswith("the service keeps failing to start")
    await service.fence(GUARD)
    await service.start(GUARD)
    seen = await read(service)
    assert (seen.state, seen.unhealthy_reason.partition(":")[0]) == (ServiceState.STANDBY, "the service keeps failing to start")


async def test_a_user_that_is_not_there_is_said_and_ends_no_agent(tmp_path: Path, made: list[ServiceAdapter]) -> None:
    service = service_of(tmp_path, made, "leader", os_user="no-such-user")
    with pytest.raises(ActionError, match="user no-such-user does not exist"):
        await service.start(GUARD)
    seen = await read(service)
    assert (seen.state, seen.unhealthy_reason) == (ServiceState.DOWN, "system user no-such-user does not exist")


async def test_a_fence_that_is_not_permitted_says_so(tmp_path: Path, made: list[ServiceAdapter], monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_: object) -> tuple[int, ...]:
        raise PermissionError(1, "Operation not permitted")

    service = service_of(tmp_path, made, "leader")
    monkeypatch.setattr("agent.engines.service.adapter.kill_target", refuse)
    with pytest.raises(ActionError, match=r"cannot kill .*: Operation not permitted"):
        await service.fence(GUARD)
