from dataclasses import replace

import pytest

from agent.toolkit.clients.etcd_api import ServerMetrics
from checks.base import Level
from checks.etcd import EtcdCheck, EtcdOptions

SAMPLE_METRICS = ServerMetrics(
    has_leader=True,
    connected_servers=frozenset("a"),
    size_bytes=1000,
    used_bytes=1000,
    quota_bytes=2 << 30,
    keys=10,
    kept_revisions=10,
    was_compacted=True,
)


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"url": f"http://{host}:{port}"}


@pytest.mark.parametrize(
    ("peers", "connected", "causes"),
    [(5, 5, []), (5, 4, ["wrong_number_of_servers"]), (5, 3, ["quorum_at_risk"]), (4, 3, ["quorum_at_risk"]), (1, 1, []), (None, 2, [])],
)
def test_missing_servers_put_the_quorum_at_risk_only_if_no_further_one_may_fail(peers, connected, causes) -> None:
    metrics = replace(SAMPLE_METRICS, connected_servers=frozenset(map(str, range(connected))))
    findings = EtcdCheck(Level.DEEP, EtcdOptions(peers=peers))._findings(metrics, 0.0)
    assert [finding.cause for finding in findings] == causes
