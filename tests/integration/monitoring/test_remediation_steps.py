"""Tests of the remediation steps that restart a container or a unit, with real Docker and systemd."""

import os

import pytest

from actions.base import ActionError
from agent.configuration.sections.remediations import Restart, Step
from agent.remediation.steps import execute_step
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.docker import DockerServer
from tests.servers.systemd import SystemdServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]


async def no_switchover(_group: str, _node: str) -> str:
    raise AssertionError("no group is concerned")


async def test_container_is_restarted_unless_it_is_paused_or_missing() -> None:
    with DockerServer(require_part("Docker")) as docker:
        docker.start()
        docker.create("Shop.1", "trap 'exit 0' TERM; sleep 600 & wait")
        step = Step(restart=Restart(container="Shop.1", host=docker.host))
        docker.cli("start", "Shop.1")
        started_at = docker.cli("inspect", "--format={{.State.StartedAt}}", "Shop.1")
        assert await execute_step(step, "n1", no_switchover) == "restarted container Shop.1"
        assert docker.cli("inspect", "--format={{.State.Running}}", "Shop.1") == "true"
        assert docker.cli("inspect", "--format={{.State.StartedAt}}", "Shop.1") != started_at
        docker.cli("pause", "Shop.1")
        with pytest.raises(ActionError, match="not restarted because it is paused"):
            await execute_step(step, "n1", no_switchover)
        docker.remove("Shop.1")
        with pytest.raises(ActionError, match="not restarted because it is missing"):
            await execute_step(step, "n1", no_switchover)


async def test_failed_unit_is_restarted_and_a_missing_one_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    require_part("systemd")
    with SystemdServer() as host:
        host.start()
        monkeypatch.setenv("PATH", f"{host.folder}:{os.environ['PATH']}")
        host.write("job.service", "[Service]\nExecStart=/bin/sleep 600\n")
        host.systemctl("start", "job.service")
        host.systemctl("kill", "--signal=KILL", "job.service")
        await eventually_async(lambda: host.systemctl("is-active", "job.service") == "failed", 20)
        assert await execute_step(Step(restart=Restart(unit="job.service")), "n1", no_switchover) == "restarted job.service"
        assert host.systemctl("is-active", "job.service") == "active"
        with pytest.raises(ActionError, match=r"systemctl exited with code 5: .*none\.service not found"):
            await execute_step(Step(restart=Restart(unit="none.service")), "n1", no_switchover)
