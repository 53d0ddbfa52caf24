"""Tests of the systemd check with a real systemd."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.systemd import SystemdCheck, SystemdOptions
from tests.polling import eventually_async
from tests.servers.systemd import SystemdServer

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def booted() -> Iterator[SystemdServer]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    require_part("systemd")
    with SystemdServer() as host:
        host.start()
        host.write("job.service", "[Service]\nExecStart=/bin/sleep 600\n")
        host.write("fails.service", "[Service]\nExecStart=/bin/false\n")
        host.write("again.service", "[Service]\nExecStart=/bin/sleep 600\nRestart=always\nRestartSec=100ms\n")
        yield host


@pytest.fixture
def host(booted: SystemdServer, monkeypatch: pytest.MonkeyPatch) -> SystemdServer:
    monkeypatch.setenv("PATH", f"{booted.folder}:{os.environ['PATH']}")
    return booted


def make(unit: str | None, level: Level = Level.LIVENESS) -> SystemdCheck:
    return SystemdCheck(level, SystemdOptions(unit=unit))


async def look(check: SystemdCheck) -> Result:
    return await check.probe(10.0, RunLog())


async def test_a_unit_that_runs_and_one_that_does_not(host: SystemdServer) -> None:
    host.tell("start", "job.service")
    runs = await look(make("job.service"))
    assert (runs.status, runs.sentence) == (Status.HEALTHY, "job.service is active (running)")
    host.tell("stop", "job.service")
    stopped = await look(make("job.service"))
    assert (stopped.status, stopped.sentence) == (Status.UNHEALTHY, "job.service is inactive")
    absent = await look(make("jbo.service"))
    assert (absent.status, absent.sentence) == (Status.UNHEALTHY, "unit jbo.service does not exist on this host")


async def test_without_a_unit_none_may_have_failed(host: SystemdServer) -> None:
    assert (await look(make(None))).sentence == "no unit on this host has failed"
    host.tell("start", "fails.service")
    await eventually_async(lambda: host.tell("is-failed", "fails.service") == "failed", 20)
    found = await look(make(None))
    assert (found.status, found.sentence) == (Status.UNHEALTHY, "failed units: fails.service")
    assert (await look(make("fails.service"))).sentence == "fails.service is failed: exit-code"
    host.tell("reset-failed")


async def test_one_that_is_started_anew_again_and_again(host: SystemdServer) -> None:
    host.tell("start", "again.service")
    check = make("again.service", Level.DEEP)
    assert (await look(check)).status is Status.HEALTHY
    host.tell("kill", "--signal=KILL", "again.service")
    await eventually_async(
        lambda: host.tell("show", "--property=NRestarts,SubState", "again.service").split() == ["NRestarts=1", "SubState=running"], 20
    )
    found = await look(check)
    assert (found.status, found.sentence) == (Status.DEGRADED, "again.service is active, but restarted once since the last check")
    assert (await look(check)).status is Status.HEALTHY


async def test_a_unit_that_only_groups_its_instances_has_their_status(host: SystemdServer) -> None:
    """Debian's postgresql.service is such a unit. It stays active whatever happens to its clusters."""
    host.write("db@.service", "PartOf=db.service\n[Service]\nExecStart=/bin/sleep 600\n")
    host.write("other.service", "PartOf=db.service\n[Service]\nExecStart=/bin/sleep 600\n")
    oneshot = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
    host.write("db.service", f"Wants=db@a.service db@b.service other.service\n{oneshot}")
    host.write("rules.service", oneshot)
    host.tell("start", "db.service", "rules.service", "db@a.service", "db@b.service")
    host.tell("stop", "other.service")
    assert [(await look(make(unit))).status for unit in ("db.service", "rules.service")] == [Status.HEALTHY] * 2
    host.tell("stop", "db@a.service")
    found = await look(make("db.service"))
    assert (found.status, found.sentence) == (Status.DEGRADED, "db.service is active, but db@a.service is inactive")
    host.tell("stop", "db@b.service")
    assert (await look(make("db.service"))).status is Status.UNHEALTHY
