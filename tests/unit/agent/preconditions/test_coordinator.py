from __future__ import annotations

import pytest

from agent.coordination.cluster.coordinator import Voter
from agent.preconditions.coordinator import quorum_failures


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
