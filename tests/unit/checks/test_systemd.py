from __future__ import annotations

import pytest

from checks.base import Level
from checks.systemd import evaluate


@pytest.mark.parametrize(
    ("load", "active", "sub", "result", "said"),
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
def test_what_its_state_means(load: str, active: str, sub: str, result: str, said: str) -> None:
    found = {"LoadState": load, "ActiveState": active, "SubState": sub, "Result": result}
    assert ": ".join(evaluate("job.service", Level.LIVENESS, found, 0)[:2]) == said
