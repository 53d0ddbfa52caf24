from dataclasses import replace

import pytest

from agent.toolkit import codec
from tests.simulator import engines, run
from tests.simulator.engines import EngineName
from tests.simulator.plan import Plan

SEEDS = range(30)


def test_postgres_is_the_default_engine_of_a_plan() -> None:
    assert [run.draw(seed) for seed in SEEDS] == [run.draw(seed, engine=EngineName.POSTGRES) for seed in SEEDS]
    assert all(engines.engine_parts(run.draw(seed)) is engines.POSTGRES for seed in SEEDS)


@pytest.mark.parametrize("engine", [EngineName.REDIS, EngineName.SERVICE])
def test_other_engines_get_the_same_faults_for_the_same_seed(engine: EngineName) -> None:
    for seed in SEEDS:
        plan = run.draw(seed)
        other = run.draw(seed, engine=engine)
        assert (other.faults, other.rates, other.weather) == (plan.faults, plan.rates, plan.weather)
        assert other.spec.engine == engine.value
        assert other == run.draw(seed, engine=engine)


def test_plans_cover_both_service_modes_and_all_redis_save_intervals() -> None:
    services = [run.draw(seed, engine=EngineName.SERVICE) for seed in SEEDS]
    assert {id(engines.engine_parts(plan)) for plan in services} == {id(engines.SERVICE_ON_LEADER), id(engines.SERVICE_EVERYWHERE)}
    assert all(plan.has_vip and not plan.has_kernel_layer for plan in services if plan.runs_everywhere)
    assert {run.draw(seed, engine=EngineName.REDIS).saves_every_s for seed in SEEDS} == {None, 2.0, 10.0}


def test_plan_survives_serialisation_and_takes_its_engine_from_its_group_spec() -> None:
    plan = run.draw(3, engine=EngineName.REDIS)
    assert codec.loads(Plan, codec.dumps(plan)) == plan
    assert engines.engine_parts(plan) is engines.REDIS
    assert engines.engine_parts(replace(plan, spec=run.draw(3).spec)) is engines.POSTGRES
