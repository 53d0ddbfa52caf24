from __future__ import annotations

from checks.cloudspace.facts import DEFAULT_POOL, Cluster, Node, ProviderFacts, ProviderPool, pools_of

TWO = Cluster(0.0, (Node("a", "id-1"), Node("b", "id-1", is_ready=False), Node("c", "other")))


def counts(provider: ProviderFacts | None, cluster: Cluster | None) -> dict[str, tuple[int | None, int]]:
    return {pool.name: (pool.ready, pool.wanted) for pool in pools_of(provider, cluster)}


def test_nodes_belong_to_their_pool_by_its_label() -> None:
    known = ProviderFacts(pools=(ProviderPool("runners", 3, label="id-1"),))
    assert counts(known, TWO) == {"runners": (1, 3), "other": (1, 1)}


def test_where_nobody_says_how_many_those_that_are_there_are_wanted() -> None:
    assert counts(None, TWO) == {"id-1": (1, 2), "other": (1, 1)}
    assert counts(ProviderFacts(pools=(ProviderPool("id-1", min=4),)), TWO)["id-1"] == (1, 4)
    assert counts(ProviderFacts(pools=(ProviderPool("id-1", min=1),)), TWO)["id-1"] == (1, 2)


def test_a_pool_says_what_is_paid_for_what() -> None:
    (pool,) = pools_of(ProviderFacts(pools=(ProviderPool("runners", 3, bid_usd_per_hour="0.08", server_class="gp.vs1"),)), None)
    assert (pool.server_class, pool.bid_usd_per_hour) == ("gp.vs1", "0.08")


def test_nodes_without_a_label() -> None:
    plain = Cluster(0.0, (Node("a"), Node("b")))
    assert counts(None, plain) == {DEFAULT_POOL: (2, 2)}
    assert counts(ProviderFacts(pools=(ProviderPool("runners", 2),)), plain) == {"runners": (2, 2)}


def test_a_cluster_that_could_not_be_asked_and_one_without_nodes() -> None:
    known = ProviderFacts(pools=(ProviderPool("runners", 3),))
    assert counts(known, None) == {"runners": (None, 3)}
    assert counts(known, Cluster(0.0)) == {"runners": (0, 3)}
    assert counts(None, None) == {}
    assert counts(None, Cluster(0.0)) == {}
