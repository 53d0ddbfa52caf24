import pytest

from checks.base import Facts, Status
from checks.cloudspace.facts import CloudspaceFacts, Phase, Pool, ProviderFacts, ProviderPool


@pytest.mark.parametrize(
    ("reported", "phase"),
    [
        ("Ready", Phase.READY),
        ("", Phase.SILENT),
        ("NoWinningBids", Phase.WITHOUT_SERVERS),
        ("No Winning Bids", Phase.WITHOUT_SERVERS),
        ("Rebalancing", Phase.UNFAMILIAR),
        ("Healthy", Phase.UNFAMILIAR),
    ],
)
def test_phase_is_mapped_and_an_unknown_one_is_never_ready(reported: str, phase: Phase) -> None:
    assert ProviderFacts(phase=reported).state is phase


def test_suspension_is_detected_from_the_reason_or_a_bid() -> None:
    assert ProviderFacts(phase="Error", reason="SubscriptionSuspended").state is Phase.SUSPENDED
    pools = (ProviderPool("a", 3, bid_status="SubscriptionSuspended"),)
    assert ProviderFacts(phase="Error", pools=pools).state is Phase.SUSPENDED


def test_bid_status_and_won_servers_determine_whether_a_pools_bid_is_lost_or_undecided() -> None:
    assert ProviderPool("a", 3, bid_status="Lost").is_lost
    assert not ProviderPool("a", 3, bid_status="Lost", won=1).is_lost
    assert not ProviderPool("a", 3, bid_status="Outbid").is_lost
    assert ProviderPool("a", 3, bid_status="").is_undecided
    assert not ProviderPool("a", 3).is_undecided


@pytest.mark.parametrize(
    ("ready", "wanted", "status"),
    [
        (3, 3, Status.HEALTHY),
        (4, 3, Status.HEALTHY),
        (0, 0, Status.HEALTHY),
        (1, 3, Status.DEGRADED),
        (0, 3, Status.UNHEALTHY),
        (None, 3, Status.UNKNOWN),
    ],
)
def test_each_pool_is_a_component_with_its_own_status(ready: int | None, wanted: int, status: Status) -> None:
    assert CloudspaceFacts("a", pools=(Pool("runners", wanted, ready),)).parts == {"runners": status}


def test_surplus_nodes_in_one_pool_do_not_hide_a_shortage_in_another() -> None:
    facts = CloudspaceFacts("a", pools=(Pool("a", 3, 5), Pool("b", 3, 1)))
    assert (facts.ready, facts.wanted) == (4, 6)


def test_facts_have_no_components_by_default() -> None:
    assert Facts().parts == {}
