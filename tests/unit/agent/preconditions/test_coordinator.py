from dataclasses import replace

import pytest

from agent.coordination.cluster.coordinator import Voter
from agent.preconditions.coordinator import quorum_failures
from agent.preconditions.definitions.etcd import space_failures
from tests.unit.checks.test_etcd import SAMPLE_METRICS


@pytest.mark.parametrize(
    ("healthy", "dead", "fails"),
    [
        ("abx", "", False),
        ("abx", "y", True),  # a replaced server still votes
        ("ab", "x", True),
        ("abxy", "z", False),
        ("aax", "", True),  # two servers share a member's host
        ("a", "", True),
        ("x", "", False),  # no member fails with it
    ],
)
def test_coordinator_must_keep_its_quorum_without_any_one_host(healthy, dead, fails) -> None:
    voters = [Voter(f"id-{host}", host, host, host in healthy) for host in healthy + dead]
    assert len(list(quorum_failures(voters, {"a", "b"}, "etcd", "remove "))) == fails


@pytest.mark.parametrize(
    ("used_mib", "keys", "revisions", "was_compacted", "severities"),
    [
        (20, 50, 20_000, False, []),  # a new cluster, before its first compaction
        (100, 50, 150_000, False, ["info"]),
        (100, 50, 150_000, True, []),
        (600, 50, 900_000, True, [None]),  # compacted once, by hand
        (600, 200_000, 900_000, True, []),  # another application's data
        (1700, 200_000, 900_000, True, ["critical"]),
    ],
)
def test_etcds_history_is_reported_only_if_it_threatens_the_quota(used_mib, keys, revisions, was_compacted, severities) -> None:
    metrics = replace(SAMPLE_METRICS, size_bytes=used_mib << 20, used_bytes=used_mib << 20, keys=keys)
    metrics = replace(metrics, kept_revisions=revisions, was_compacted=was_compacted)
    assert [observation.severity for observation in space_failures(metrics)] == severities
