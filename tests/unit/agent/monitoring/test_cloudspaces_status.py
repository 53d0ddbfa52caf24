from agent.monitoring.cloudspaces import cloudspace_status
from agent.reporting.status import CloudspaceStatus
from checks.base import Facts
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Node, Pool

CLUSTER = Cluster(0.0, (Node("n1", "runners"), Node("n2", "runners", is_cordoned=True)))
AUTOSCALED_POOL = Pool("runners", wanted=6, ready=2, min=4, max=25)


def facts(*pools: Pool, cluster: Cluster | None = CLUSTER, ends_wall_s: float | None = None) -> CloudspaceFacts:
    return CloudspaceFacts("alpha", pools=pools, cluster=cluster, access_ends_wall_s=ends_wall_s)


def test_nodes_below_the_minimum_are_counted_per_pool() -> None:
    """A surplus in one pool does not make up for a shortage in another."""
    cloudspace_facts = facts(AUTOSCALED_POOL, Pool("spare", wanted=9, ready=9, min=1), Pool("fixed", wanted=3, ready=2))
    assert cloudspace_status(cloudspace_facts, cloudspace_facts) == CloudspaceStatus(available_nodes=1, nodes_below_min=3)


def test_unreachable_cluster_has_no_node_counts_but_keeps_its_access_expiry() -> None:
    before = facts(AUTOSCALED_POOL, ends_wall_s=9.0)
    unreachable = facts(Pool("runners", wanted=4), cluster=None)
    assert cloudspace_status(unreachable, before) == cloudspace_status(None, before) == CloudspaceStatus(access_ends_wall_s=9.0)


def test_facts_of_other_checks_give_no_cloudspace_status() -> None:
    assert cloudspace_status(Facts(), Facts()) is None
    assert cloudspace_status(None, None) is None
