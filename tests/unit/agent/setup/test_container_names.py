"""The environment names of container stacks."""

from __future__ import annotations

import pytest

from agent.setup import container_names
from agent.toolkit.errors import ConfigurationError

STACK = {
    "HA_NODE_ID": "node-1",
    "HA_CLUSTER_NODES": "node-1:192.0.2.1:8080,node-2=192.0.2.2,node-3@192.0.2.3",
    "DATABASE_PRIMARY_URL": "postgresql://app:pw@192.0.2.1:5433/shop",
    "DATABASE_REPLICA_URL": "postgres://app@192.0.2.2/shop",
    "REDIS_SENTINEL_HOSTS": "192.0.2.1:26380 192.0.2.4",
    "REDIS_MASTER_NAME": "cache",
    "LEADER_ELECTION_TIMEOUT": "5000",
    "HEALTH_CHECK_INTERVAL": "10",
    "SHOP": "1",
}


def test_what_they_say() -> None:
    reading = container_names.read(STACK, "host")
    assert {name: node["address"] for name, node in reading.keys["nodes"].items()} == {
        "node-1": "192.0.2.1", "node-2": "192.0.2.2", "node-3": "192.0.2.3", "node-192-0-2-4": "192.0.2.4",
    }  # fmt: skip
    postgres, redis = reading.keys["groups"]["postgres"], reading.keys["groups"]["redis"]
    assert postgres["members"] == {"node-1": {"port": 5433}, "node-2": {"port": 5432}}
    assert postgres["witnesses"] == ["node-3"]
    assert postgres["lease"] == {"ttl": "5s", "renew": "1s"}
    assert redis["sentinel"] == {"sentinels": ["192.0.2.1:26380", "192.0.2.4:26379"], "master": "cache"}
    assert reading.keys["defaults"] == {"every": "10s"}
    assert "SHOP" in {remark.what for remark in reading.remarks}
    assert not reading.secrets, "applications keep their own passwords"


@pytest.mark.parametrize(("written", "ttl"), [("30", "30s"), ("2500ms", "2500ms"), ("1m", "1m")])
def test_a_time_with_or_without_its_unit(written: str, ttl: str) -> None:
    assert container_names.read(STACK | {"LEADER_ELECTION_TIMEOUT": written}, "h").keys["groups"]["postgres"]["lease"]["ttl"] == ttl


def test_what_is_missing_or_wrong_is_one_line() -> None:
    with pytest.raises(ConfigurationError, match="neither DATABASE_PRIMARY_URL nor REDIS_SENTINEL_HOSTS"):
        container_names.read({"HA_NODE_ID": "a"}, "h")
    with pytest.raises(ConfigurationError, match="DATABASE_PRIMARY_URL: expected postgresql://"):
        container_names.read({"DATABASE_PRIMARY_URL": "mysql://a"}, "h")
    with pytest.raises(ConfigurationError, match="LEADER_ELECTION_TIMEOUT: expected a duration"):
        container_names.read(STACK | {"LEADER_ELECTION_TIMEOUT": "soon"}, "h")


def test_a_stack_without_postgres_has_no_lease() -> None:
    reading = container_names.read({key: value for key, value in STACK.items() if not key.startswith("DATABASE")}, "h")
    assert [*reading.keys["groups"]] == ["redis"]
    assert "LEADER_ELECTION_TIMEOUT" in {remark.what for remark in reading.remarks}


def test_a_second_server_on_one_host_is_named_and_does_not_replace_the_first() -> None:
    reading = container_names.read(STACK | {"DATABASE_REPLICA_URL": "postgres://app@192.0.2.1:5434/shop"}, "h")
    assert reading.keys["groups"]["postgres"]["members"] == {"node-1": {"port": 5433}}
    assert any("192.0.2.1:5434 was skipped" in remark.sentence for remark in reading.remarks)
