from __future__ import annotations

from dataclasses import replace

import pytest

from checks.base import Level, Status
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Leaving, Node, ProviderFacts, ProviderPool, Waiting, pools_of
from checks.cloudspace.judging import Reading, evaluate, format_duration
from checks.cloudspace.provider import ProviderState
from checks.network import Failure, Reason

NOW = 1_790_000_000.0
MIN = 60.0
BID = ProviderPool("runners", 3, won=3, bid_status="Fulfilled", bid_usd_per_hour="0.04", created_wall_s=NOW - 90 * MIN)
READY = ProviderFacts(now_wall_s=NOW, phase="Ready", created_wall_s=NOW - 9e5, pools=(BID,))
THREE = Cluster(NOW, tuple(Node(f"node-{number}", "runners") for number in range(3)))
SILENT = Failure(Reason.TIMEOUT, "it gave no answer")


def new(phase: str, age_min: float, **more: object) -> ProviderFacts:
    """Return the facts of a cloudspace that has never been ready."""
    return replace(READY, phase=phase, created_wall_s=NOW - age_min * MIN, was_ready=False, **more)


def bid(**more: object) -> ProviderFacts:
    return replace(READY, pools=(replace(BID, **more),))


def reading(
    provider: ProviderFacts | None = READY, cluster: Cluster | None = THREE, *, service: bool | None = None, **more: object
) -> Reading:
    facts = CloudspaceFacts("alpha-east", service_answers=service, pools=pools_of(provider, cluster), cluster=cluster, provider=provider)
    failure = SILENT if cluster is None else None
    given: dict[str, object] = {"api_failure": failure, "provider_state": ProviderState(provider), **more}
    return Reading(facts, **given)  # type: ignore[arg-type]  # each test passes different fields


def nodes(count: int, **waiting: Waiting) -> Cluster:
    return replace(THREE, nodes=THREE.nodes[:count], **waiting)


LOST_NODE = replace(THREE, nodes=(*THREE.nodes[:2], Node("node-2", "runners", is_ready=False, reports=False, since_wall_s=NOW - 11 * MIN)))
WAITS = nodes(3, unseen=Waiting(2, 14 * MIN, oldest="ci/job-7"))
SITUATIONS = [
    (reading(), "healthy", "alpha-east is ready: 3 of 3 nodes"),
    (
        reading(new("Provisioning", 12), nodes(0)),
        "unhealthy",
        "alpha-east is still being provisioned after 12 min (building_takes: 30 min)",
    ),
    (
        reading(new("Provisioning", 95), nodes(0)),
        "unhealthy",
        "alpha-east is probably stuck: it has been provisioning for 95 min although its bid was won (building_takes: 30 min)",
    ),
    (
        reading(READY, nodes(0)),
        "unhealthy",
        "the provider reports alpha-east as Ready and its bid is won, but none of the 3 nodes has joined the cluster",
    ),
    (reading(bid(won=1, bid_status="Partial"), nodes(1)), "degraded", "alpha-east won 1 of the 3 servers it bids for"),
    (
        reading(replace(bid(won=None, bid_status="Lost"), phase="NoWinningBids"), nodes(0)),
        "unhealthy",
        "alpha-east has no servers: it lost the auction with a bid of $0.04 an hour",
    ),
    (
        reading(bid(won=None, bid_status="", created_wall_s=NOW - 8 * MIN), nodes(0)),
        "unknown",
        "alpha-east's new node pool has no auction result yet (8 min)",
    ),
    (
        reading(replace(READY, leaving=(Leaving("node-1", 1_790_000_100),))),
        "degraded",
        "alpha-east will lose node node-1 at about 14:15 UTC (the provider is reclaiming the server)",
    ),
    (
        reading(bid(won=2, bid_status="Pending"), nodes(2), was_complete=True),
        "degraded",
        "alpha-east has 2 of 3 nodes ready; a replacement usually takes 10 to 30 min",
    ),
    (
        reading(cluster=WAITS),
        "unhealthy",
        "alpha-east has ready nodes but cannot start new pods: pod ci/job-7 and 1 more have waited up to 14 min without being scheduled",
    ),
    (reading(cluster=None, service=True), "degraded", "alpha-east's cluster API is not responding, but the service is still available"),
    (reading(cluster=None, service=False), "unhealthy", "alpha-east is down: neither its cluster API nor the service responds"),
    (
        reading(replace(READY, phase="Error", reason="SubscriptionSuspended"), None, service=False),
        "unhealthy",
        "alpha-east was stopped because the subscription is suspended; check billing",
    ),
    (reading(replace(READY, phase="Upgrading")), "degraded", "alpha-east is upgrading Kubernetes; all 3 nodes are still ready"),
    (
        reading(new("Error", 1), None),
        "unknown",
        "alpha-east reports an error right after creation; this often clears by itself",
    ),
    (
        reading(new("Error", 49, reason="ClusterConfigureError"), None, provider_state=ProviderState(errors=3)),
        "unhealthy",
        "alpha-east has had no working cluster for 49 min (the provider reports ClusterConfigureError)",
    ),
    (
        reading(cluster=None, api_failure=Failure(Reason.LOGIN, "the access has expired"), service=True),
        "unknown",
        "the access has expired",
    ),
    (
        reading(provider_state=ProviderState(READY, Failure(Reason.LOGIN, "the provider rejects the token"))),
        "unknown",
        "the provider rejects the token",
    ),
    (
        reading(provider_state=ProviderState(READY, SILENT, unreachable_s=3 * MIN)),
        "unknown",
        "the provider's API has been failing for 3 min; last known state: ready",
    ),
    (
        reading(None, provider_state=ProviderState(None, Failure(Reason.LOCAL, "there is no cloudspace alpha-east"))),
        "unknown",
        "there is no cloudspace alpha-east",
    ),
    (reading(replace(READY, phase="Deleting")), "unhealthy", "alpha-east is being deleted"),
    (reading(replace(READY, phase="Rebalancing")), "unknown", 'alpha-east reports the unrecognised state "Rebalancing"'),
    (reading(cluster=LOST_NODE), "degraded", "alpha-east has 2 of 3 nodes ready; node-2 stopped reporting 11 min ago"),
    (
        reading(cluster=None, service=False, provider_state=ProviderState(None, SILENT)),
        "unhealthy",
        (
            "the provider itself may be down: alpha-east, its service and the provider's API are unreachable,"
            " so moving to another region of this provider may not help"
        ),
    ),
    (
        reading(replace(READY, pools=(replace(BID, is_on_demand=True, bid_status=None),))),
        "healthy",
        "alpha-east is ready: 3 of 3 on-demand nodes",
    ),
]


@pytest.mark.parametrize(("found", "status", "sentence"), SITUATIONS, ids=[f"{number:02}" for number in range(1, 26)])
def test_the_situations_that_must_be_told_apart(found: Reading, status: str, sentence: str) -> None:
    result = evaluate(found)
    assert (result.status, result.sentence, bool(result.causes)) == (Status(status), sentence, status != "healthy")


@pytest.mark.parametrize(
    ("found", "status", "words"),
    [
        (reading(provider_state=ProviderState(READY, SILENT, unreachable_s=MIN)), "healthy", "is ready"),
        (reading(None, provider_state=ProviderState(None, SILENT)), "unknown", "cannot query the provider: it gave no answer"),
        (reading(replace(READY, phase="Rebalancing"), WAITS), "unhealthy", "cannot start new pods"),
        (reading(replace(READY, phase="Rebalancing"), None), "unhealthy", "gave no answer"),
        (reading(replace(READY, phase="Error"), provider_state=ProviderState(errors=9)), "degraded", "reports Error, but 3 nodes are still ready"),
        (reading(replace(READY, phase="Provisioning")), "healthy", "is ready"),
        (reading(new("Error", 49), None, provider_state=ProviderState(errors=2)), "unknown", "if the error persists"),
        (reading(replace(READY, phase="Error"), None, provider_state=ProviderState(errors=3, failing_s=4 * MIN)), "unhealthy", "for 4 min"),
        (reading(bid(won=3, created_wall_s=NOW - 8 * MIN), nodes(0)), "unhealthy", "no nodes yet after 8 min"),
        (reading(None, Cluster(NOW)), "unhealthy", "has no nodes"),
        (
            reading(cluster=None, service_failure=Failure(Reason.UNRESOLVED, "no name")),
            "unhealthy",
            "could not be probed either: no name",
        ),
        (reading(None, replace(THREE, nodes=LOST_NODE.nodes[2:])), "unhealthy", "has no ready node; node-2 stopped reporting 11 min ago"),
        (
            reading(replace(READY, phase="Deleting"), provider_state=ProviderState(READY, SILENT, unreachable_s=9 * MIN)),
            "unknown",
            "last known state: ready",
        ),
    ],
)
def test_what_counts_more(found: Reading, status: str, words: str) -> None:
    said = evaluate(found)
    assert said.status is Status(status)
    assert words in said.sentence


def test_the_region_that_the_provider_names_is_believed() -> None:
    found = reading(replace(READY, region="us-east-1"))
    elsewhere = replace(found, facts=replace(found.facts, region="us-west-1"))
    result = evaluate(elsewhere)
    assert (result.status, result.sentence) == (Status.UNKNOWN, "alpha-east is in region us-east-1, not us-west-1; correct `region`")
    assert evaluate(found).status is Status.HEALTHY


def test_deep_looks_at_pressure_and_at_the_end_of_the_access() -> None:
    pressed = replace(THREE, nodes=(replace(THREE.nodes[0], pressure=("DiskPressure",)), *THREE.nodes[1:]))
    found = reading(cluster=pressed, warn_before_expiry_s=7200)
    deep = replace(found, level=Level.DEEP, facts=replace(found.facts, access_ends_wall_s=NOW + 3600))
    assert evaluate(found).status is Status.HEALTHY
    words = (
        "node-0 reports DiskPressure; the credentials for cluster alpha-east expire in 60 min (warn_before_expiry: 120 "
        "min); renew the kubeconfig"
    )
    result = evaluate(deep)
    assert (result.status, result.sentence, result.causes) == (Status.DEGRADED, words, ("node_under_pressure", "credentials_expire_soon"))


@pytest.mark.parametrize(
    ("duration_s", "words"), [(0, "0 s"), (119, "119 s"), (125, "2 min"), (5700, "95 min"), (14400, "4 h"), (2e5, "2 days")]
)
def test_durations(duration_s: float, words: str) -> None:
    assert format_duration(duration_s) == words


def test_a_notice_whose_time_is_long_over_says_nothing() -> None:
    for at_wall_s, status in ((NOW + 60, Status.DEGRADED), (NOW - 60, Status.DEGRADED), (NOW - 3600, Status.HEALTHY)):
        assert evaluate(reading(replace(READY, leaving=(Leaving("node-1", at_wall_s),)))).status is status


def test_of_several_pools_the_one_that_lacks_nodes_is_named() -> None:
    found = reading(None, Cluster(NOW, (Node("a", "one"), Node("b", "two", is_ready=False, since_wall_s=NOW))))
    assert evaluate(found).sentence.startswith("alpha-east has 1 of 2 nodes ready (two: 0 of 1)")


@pytest.mark.parametrize(
    ("minimum", "ready", "expected"),
    [(4, 4, "healthy"), (4, 3, "degraded"), (0, 1, "healthy"), (0, 0, "unhealthy"), (None, 4, "degraded")],
)
def test_a_pool_of_five_passes_at_its_minimum(minimum: int | None, ready: int, expected: str) -> None:
    cluster = Cluster(NOW, tuple(Node(f"node-{number}", "runners", is_ready=number < ready) for number in range(5)))
    found = reading(replace(READY, pools=(ProviderPool("runners", min=minimum),)), cluster)
    assert (evaluate(found).status, found.facts.parts["runners"]) == (expected, expected)
