from checks.cloudspace.facts import DEFAULT_POOL, Cluster, Node, ProviderFacts, ProviderPool, pools_of

TWO_POOLS = Cluster(0.0, (Node("a", "id-1"), Node("b", "id-1", is_ready=False), Node("c", "other")))


def counts(provider: ProviderFacts | None, cluster: Cluster | None) -> dict[str, tuple[int | None, int]]:
    return {pool.name: (pool.ready, pool.wanted) for pool in pools_of(provider, cluster)}


def test_nodes_belong_to_their_pool_by_its_label() -> None:
    provider_facts = ProviderFacts(pools=(ProviderPool("runners", 3, label="id-1"),))
    assert counts(provider_facts, TWO_POOLS) == {"runners": (1, 3), "other": (1, 1)}


def test_wanted_size_defaults_to_the_existing_nodes_or_the_minimum() -> None:
    assert counts(None, TWO_POOLS) == {"id-1": (1, 2), "other": (1, 1)}
    assert counts(ProviderFacts(pools=(ProviderPool("id-1", min=4),)), TWO_POOLS)["id-1"] == (1, 4)
    assert counts(ProviderFacts(pools=(ProviderPool("id-1", min=1),)), TWO_POOLS)["id-1"] == (1, 2)


def test_pool_reports_its_server_class_and_bid() -> None:
    (pool,) = pools_of(ProviderFacts(pools=(ProviderPool("runners", 3, bid_usd_per_hour="0.08", server_class="gp.vs1"),)), None)
    assert (pool.server_class, pool.bid_usd_per_hour) == ("gp.vs1", "0.08")


def test_unlabelled_nodes_belong_to_the_default_or_only_pool() -> None:
    unlabelled = Cluster(0.0, (Node("a"), Node("b")))
    assert counts(None, unlabelled) == {DEFAULT_POOL: (2, 2)}
    assert counts(ProviderFacts(pools=(ProviderPool("runners", 2),)), unlabelled) == {"runners": (2, 2)}


def test_unreachable_cluster_is_distinguished_from_one_without_nodes() -> None:
    provider_facts = ProviderFacts(pools=(ProviderPool("runners", 3),))
    assert counts(provider_facts, None) == {"runners": (None, 3)}
    assert counts(provider_facts, Cluster(0.0)) == {"runners": (0, 3)}
    assert counts(None, None) == {}
    assert counts(None, Cluster(0.0)) == {}
