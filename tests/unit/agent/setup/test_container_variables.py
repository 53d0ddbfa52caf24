"""Tests importing the environment variables of container stacks."""

from pathlib import Path

import pytest

from tests.unit.agent.setup.imports import imported, refusal

STACK = """\
HA_NODE_ID=node-1
HA_CLUSTER_NODES=node-1:192.0.2.1:8080,node-2=192.0.2.2,node-3@192.0.2.3
DATABASE_PRIMARY_URL=postgresql://app:${UNSET_HERE}@192.0.2.1:5433/shop
DATABASE_REPLICA_URL=postgres://app@node-2/shop
REDIS_SENTINEL_HOSTS=192.0.2.1:26380 192.0.2.4
REDIS_MASTER_NAME=cache
LEADER_ELECTION_TIMEOUT=5000
HEALTH_CHECK_INTERVAL=10
SHOP=1
"""
REDIS = "REDIS_SENTINEL_HOSTS=192.0.2.1\n"


def test_complete_environment_file_is_imported(tmp_path: Path) -> None:
    result = imported(tmp_path, STACK)
    assert result.addresses == {"node-1": "192.0.2.1", "node-2": "192.0.2.2", "node-3": "192.0.2.3", "node-192-0-2-4": "192.0.2.4"}
    postgres = result.keys["groups"]["postgres"]
    redis = result.keys["groups"]["redis"]
    assert postgres["members"] == {"node-1": {"port": 5433}, "node-2": {"port": 5432}}
    assert postgres["witnesses"] == ["node-3"]
    assert postgres["lease"] == {"ttl": "5s", "renew": "1s"}
    assert redis["sentinel"] == {"sentinels": ["192.0.2.1:26380", "192.0.2.4:26379"], "master": "cache"}
    assert result.keys["defaults"] == {"every": "10s"}
    assert "SHOP" in result.remarks


@pytest.mark.parametrize(("value", "ttl"), [("3", "3s"), ("2500ms", "2500ms")])
def test_election_timeout_is_read_with_or_without_a_unit(tmp_path: Path, value: str, ttl: str) -> None:
    assert imported(tmp_path, f"{STACK}LEADER_ELECTION_TIMEOUT={value}").keys["groups"]["postgres"]["lease"]["ttl"] == ttl


@pytest.mark.parametrize("value", ["30", "1m"])
def test_election_timeout_above_the_default_is_not_imported(tmp_path: Path, value: str) -> None:
    result = imported(tmp_path, f"{STACK}LEADER_ELECTION_TIMEOUT={value}")
    assert "lease" not in result.keys["groups"]["postgres"]
    assert "LEADER_ELECTION_TIMEOUT" in result.remarks


def test_election_timeout_is_not_imported_for_a_stack_without_postgres(tmp_path: Path) -> None:
    result = imported(tmp_path, REDIS + "LEADER_ELECTION_TIMEOUT=5")
    assert ("LEADER_ELECTION_TIMEOUT" in result.remarks, result.problems) == (True, ())


def test_servers_on_one_host_get_a_node_each(tmp_path: Path) -> None:
    text = f"{REDIS}REDIS_HOSTS=192.0.2.1:7000,192.0.2.1:7001\nDATABASE_PRIMARY_URL=postgres://192.0.2.1\n"
    groups = imported(tmp_path, text + "DATABASE_REPLICA_URL=postgres://192.0.2.1:5434").keys["groups"]
    assert [[member["port"] for member in group["members"].values()] for group in groups.values()] == [[5432, 5434], [7000, 7001]]


@pytest.mark.parametrize(
    ("line", "master", "warnings"),
    [("REDIS_SENTINEL_MASTER_NAME=cache", "cache", set()), ("REDIS_TLS=true", "mymaster", {"REDIS_MASTER_NAME", "REDIS_TLS"})],
)
def test_import_warns_of_a_guessed_master_name_and_of_dropped_tls_settings(
    tmp_path: Path, line: str, master: str, warnings: set[str]
) -> None:
    result = imported(tmp_path, REDIS + line)
    assert (result.group["sentinel"]["master"], result.warnings) == (master, warnings)


def test_tls_verification_is_imported_but_the_applications_client_certificate_is_not(tmp_path: Path) -> None:
    result = imported(tmp_path, "DATABASE_PRIMARY_URL=postgres://db/shop?sslmode=verify-full&sslrootcert=/ca&sslcert=/app")
    assert result.group["postgres"]["tls"] == {"mode": "verify-full", "ca": "/ca"}


@pytest.mark.parametrize(
    ("text", "prefix"),
    [
        ("HA_NODE_ID=a", "found no service to import"),
        ("DATABASE_PRIMARY_URL=mysql://a", "DATABASE_PRIMARY_URL: expected postgresql://"),
        ("DATABASE_PRIMARY_URL=postgresql://app:hunter2/@192.0.2.1/shop", "DATABASE_PRIMARY_URL: expected postgresql://"),
        (REDIS + "LEADER_ELECTION_TIMEOUT=soon", "LEADER_ELECTION_TIMEOUT: expected a duration"),
    ],
)
def test_an_unusable_file_is_refused_without_its_password(tmp_path: Path, text: str, prefix: str) -> None:
    problem = refusal(tmp_path, text)
    assert problem.startswith(f"file0: {prefix}")
    assert "hunter2" not in problem
