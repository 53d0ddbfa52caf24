from __future__ import annotations

from agent.monitoring.cloudspaces import cloudspace_status
from agent.reporting.status import CloudspaceStatus
from checks.base import Facts
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Node, Pool

CLUSTER = Cluster(0.0, (Node("n1", "runners"), Node("n2", "runners", is_cordoned=True)))
SCALED = Pool("runners", wanted=6, ready=2, min=4, max=25)


def facts(*pools: Pool, cluster: Cluster | None = CLUSTER, ends_wall_s: float | None = None) -> CloudspaceFacts:
    return CloudspaceFacts("alpha", pools=pools, cluster=cluster, access_ends_wall_s=ends_wall_s)


def test_what_is_missing_to_the_minimum_is_counted_pool_by_pool() -> None:
    """A surplus in one pool does not make up for a shortage in another."""
    found = facts(SCALED, Pool("spare", wanted=9, ready=9, min=1), Pool("fixed", wanted=3, ready=2))
    assert cloudspace_status(found, found) == CloudspaceStatus(available_nodes=1, nodes_below_min=3)


def test_a_cluster_that_was_not_reached_has_no_numbers_and_its_access_still_ends() -> None:
    before = facts(SCALED, ends_wall_s=9.0)
    silent = facts(Pool("runners", wanted=4), cluster=None)
    assert cloudspace_status(silent, before) == cloudspace_status(None, before) == CloudspaceStatus(access_ends_wall_s=9.0)


def test_other_checks_tell_of_none() -> None:
    assert cloudspace_status(Facts(), Facts()) is None
    assert cloudspace_status(None, None) is None
