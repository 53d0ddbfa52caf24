from __future__ import annotations

from agent.decision.lease import RATE_ERROR
from agent.simulation import faults, plan

SEEDS = range(60)


def test_each_plan_uses_only_some_fault_types_and_every_type_is_used() -> None:
    plans = [plan.draw(seed, faults.KINDS) for seed in range(300)]
    assert all({fault.kind for fault in drawn_plan.faults} <= set(drawn_plan.kinds) for drawn_plan in plans)
    assert all(len(drawn_plan.kinds) < len(faults.KINDS) for drawn_plan in plans)
    assert {kind for drawn_plan in plans for kind in drawn_plan.kinds} == set(faults.KINDS)


def test_clock_drift_stays_within_the_supported_limit_unless_more_is_requested() -> None:
    def max_rate_error(drift: float) -> float:
        return max(abs(rate - 1) for seed in SEEDS for rates in plan.draw(seed, faults.KINDS, drift).rates.values() for rate in rates)

    assert 0.9 * RATE_ERROR < max_rate_error(RATE_ERROR) <= RATE_ERROR + 1e-9
    assert max_rate_error(0.2) > 0.15


def test_plans_place_consul_on_the_members_or_on_separate_hosts() -> None:
    plans = [plan.draw(seed, faults.KINDS) for seed in SEEDS]
    assert {drawn_plan.consul_clusters[0][0] for drawn_plan in plans} == {"h1", "c1"}
    assert all(set(drawn_plan.consul_clusters[0]) <= set(drawn_plan.hosts) for drawn_plan in plans)


def test_plans_vary_the_group_size_and_durability() -> None:
    specs = [plan.draw(seed, faults.KINDS).spec for seed in SEEDS]
    assert {len(spec.members) for spec in specs} >= {2, 3}
    assert {spec.durability.value for spec in specs} >= {"sync", "async"}
    assert all(len(spec.voters) == 3 for spec in specs)
