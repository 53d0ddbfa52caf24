import pytest
from pydantic import ValidationError

from agent.toolkit.clients.docker_client import Container, ContainerState
from checks.base import Level
from checks.docker import DockerOptions, evaluate

RUNNING = Container(ContainerState.RUNNING, image="shop:1")


@pytest.mark.parametrize(
    ("container", "level", "expected"),
    [
        (
            Container(ContainerState.EXITED, exit_code=137, is_out_of_memory=True),
            "liveness",
            "unhealthy: job is exited (killed, out of memory)",
        ),
        (Container(ContainerState.RESTARTING, exit_code=1), "liveness", "unhealthy: job is restarting (exit code 1)"),
        (
            Container(ContainerState.RUNNING, health="starting"),
            "readiness",
            "degraded: job is running, but its Docker health check has not passed yet",
        ),
        (Container(ContainerState.RUNNING, health="healthy"), "readiness", "healthy: job is running"),
        (RUNNING, "deep", "degraded: job restarted twice"),
    ],
)
def test_container_state_determines_status_and_message(container: Container, level: str, expected: str) -> None:
    status, sentence, *_ = evaluate(DockerOptions(container="job"), Level(level), container, 2 if level == "deep" else 0)
    assert f"{status}: {sentence}".startswith(expected.replace("twice", "2 times"))


def test_invalid_docker_host_is_rejected() -> None:
    for host in ("/var/run/docker.sock", "http://127.0.0.1:2375"):
        with pytest.raises(ValidationError, match="expected unix:///"):
            DockerOptions(container="job", host=host)
