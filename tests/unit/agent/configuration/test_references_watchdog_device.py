from typing import Any

import pytest

from agent.configuration.model import Configuration
from agent.configuration.references.cross_validation import validate_watchdog_devices


def configuration(watchdog: dict[str, Any] | None) -> Configuration:
    nodes = {name: {"api": f"192.0.2.{number}:8480"} for number, name in enumerate("abc", start=1)}
    lease = {"ttl": "5s", "fence_budget": "500ms", "renew": "1s"}
    group = {"engine": "postgres", "members": {name: {} for name in "ab"}, "lease": lease}
    raw = {"coordination": {"local": {"path": "/c"}}, "nodes": nodes, "groups": {"pg": group}}
    if watchdog is not None:
        raw["nodes"]["a"]["watchdog"] = watchdog  # type: ignore[index]
    return Configuration.model_validate(raw)


def test_default_watchdog_timeout_fits_the_default_lease() -> None:
    config = configuration({})
    assert config.nodes["a"].watchdog is not None
    assert str(config.nodes["a"].watchdog.device) == "/dev/watchdog"
    assert config.nodes["b"].watchdog is None
    assert list(validate_watchdog_devices(config)) == []


@pytest.mark.parametrize(("timeout", "formatted"), [("1500ms", "1500ms"), ("500ms", "500ms"), ("11m", "11m")])
def test_fractional_or_too_long_watchdog_timeout_is_an_error(timeout: str, formatted: str) -> None:
    (problem,) = validate_watchdog_devices(configuration({"timeout": timeout}))
    assert problem.path == ("nodes", "a", "watchdog", "timeout")
    assert problem.sentence == f"expected whole seconds, at most 10m, not {formatted}"
