from dataclasses import dataclass

from agent.coordination.health_report import ReportedCloudspace, ReportedPool
from agent.monitoring.cloudspaces import cloudspace_of
from checks.base import Facts
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Node, Pool
from checks.http import HttpFacts


@dataclass(frozen=True, slots=True)
class MinimalPool:
    """A pool that has only a name."""

    name: str


@dataclass(frozen=True, slots=True)
class MinimalCluster(Facts):
    """Facts with only the fields that identify a cloudspace."""

    name: str
    region: str
    pools: tuple[MinimalPool, ...]


NODES = (*(Node(f"n{number}", "main") for number in range(4)), Node("n4", "main", is_ready=False), Node("n5", "main", is_cordoned=True))
POOLS = (Pool("main", 6, 5, 0, 25, "gp.vs1.large-dfw", "0.04"), Pool("spare", 0))
RUNNERS = CloudspaceFacts("runners", "dfw-1", pools=POOLS, cluster=Cluster(0.0, NODES))
POOL_SETTINGS = {"min_nodes": "0", "max_nodes": "25", "server class": "gp.vs1.large-dfw", "bid": "0.04"}


def test_cloudspace_is_derived_from_facts_with_a_name_region_and_pools() -> None:
    pools = (ReportedPool("main", POOL_SETTINGS), ReportedPool("spare"))
    assert cloudspace_of(RUNNERS, is_fresh=True) == ReportedCloudspace("runners", "dfw-1", 4, pools)
    assert cloudspace_of(RUNNERS, is_fresh=False) == ReportedCloudspace("runners", "dfw-1", None, pools), "a stale node count is omitted"


def test_fields_missing_from_the_facts_are_unknown() -> None:
    assert cloudspace_of(MinimalCluster("a", "b", (MinimalPool("p"),)), is_fresh=True) == ReportedCloudspace(
        "a", "b", None, (ReportedPool("p"),)
    )


def test_facts_of_other_checks_give_no_cloudspace() -> None:
    assert [cloudspace_of(facts, is_fresh=True) for facts in (None, Facts(), HttpFacts(200, 2))] == [None] * 3
