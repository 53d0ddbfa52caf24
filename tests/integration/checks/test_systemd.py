"""Tests of the systemd check with a real systemd."""

import os
import shutil
from collections.abc import Iterator

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.systemd import SystemdCheck, SystemdOptions
from tests.polling import eventually_async
from tests.servers.systemd import SystemdServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture(scope="module")
def systemd() -> Iterator[SystemdServer]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    require_part("systemd")
    with SystemdServer() as host:
        host.start()
        host.write("job.service", "[Service]\nExecStart=/bin/sleep 600\n")
        host.write("fails.service", "[Service]\nExecStart=/bin/false\n")
        host.write("again.service", "[Service]\nExecStart=/bin/sleep 600\nRestart=always\nRestartSec=100ms\n")
        yield host


@pytest.fixture
def host(systemd: SystemdServer, monkeypatch: pytest.MonkeyPatch) -> SystemdServer:
    monkeypatch.setenv("PATH", f"{systemd.folder}:{os.environ['PATH']}")
    return systemd


def make_check(unit: str | None, level: Level = Level.LIVENESS) -> SystemdCheck:
    return SystemdCheck(level, SystemdOptions(unit=unit))


async def probe(check: SystemdCheck) -> Result:
    return await check.probe(10.0, RunLog())


async def test_active_inactive_and_missing_units_are_reported(host: SystemdServer) -> None:
    host.systemctl("start", "job.service")
    running = await probe(make_check("job.service"))
    assert (running.status, running.sentence) == (Status.HEALTHY, "job.service is active (running)")
    host.systemctl("stop", "job.service")
    stopped = await probe(make_check("job.service"))
    assert (stopped.status, stopped.sentence) == (Status.UNHEALTHY, "job.service is inactive")
    absent = await probe(make_check("jbo.service"))
    assert (absent.status, absent.sentence) == (Status.UNHEALTHY, "unit jbo.service does not exist on this host")


async def test_frozen_unit_is_unhealthy_and_triggers_nothing(host: SystemdServer) -> None:
    from tests.plugins.left_out import left_out  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    if (bus := shutil.which("dbus-daemon")) is None:
        left_out("no D-Bus, which `systemctl freeze` needs", "install the package dbus")
    host.write("dbus.socket", "[Socket]\nListenStream=/run/dbus/system_bus_socket\n")
    command = f"{bus} --system --address=systemd: --nofork --nopidfile --systemd-activation"
    host.write("dbus.service", f"Requires=dbus.socket\nAfter=dbus.socket\n[Service]\nType=notify\nExecStart={command}\n")
    host.systemctl("start", "dbus.service", "job.service")

    def is_frozen() -> bool:
        host.systemctl("freeze", "job.service")  # it fails until systemd has connected to the bus
        return host.systemctl("show", "--property=FreezerState", "job.service") == "FreezerState=frozen"

    await eventually_async(is_frozen)
    try:
        result = await probe(make_check("job.service"))
    finally:
        host.systemctl("thaw", "job.service")
    assert (result.status, result.causes, result.is_alert_only) == (Status.UNHEALTHY, ("paused",), True)
    assert result.sentence == "job.service is frozen. To resume it, run: systemctl thaw job.service"
    assert (await probe(make_check("job.service"))).status is Status.HEALTHY


async def test_check_without_a_unit_reports_any_failed_unit(host: SystemdServer) -> None:
    assert (await probe(make_check(None))).sentence == "no unit on this host has failed"
    host.systemctl("start", "fails.service")
    await eventually_async(lambda: host.systemctl("is-failed", "fails.service") == "failed", 20)
    result = await probe(make_check(None))
    assert (result.status, result.sentence) == (Status.UNHEALTHY, "failed units: fails.service")
    assert (await probe(make_check("fails.service"))).sentence == "fails.service is failed: exit-code"
    host.systemctl("reset-failed")


async def test_restart_since_the_last_check_is_degraded(host: SystemdServer) -> None:
    host.systemctl("start", "again.service")
    check = make_check("again.service", Level.DEEP)
    assert (await probe(check)).status is Status.HEALTHY
    host.systemctl("kill", "--signal=KILL", "again.service")
    await eventually_async(
        lambda: host.systemctl("show", "--property=NRestarts,SubState", "again.service").split() == ["NRestarts=1", "SubState=running"], 20
    )
    result = await probe(check)
    assert (result.status, result.sentence) == (Status.DEGRADED, "again.service is active, but restarted once since the last check")
    assert (await probe(check)).status is Status.HEALTHY


async def test_umbrella_unit_has_the_status_of_its_instances(host: SystemdServer) -> None:
    """Debian's postgresql.service is such a unit. It stays active whatever happens to its clusters."""
    host.write("db@.service", "PartOf=db.service\n[Service]\nExecStart=/bin/sleep 600\n")
    host.write("other.service", "PartOf=db.service\n[Service]\nExecStart=/bin/sleep 600\n")
    oneshot = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n"
    host.write("db.service", f"Wants=db@a.service db@b.service other.service\n{oneshot}")
    host.write("rules.service", oneshot)
    host.systemctl("start", "db.service", "rules.service", "db@a.service", "db@b.service")
    host.systemctl("stop", "other.service")
    assert [(await probe(make_check(unit))).status for unit in ("db.service", "rules.service")] == [Status.HEALTHY] * 2
    host.systemctl("stop", "db@a.service")
    result = await probe(make_check("db.service"))
    assert (result.status, result.sentence) == (Status.DEGRADED, "db.service is active, but db@a.service is inactive")
    host.systemctl("stop", "db@b.service")
    assert (await probe(make_check("db.service"))).status is Status.UNHEALTHY


@pytest.mark.parametrize("unit", ["loop.service", None])
async def test_unit_that_runs_at_every_probe_but_keeps_crashing_is_unhealthy(host: SystemdServer, unit: str | None) -> None:
    host.write("loop.service", "StartLimitIntervalSec=0\n[Service]\nExecStart=/bin/sleep 600\nRestart=always\nRestartSec=100ms\n")
    host.systemctl("start", "loop.service")
    check = make_check(unit, Level.READINESS)
    results = [await probe(check)]
    for restarts in (1, 2, 3):
        host.systemctl("kill", "--signal=KILL", "loop.service")
        running = [f"NRestarts={restarts}", "SubState=running"]
        await eventually_async(
            lambda running=running: host.systemctl("show", "--property=NRestarts,SubState", "loop.service").split() == running
        )
        results.append(await probe(check))
    host.systemctl("stop", "loop.service")
    host.systemctl("start", "loop.service")
    results.append(await probe(check))
    host.systemctl("stop", "loop.service")
    assert [(result.causes, result.is_alert_only) for result in results] == [((), False)] * 3 + [(("crash_loop",), True), ((), False)]
