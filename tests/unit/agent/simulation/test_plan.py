from __future__ import annotations

from agent.decision.lease import RATE_ERROR
from agent.simulation import faults, plan

SEEDS = range(60)


def test_each_run_uses_some_kinds_only_and_every_kind_is_used_by_some_run() -> None:
    drawn = [plan.draw(seed, faults.KINDS) for seed in range(300)]
    assert all({fault.kind for fault in each.faults} <= set(each.kinds) for each in drawn)
    assert all(len(each.kinds) < len(faults.KINDS) for each in drawn)
    assert {kind for each in drawn for kind in each.kinds} == set(faults.KINDS)


def test_clocks_are_wrong_by_no_more_than_is_promised_unless_it_is_asked_for() -> None:
    def worst(drift: float) -> float:
        return max(abs(rate - 1) for seed in SEEDS for rates in plan.draw(seed, faults.KINDS, drift).rates.values() for rate in rates)

    assert 0.9 * RATE_ERROR < worst(RATE_ERROR) <= RATE_ERROR + 1e-9
    assert worst(0.2) > 0.15


def test_where_consul_runs_is_drawn() -> None:
    drawn = [plan.draw(seed, faults.KINDS) for seed in SEEDS]
    assert {each.consul_clusters[0][0] for each in drawn} == {"h1", "c1"}
    assert all(set(each.consul_clusters[0]) <= set(each.hosts) for each in drawn)


def test_the_groups_differ() -> None:
    specs = [plan.draw(seed, faults.KINDS).spec for seed in SEEDS]
    assert {len(spec.members) for spec in specs} >= {2, 3}
    assert {spec.durability.value for spec in specs} >= {"sync", "async"}
    assert all(len(spec.voters) == 3 for spec in specs)
