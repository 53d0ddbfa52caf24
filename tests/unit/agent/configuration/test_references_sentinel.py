"""Tests how the rest of the configuration treats a Sentinel group. Its errors are covered by bad/sentinel_second_owner.yaml."""

import pytest

from agent.configuration.group_spec import group_spec_of
from agent.configuration.loader import parse
from agent.configuration.model import Group
from agent.configuration.references.cross_validation import FAILOVER_KEYS
from agent.toolkit.errors import ConfigurationError
from tests.unit.agent.preconditions.running import failures

TEXT = """
coordination: {consul: {}}
nodes: {r1: {watchdog: {timeout: 60s}}}
groups:
  cache:
    engine: sentinel
    members: {r1: {}}
    sentinel: {sentinels: ["127.0.0.1:26379"]}
"""


async def test_sentinel_group_has_no_fences_and_no_lease_warnings() -> None:
    configuration = parse(TEXT, "f", {})
    assert group_spec_of(configuration, "cache").required_fences == frozenset()
    assert await failures(configuration, "", "configuration") == []


@pytest.mark.parametrize("key", FAILOVER_KEYS)
def test_failover_keys_are_rejected_in_a_sentinel_group(key: str) -> None:
    assert key in Group.model_fields
    value = {"fence": "[]", "durability": "async", "max_lag": "1MiB", "on_crash": "restart", "remote_fence": "{exec: [/bin/x]}"}.get(
        key, "10s"
    )
    value = {"lease": "{ttl: 5s}", "quorum": "{patience: 10s}", "on_diverged": "hold"}.get(key, value)
    with pytest.raises(ConfigurationError, match=f"groups.cache.{key}: sentinel manages failover"):
        parse(TEXT + f"    {key}: {value}\n", "f", {})
