import pytest

from agent.configuration.loader import parse
from agent.configuration.model import Configuration, WatchdogDevice
from agent.group.fences.watchdog_client import NO_DEVICE
from agent.group.fences.watchdog_settings import may_start_watchdog, needs_watchdog, watchdog_device
from agent.watchdog.protocol import UseDevice
from tests.unit.agent.configuration.conftest import BASE


def configured(text: str = BASE) -> Configuration:
    return parse(text, "base.yaml", {})


@pytest.mark.parametrize(
    ("fence", "node", "needed"),
    [("auto", "pg1", True), ("auto", "pg3", False), ("[watchdog]", "pg2", True), ("[seal]", "pg1", False), ("[]", "pg1", False)],
)
def test_only_members_with_the_watchdog_fence_need_a_watchdog(fence: str, node: str, needed: bool) -> None:
    text = BASE.replace("nodes:\n", "nodes:\n  pg3: {api: 127.0.0.1:8483}\n").replace(
        "engine: postgres", f"engine: postgres\n    witnesses: [pg3]\n    fence: {fence}"
    )
    assert needs_watchdog(configured(text), node) is needed


def test_agent_starts_no_watchdog_if_a_systemd_unit_provides_it() -> None:
    assert may_start_watchdog({})
    assert not may_start_watchdog({"QUORATE_WATCHDOG": "unit"})


def test_watchdog_device_is_configured_per_node() -> None:
    configuration = configured()
    assert watchdog_device(configuration, "pg1") == NO_DEVICE
    node = configuration.nodes["pg1"].model_copy(update={"watchdog": WatchdogDevice()})
    assert watchdog_device(configuration.model_copy(update={"nodes": {**configuration.nodes, "pg1": node}}), "pg1") == UseDevice(
        "/dev/watchdog", 3
    )
