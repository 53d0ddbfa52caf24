"""Tests how a systemd unit's cgroup is found, and which units are refused. A script replaces systemctl."""

import contextlib
import os
from pathlib import Path

import pytest

from actions.base import ActionError, Guard
from agent.configuration.sections.instances import Service as ServiceSection
from agent.decision.view import ServiceState
from agent.engines.service.adapter import ServiceAdapter
from agent.engines.service.processes import cgroup_of, target_of
from agent.toolkit.clock import SystemClock
from agent.watchdog.deadline import TargetKind

MOUNTS = """\
30 24 0:26 / /sys/fs/cgroup ro,nosuid - tmpfs tmpfs ro
31 30 0:27 / /sys/fs/cgroup/unified rw,nosuid - cgroup2 cgroup2 rw
"""


async def _ignore_step(_: str) -> None:
    """Discard the progress message."""


GUARD = Guard(lambda: None, _ignore_step)


@pytest.mark.parametrize(
    ("unit", "cgroup"),
    [
        ("traefik.service", "system.slice/traefik.service"),
        ("cron-job@1.service", "system.slice/system-cron\\x2djob.slice/cron-job@1.service"),
    ],
)
def test_cgroup_of_a_unit_is_derived_from_its_name(tmp_path: Path, unit: str, cgroup: str) -> None:
    mounts = tmp_path / "mountinfo"
    mounts.write_text(MOUNTS)
    assert cgroup_of(unit, mounts, {}) == Path("/sys/fs/cgroup/unified") / cgroup
    section = ServiceSection.model_validate({"runs": "everywhere", "unit": unit})
    target = target_of(section, 0.5)
    assert target is not None
    assert target.kind == TargetKind.CGROUP


UNIT_PROPERTIES = {"LoadState": "loaded", "ControlGroup": "", "Slice": "jobs-night.slice", "User": "nobody", "Restart": "no"}


@pytest.mark.parametrize(
    ("properties", "euid", "message"),
    [
        ({}, 0, ""),
        ({}, 4242, "job.service cannot be fenced"),
        ({"Restart": "always"}, 0, "has Restart=always"),
        ({"LoadState": "not-found"}, 0, "unit job.service does not exist"),
    ],
)
async def test_unit_that_cannot_be_fenced_never_becomes_a_standby(
    program_dir: Path, monkeypatch: pytest.MonkeyPatch, properties: dict[str, str], euid: int, message: str
) -> None:
    systemctl = program_dir / "systemctl"
    systemctl.write_text(
        "#!/bin/sh\n" + "".join(f"echo {key}={value}\n" for key, value in {**UNIT_PROPERTIES, **properties}.items()), encoding="ascii"
    )
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(program_dir), prepend=os.pathsep)
    monkeypatch.setattr(os, "geteuid", lambda: euid)
    monkeypatch.setattr("agent.watchdog.process_access._has", lambda *_: euid == 0)
    section = ServiceSection.model_validate({"runs": "leader", "unit": "job.service"})
    target = target_of(section, 0.5)
    assert target is not None
    assert target.data_dir.endswith("/jobs.slice/jobs-night.slice/job.service")
    service = ServiceAdapter(section, target, program_dir / "g.leads", SystemClock())
    with pytest.raises(ActionError, match=message) if message else contextlib.nullcontext():
        await service.start(GUARD)
    status = await service.read(1.0)
    assert (status.state, message in status.unhealthy_reason) == (ServiceState.DOWN if message else ServiceState.STANDBY, True)
