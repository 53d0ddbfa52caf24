from __future__ import annotations

from agent.decision.lease import RATE_ERROR
from agent.simulation import faults, plan
from agent.simulation.plan import Plan
from agent.toolkit import codec

SEEDS = range(60)


def test_a_seed_is_a_plan() -> None:
    assert [plan.draw(seed, faults.KINDS) for seed in SEEDS] == [plan.draw(seed, faults.KINDS) for seed in SEEDS]
    assert plan.draw(1, faults.KINDS) != plan.draw(2, faults.KINDS)


def test_a_plan_goes_to_a_file_and_back() -> None:
    for seed in SEEDS:
        drawn = plan.draw(seed, faults.KINDS)
        assert codec.loads(Plan, codec.dumps(drawn)) == drawn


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


def test_more_clock_error_changes_nothing_else() -> None:
    first = plan.draw(7, faults.KINDS)
    other = plan.draw(7, faults.KINDS, 0.1)
    assert (first.faults, first.spec, first.weather) == (other.faults, other.spec, other.weather)


def test_where_consul_runs_is_drawn() -> None:
    drawn = [plan.draw(seed, faults.KINDS) for seed in SEEDS]
    assert {each.consul_clusters[0][0] for each in drawn} == {"h1", "c1"}
    assert all(set(each.consul_clusters[0]) <= set(each.hosts) for each in drawn)


def test_the_groups_differ() -> None:
    specs = [plan.draw(seed, faults.KINDS).spec for seed in SEEDS]
    assert {len(spec.members) for spec in specs} >= {2, 3}
    assert {spec.durability.value for spec in specs} >= {"sync", "async"}
    assert all(len(spec.voters) == 3 for spec in specs)
