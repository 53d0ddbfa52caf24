from __future__ import annotations

from typing import Any

import pytest

from agent.configuration.cautions import watchdog_device_warnings
from agent.configuration.model import Configuration
from agent.configuration.references import validate_watchdog_devices


def configuration(watchdog: dict[str, Any] | None, members: str = "ab") -> Configuration:
    nodes = {name: {"api": f"192.0.2.{number}:8480"} for number, name in enumerate("abc", start=1)}
    lease = {"ttl": "5s", "fence_budget": "500ms", "renew": "1s"}
    group = {"engine": "postgres", "members": {name: {} for name in members}, "lease": lease}
    given = {"coordination": {"local": {"path": "/c"}}, "nodes": nodes, "groups": {"pg": group}}
    if watchdog is not None:
        given["nodes"]["a"]["watchdog"] = watchdog  # type: ignore[index]
    return Configuration.model_validate(given)


def test_the_default_fits_the_default_lease() -> None:
    given = configuration({})
    assert given.nodes["a"].watchdog is not None
    assert str(given.nodes["a"].watchdog.device) == "/dev/watchdog"
    assert given.nodes["b"].watchdog is None
    assert list(validate_watchdog_devices(given)) == []
    assert list(watchdog_device_warnings(given)) == []


@pytest.mark.parametrize(("timeout", "shown"), [("1500ms", "1500ms"), ("500ms", "500ms"), ("11m", "11m")])
def test_a_time_that_no_device_counts_is_a_mistake(timeout: str, shown: str) -> None:
    (problem,) = validate_watchdog_devices(configuration({"timeout": timeout}))
    assert problem.path == ("nodes", "a", "watchdog", "timeout")
    assert problem.sentence == f"expected whole seconds, at most 10m, not {shown}"


def test_a_device_that_comes_after_the_lease_is_a_caution() -> None:
    (caution,) = watchdog_device_warnings(configuration({"timeout": "5s"}))
    assert caution.startswith("node a: watchdog.timeout 5s")
    assert "group pg (ttl + fence_budget - renew = 4500ms)" in caution
    assert list(watchdog_device_warnings(configuration({"timeout": "4s"}))) == []
    assert list(watchdog_device_warnings(configuration({"timeout": "5s"}, members="bc"))) == []
    assert list(watchdog_device_warnings(configuration(None))) == []
