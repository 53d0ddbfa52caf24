"""The benchmark compares the products with the settings that its table states."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import pytest

from agent.configuration.model import Defaults, Lease
from tests.bench.contenders import (
    CONTENDERS,
    CheckSettings,
    Product,
    QuorateSettings,
    matching_quorate,
)
from tests.bench.parts import parts_of
from tests.bench.testbed import with_settings
from tests.install import needs
from tests.lab.servers.consul.consul import ServerPlan

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("name", CONTENDERS)
def test_each_contender_has_the_same_consul_settings_as_its_quorate_counterpart(name: str) -> None:
    contender = CONTENDERS[name]
    assert matching_quorate(contender).consul == contender.consul
    assert set(parts_of(contender)) <= set(needs.PARTS)


def test_benchmark_defaults_for_quorate_equal_the_configuration_defaults() -> None:
    settings = QuorateSettings()
    lease = Lease()
    assert (settings.ttl_ms, settings.renew_ms, settings.fence_budget_ms) == (
        lease.ttl * 1000,
        lease.renew * 1000,
        lease.fence_budget * 1000,
    )
    check = CheckSettings()
    defaults = Defaults()
    assert (check.every_ms, check.timeout_ms, check.fall) == (defaults.every * 1000, defaults.timeout * 1000, defaults.fall)


def test_contender_with_default_settings_keeps_consuls_default_timing() -> None:
    plan = with_settings(ServerPlan("h1", Path("/x"), Path("/consul"), removes_dead_servers=False), CONTENDERS["patroni-defaults"].consul)
    config = cast("Any", plan.configuration())
    assert config["performance"]["raft_multiplier"] == 5
    assert not {"autopilot", "gossip_lan"} & set(config)


@pytest.mark.parametrize(
    "contender", [entry for entry in CONTENDERS.values() if entry.product is Product.PATRONI], ids=lambda entry: entry.name
)
def test_patroni_settings_satisfy_its_timing_constraints(contender: Any) -> None:
    """Patroni silently changes settings that violate ttl >= 20 or loop_wait + 2 * retry_timeout <= ttl."""
    settings = contender.settings
    assert settings.ttl_s >= 20
    assert settings.loop_wait_s + 2 * settings.retry_timeout_s <= settings.ttl_s
