from dataclasses import replace

import pytest

from checks.base import Level, Status
from checks.cloudspace.evaluation import Reading, evaluate, format_duration
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Leaving, Node, Pool, ProviderFacts, ProviderPool, Waiting, pools_of
from checks.cloudspace.provider import ProviderState
from checks.network import Failure, Reason

NOW = 1_790_000_000.0
MINUTE_S = 60.0
BID = ProviderPool("runners", 3, won=3, bid_status="Fulfilled", bid_usd_per_hour="0.04", created_wall_s=NOW - 90 * MINUTE_S)
READY = ProviderFacts(now_wall_s=NOW, phase="Ready", created_wall_s=NOW - 9e5, pools=(BID,))
THREE_NODES = Cluster(NOW, tuple(Node(f"node-{number}", "runners") for number in range(3)))
TIMED_OUT = Failure(Reason.TIMEOUT, "it gave no answer")


def new_cloudspace(phase: str, age_min: float, **overrides: object) -> ProviderFacts:
    """Return the facts of a cloudspace that has never been ready."""
    return replace(READY, phase=phase, created_wall_s=NOW - age_min * MINUTE_S, was_ready=False, **overrides)


def with_bid(**overrides: object) -> ProviderFacts:
    return replace(READY, pools=(replace(BID, **overrides),))


def reading(
    provider: ProviderFacts | None = READY, cluster: Cluster | None = THREE_NODES, *, service: bool | None = None, **overrides: object
) -> Reading:
    facts = CloudspaceFacts("alpha-east", service_answers=service, pools=pools_of(provider, cluster), cluster=cluster, provider=provider)
    failure = TIMED_OUT if cluster is None else None
    fields: dict[str, object] = {"api_failure": failure, "provider_state": ProviderState(provider), **overrides}
    return Reading(facts, **fields)  # type: ignore[arg-type]  # each test passes different fields


def nodes(count: int, **waiting: Waiting) -> Cluster:
    return replace(THREE_NODES, nodes=THREE_NODES.nodes[:count], **waiting)


LOST_NODE = replace(
    THREE_NODES, nodes=(*THREE_NODES.nodes[:2], Node("node-2", "runners", is_ready=False, reports=False, since_wall_s=NOW - 11 * MINUTE_S))
)
WAITING_PODS = nodes(3, unseen=Waiting(2, 14 * MINUTE_S, oldest="ci/job-7"))
CASES = [
    (reading(), "healthy", "alpha-east is ready: 3 of 3 nodes"),
    (
        reading(new_cloudspace("Provisioning", 12), nodes(0)),
        "unhealthy",
        "alpha-east is still being provisioned after 12 min (building_takes: 30 min)",
    ),
    (
        reading(new_cloudspace("Provisioning", 95), nodes(0)),
        "unhealthy",
        "alpha-east is probably stuck: it has been provisioning for 95 min although its bid was won (building_takes: 30 min)",
    ),
    (
        reading(READY, nodes(0)),
        "unhealthy",
        "the provider reports alpha-east as Ready and its bid is won, but none of the 3 nodes has joined the cluster",
    ),
    (reading(with_bid(won=1, bid_status="Partial"), nodes(1)), "degraded", "alpha-east won 1 of the 3 servers it bids for"),
    (
        reading(replace(with_bid(won=None, bid_status="Lost"), phase="NoWinningBids"), nodes(0)),
        "unhealthy",
        "alpha-east has no servers: it lost the auction with a bid of $0.04 an hour",
    ),
    (
        reading(with_bid(won=None, bid_status="", created_wall_s=NOW - 8 * MINUTE_S), nodes(0)),
        "unknown",
        "alpha-east's new node pool has no auction result yet (8 min)",
    ),
    (
        reading(replace(READY, leaving=(Leaving("node-1", 1_790_000_100),))),
        "degraded",
        "alpha-east will lose node node-1 at about 14:15 UTC (the provider is reclaiming the server)",
    ),
    (
        reading(with_bid(won=2, bid_status="Pending"), nodes(2), was_complete=True),
        "degraded",
        "alpha-east has 2 of 3 nodes ready; a replacement usually takes 10 to 30 min",
    ),
    (
        reading(cluster=WAITING_PODS),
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
        reading(new_cloudspace("Error", 1), None),
        "unknown",
        "alpha-east reports an error right after creation; this often clears by itself",
    ),
    (
        reading(new_cloudspace("Error", 49, reason="ClusterConfigureError"), None, provider_state=ProviderState(errors=3)),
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
        reading(provider_state=ProviderState(READY, TIMED_OUT, unreachable_s=3 * MINUTE_S)),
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
        reading(cluster=None, service=False, provider_state=ProviderState(None, TIMED_OUT)),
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


@pytest.mark.parametrize(("observed", "status", "sentence"), CASES, ids=[f"{number:02}" for number in range(1, 26)])
def test_each_cloudspace_state_has_its_own_status_and_message(observed: Reading, status: str, sentence: str) -> None:
    result = evaluate(observed)
    assert (result.status, result.sentence, bool(result.causes)) == (Status(status), sentence, status != "healthy")


@pytest.mark.parametrize(
    ("observed", "status", "message"),
    [
        (reading(provider_state=ProviderState(READY, TIMED_OUT, unreachable_s=MINUTE_S)), "healthy", "is ready"),
        (reading(None, provider_state=ProviderState(None, TIMED_OUT)), "unknown", "cannot query the provider: it gave no answer"),
        (reading(replace(READY, phase="Rebalancing"), WAITING_PODS), "unhealthy", "cannot start new pods"),
        (reading(replace(READY, phase="Rebalancing"), None), "unhealthy", "gave no answer"),
        (
            reading(replace(READY, phase="Error"), provider_state=ProviderState(errors=9)),
            "degraded",
            "reports Error, but 3 nodes are still ready",
        ),
        (reading(replace(READY, phase="Provisioning")), "healthy", "is ready"),
        (reading(new_cloudspace("Error", 49), None, provider_state=ProviderState(errors=2)), "unknown", "if the error persists"),
        (
            reading(replace(READY, phase="Error"), None, provider_state=ProviderState(errors=3, failing_s=4 * MINUTE_S)),
            "unhealthy",
            "for 4 min",
        ),
        (reading(with_bid(won=3, created_wall_s=NOW - 8 * MINUTE_S), nodes(0)), "unhealthy", "no nodes yet after 8 min"),
        (reading(None, Cluster(NOW)), "unhealthy", "has no nodes"),
        (
            reading(cluster=None, service_failure=Failure(Reason.UNRESOLVED, "no name")),
            "unhealthy",
            "could not be probed either: no name",
        ),
        (
            reading(None, replace(THREE_NODES, nodes=LOST_NODE.nodes[2:])),
            "unhealthy",
            "has no ready node; node-2 stopped reporting 11 min ago",
        ),
        (
            reading(replace(READY, phase="Deleting"), provider_state=ProviderState(READY, TIMED_OUT, unreachable_s=9 * MINUTE_S)),
            "unknown",
            "last known state: ready",
        ),
    ],
)
def test_conflicting_provider_and_cluster_states_are_resolved_by_precedence(observed: Reading, status: str, message: str) -> None:
    result = evaluate(observed)
    assert result.status is Status(status)
    assert message in result.sentence


def test_region_that_differs_from_the_providers_is_reported() -> None:
    observed = reading(replace(READY, region="us-east-1"))
    other_region = replace(observed, facts=replace(observed.facts, region="us-west-1"))
    result = evaluate(other_region)
    assert (result.status, result.sentence) == (Status.UNKNOWN, "alpha-east is in region us-east-1, not us-west-1; correct `region`")
    assert evaluate(observed).status is Status.HEALTHY


def test_deep_level_checks_node_pressure_and_credential_expiry() -> None:
    under_pressure = replace(THREE_NODES, nodes=(replace(THREE_NODES.nodes[0], pressure=("DiskPressure",)), *THREE_NODES.nodes[1:]))
    observed = reading(cluster=under_pressure, warn_before_expiry_s=7200)
    deep = replace(observed, level=Level.DEEP, facts=replace(observed.facts, access_ends_wall_s=NOW + 3600))
    assert evaluate(observed).status is Status.HEALTHY
    message = (
        "node-0 reports DiskPressure; the credentials for cluster alpha-east expire in 60 min (warn_before_expiry: 120 "
        "min); renew the kubeconfig"
    )
    result = evaluate(deep)
    assert (result.status, result.sentence, result.causes) == (Status.DEGRADED, message, ("node_under_pressure", "credentials_expire_soon"))


@pytest.mark.parametrize(
    ("duration_s", "message"), [(0, "0 s"), (119, "119 s"), (125, "2 min"), (5700, "95 min"), (14400, "4 h"), (2e5, "2 days")]
)
def test_duration_is_formatted_in_a_suitable_unit(duration_s: float, message: str) -> None:
    assert format_duration(duration_s) == message


def test_long_past_preemption_notice_is_ignored() -> None:
    for at_wall_s, status in ((NOW + 60, Status.DEGRADED), (NOW - 60, Status.DEGRADED), (NOW - 3600, Status.HEALTHY)):
        assert evaluate(reading(replace(READY, leaving=(Leaving("node-1", at_wall_s),)))).status is status


def test_message_names_the_pool_that_lacks_nodes() -> None:
    observed = reading(None, Cluster(NOW, (Node("a", "one"), Node("b", "two", is_ready=False, since_wall_s=NOW))))
    assert evaluate(observed).sentence.startswith("alpha-east has 1 of 2 nodes ready (two: 0 of 1)")


@pytest.mark.parametrize(
    ("minimum", "ready", "expected"),
    [(4, 4, "healthy"), (4, 3, "degraded"), (0, 1, "healthy"), (0, 0, "unhealthy"), (None, 4, "degraded")],
)
def test_pool_is_healthy_at_its_minimum_size(minimum: int | None, ready: int, expected: str) -> None:
    cluster = Cluster(NOW, tuple(Node(f"node-{number}", "runners", is_ready=number < ready) for number in range(5)))
    observed = reading(replace(READY, pools=(ProviderPool("runners", min=minimum),)), cluster)
    assert (evaluate(observed).status, observed.facts.parts["runners"]) == (expected, expected)


def test_cordoned_cluster_is_unhealthy_even_if_its_pool_expects_no_node() -> None:
    cluster = Cluster(0.0, (Node("node-0", is_cordoned=True),))
    result = evaluate(Reading(CloudspaceFacts("east", pools=(Pool("runners", 0, 0),), cluster=cluster)))
    assert (result.status, result.causes) == (Status.UNHEALTHY, ("pods_not_scheduled",))
