import pytest

from checks.base import Level
from checks.systemd import evaluate


@pytest.mark.parametrize(
    ("load", "active", "sub", "result", "expected"),
    [
        ("loaded", "active", "running", "success", "healthy: job.service is active (running)"),
        ("loaded", "reloading", "reload", "success", "healthy: job.service is reloading"),
        ("loaded", "activating", "start", "success", "degraded: job.service is activating"),
        ("loaded", "activating", "auto-restart", "signal", "unhealthy: job.service exited (signal), and systemd is about to restart it"),
        ("loaded", "failed", "failed", "oom-kill", "unhealthy: job.service is failed: oom-kill"),
        ("masked", "inactive", "dead", "success", "unhealthy: job.service is masked"),
        ("", "", "", "", "unknown: job.service is not known"),
    ],
)
def test_unit_state_determines_status_and_message(load: str, active: str, sub: str, result: str, expected: str) -> None:
    properties = {"LoadState": load, "ActiveState": active, "SubState": sub, "Result": result}
    assert ": ".join(evaluate("job.service", Level.LIVENESS, properties, 0)[:2]) == expected
