"""Tests the service adapter with real programs, each in its own directory."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.program_service import start_program
from agent.configuration.sections.instances import Service as ServiceSection
from agent.decision.view import ServiceState, ServiceView
from agent.engines.contract import SupportsHealthChecks
from agent.engines.service.adapter import ServiceAdapter
from agent.engines.service.processes import target_of
from agent.engines.service.rules import FIXED_POSITION
from agent.toolkit.waiting import cancel_and_wait
from agent.watchdog.deadline import TargetKind
from agent.watchdog.targets import pids_of
from checks.base import Status
from tests.plugins.steady_clock import LoopClock
from tests.polling import eventually, eventually_async


async def _ignore_step(_: str) -> None:
    """Discard the progress message."""


GUARD = Guard(lambda: None, _ignore_step)


@pytest.fixture
def adapters() -> Iterator[list[ServiceAdapter]]:
    """Yield a list of adapters whose processes are killed after the test."""
    services: list[ServiceAdapter] = []
    yield services
    for service in services:
        target = service._target
        for pid in () if target is None else pids_of(target):
            os.kill(pid, signal.SIGKILL)
        for child in service._children:
            child.wait()


def make_adapter(tmp_path: Path, adapters: list[ServiceAdapter], runs: str, **options: object) -> ServiceAdapter:
    directory = tmp_path / "own"
    directory.mkdir(exist_ok=True)
    section = ServiceSection.model_validate({"runs": runs, "program": ["/bin/sleep", "60"], "directory": directory, **options})
    adapters.append(ServiceAdapter(section, target_of(section, 0.5), tmp_path / "g.leads", LoopClock()))
    return adapters[-1]


async def read(service: ServiceAdapter) -> ServiceView:
    return await service.read(1.0)


async def test_singleton_is_standby_without_a_process_and_down_after_a_crash(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "leader")
    assert (await read(service)).state is ServiceState.DOWN
    await service.start(GUARD)
    assert (await read(service)).state is ServiceState.STANDBY
    assert pids_of(service.target) == ()
    await service.promote(None, (), GUARD)
    assert (await read(service)).state is ServiceState.PRIMARY
    pid = service.main_pid()
    assert pid is not None
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: pids_of(service.target) == ())
    assert (await read(service)).state is ServiceState.DOWN, "a crashed service is not a standby"


async def test_singleton_can_be_stopped_cleanly_and_fenced(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "leader")
    await service.promote(None, (), GUARD)
    assert await service.stop(GUARD) == FIXED_POSITION
    await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert pids_of(service.target) == ()
    assert (service.guarded_as, service.data_dir) == (TargetKind.FOLDER, tmp_path / "own")


async def test_restarted_agent_finds_the_running_service(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    await make_adapter(tmp_path, adapters, "leader").promote(None, (), GUARD)
    after_restart = make_adapter(tmp_path, adapters, "leader")
    assert (await read(after_restart)).state is ServiceState.PRIMARY
    assert await after_restart.stop(GUARD) == FIXED_POSITION


async def test_service_is_killed_if_the_permission_expires_during_promotion(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "leader")

    def permit() -> None:
        if service.main_pid() is not None:
            raise ActionTooLate("the lease ran out")

    with pytest.raises(ActionTooLate):
        await service.promote(None, (), Guard(permit, _ignore_step))
    assert pids_of(service.target) == ()


async def test_singleton_whose_start_is_delayed_until_after_the_fence_is_killed(tmp_path, adapters, monkeypatch) -> None:
    service = make_adapter(tmp_path, adapters, "leader")
    log = tmp_path / "own.quorate.log"
    os.mkfifo(log)  # opening it blocks, as on a stalled disk
    steps = []

    def start(*arguments):
        steps.append("begun")
        try:
            return start_program(*arguments)
        finally:
            steps.append("ended")

    monkeypatch.setattr("agent.engines.service.adapter.start_program", start)
    promotion = asyncio.create_task(service.promote(None, (), GUARD))
    await eventually_async(lambda: steps == ["begun"])
    await cancel_and_wait(promotion)
    await service.fence(GUARD)
    with log.open("rb"):
        await eventually_async(lambda: steps == ["begun", "ended"])
    assert pids_of(service.target) == ()


async def test_service_that_runs_everywhere_leads_by_a_marker_file_and_survives_fencing(
    tmp_path: Path, adapters: list[ServiceAdapter]
) -> None:
    service = make_adapter(tmp_path, adapters, "everywhere")
    assert (await read(service)).state is ServiceState.DOWN
    await service.start(GUARD)
    pid = service.main_pid()
    assert pid is not None
    assert (await read(service)).state is ServiceState.STANDBY
    await service.promote(None, (), GUARD)
    assert (await read(make_adapter(tmp_path, adapters, "everywhere"))).state is ServiceState.PRIMARY, "also for an agent that restarted"
    await service.fence(GUARD)
    assert (await read(service)).state is ServiceState.DOWN
    assert pids_of(service.target)[0] == pid
    assert (service.guarded_as, service.data_dir) == (TargetKind.ADDRESSES, None)


async def test_leader_marker_from_another_boot_is_ignored(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "everywhere")
    await service.start(GUARD)
    (tmp_path / "g.leads").write_text("another", encoding="ascii")
    assert (await read(service)).state is ServiceState.STANDBY


async def test_failing_health_check_makes_the_service_unhealthy(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "everywhere", health=["edge"], program=None, directory=None)
    assert isinstance(service, SupportsHealthChecks)
    await service.start(GUARD)
    service.on_check_result("edge", Status.UNHEALTHY, "returned HTTP 502")
    assert (await read(service)).unhealthy_reason == "edge: returned HTTP 502"


async def test_start_fails_if_no_start_method_is_configured(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "everywhere", program=None)
    with pytest.raises(ActionError, match="no way to start it"):
        await service.start(GUARD)


UNIQUE_SLEEP_S = f"60.{os.getpid()}"
"""A sleep duration unique to this process, so that processes of tests that run in parallel are not mistaken for ours."""
ESCAPING_SERVICES = {
    "daemon of a start command": {
        "program": None,
        "start": ["/bin/sh", "-c", f"cd /; exec sleep {UNIQUE_SLEEP_S} >/dev/null 2>&1 &"],
        "stop": ["/bin/true"],
    },
    "program that changes directory": {"program": ["/bin/sh", "-c", f"cd /; exec sleep {UNIQUE_SLEEP_S}"]},
    "a program in the background": {"program": ["/bin/sh", "-c", f"cd /; exec sleep {UNIQUE_SLEEP_S} & exit 0"]},
}


@pytest.mark.parametrize("options", ESCAPING_SERVICES.values(), ids=ESCAPING_SERVICES.keys())
async def test_process_that_fencing_cannot_find_is_never_reported_as_stopped(
    tmp_path: Path, adapters: list[ServiceAdapter], escaped_pids: Callable[[], list[int]], options: dict[str, object]
) -> None:
    service = make_adapter(tmp_path, adapters, "leader", **options)
    await service.start(GUARD)
    with contextlib.suppress(ActionError):  # a program may be seen in its directory before it changes to another
        await service.promote(None, (), GUARD)
    eventually(lambda: pids_of(service.target) == ())
    status = await read(service)
    assert (status.state, "fencing cannot find it" in status.unhealthy_reason) == (ServiceState.PRIMARY, True), (
        "no other node may start a second instance"
    )
    with pytest.raises(ActionError, match="fencing cannot find it"):
        await service.fence(GUARD)
    with pytest.raises(ActionError, match="fencing cannot find it"):
        await service.stop(GUARD)
    assert len(escaped_pids()) <= 1


@pytest.fixture
def escaped_pids() -> Iterator[Callable[[], list[int]]]:
    """Yield a function that lists this test's processes that escaped to the root directory. They are killed after the test."""

    def find_pids() -> list[int]:
        pids = []
        for process in Path("/proc").iterdir():
            with contextlib.suppress(OSError):
                matches = (process / "cmdline").read_bytes() == f"sleep\0{UNIQUE_SLEEP_S}\0".encode() and (
                    process / "cwd"
                ).readlink() == Path("/")
                pids += [int(process.name)] if matches else []
        return pids

    yield find_pids
    for pid in find_pids():
        os.kill(pid, signal.SIGKILL)


async def test_service_that_exits_right_after_starting_stays_unhealthy(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "leader", program=["/bin/false"])
    await service.start(GUARD)
    assert (await read(service)).unhealthy_reason == ""
    with contextlib.suppress(ActionError):  # it may be seen running before it exits
        await service.promote(None, (), GUARD)
    eventually(lambda: pids_of(service.target) == ())
    assert (await read(service)).unhealthy_reason.startswith("the service keeps failing to start")
    await service.fence(GUARD)
    await service.start(GUARD)
    status = await read(service)
    assert (status.state, status.unhealthy_reason.partition(":")[0]) == (ServiceState.STANDBY, "the service keeps failing to start")


async def test_missing_os_user_is_reported_without_crashing_the_agent(tmp_path: Path, adapters: list[ServiceAdapter]) -> None:
    service = make_adapter(tmp_path, adapters, "leader", os_user="no-such-user")
    with pytest.raises(ActionError, match="user no-such-user does not exist"):
        await service.start(GUARD)
    status = await read(service)
    assert (status.state, status.unhealthy_reason) == (ServiceState.DOWN, "system user no-such-user does not exist")


async def test_fence_without_permission_to_kill_raises_an_action_error(
    tmp_path: Path, adapters: list[ServiceAdapter], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_: object) -> tuple[int, ...]:
        raise PermissionError(1, "Operation not permitted")

    service = make_adapter(tmp_path, adapters, "leader")
    monkeypatch.setattr("agent.engines.service.adapter.kill_target", refuse)
    with pytest.raises(ActionError, match=r"cannot kill .*: Operation not permitted"):
        await service.fence(GUARD)
