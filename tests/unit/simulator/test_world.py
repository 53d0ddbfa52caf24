import pytest

from tests.simulator import phases, scheduler
from tests.simulator.scheduler import InvariantViolation, TraceLine
from tests.simulator.world import World
from tests.unit.simulator.worlds import fault, healthy_world, plan_of, world_of


@pytest.mark.extended
def test_group_starts_by_itself_and_stays_healthy() -> None:
    world = healthy_world()
    leader = world.primary()
    world.run_until(world.now_s + 20.0)
    assert world.is_healthy()
    assert world.primary() is leader


@pytest.mark.extended
def test_crash_causes_a_failover_that_the_result_and_trace_show() -> None:
    result = phases.run(world_of(fault("crash_service"), faults_s=8.0))
    assert (result.violation, result.needs_operator) == (None, False)
    assert (result.promotions, result.takeovers) == (2, 1)
    assert result.healed_s is not None
    events = [line.event for line in result.trace]
    assert events.index("FAULT crash_service") < events.index("lease.taken") < len(events) - events[::-1].index("service.promoted")


def test_events_run_in_time_order_and_then_in_scheduling_order() -> None:
    world = world_of()
    order = []
    for name, at_s in (("b", 2.0), ("a", 1.0), ("c", 2.0)):
        world.at(at_s, lambda name=name: order.append(name))
    world.run_until(1.5)
    assert (order, world.now_s) == (["a"], 1.5)
    world.run_until(3.0)
    assert order == ["a", "b", "c"]


@pytest.mark.extended
def test_fault_target_resolves_to_a_host_by_role_or_name() -> None:
    world = healthy_world()
    leader = world.primary()
    assert world.resolve_target("leader", 0.0) is leader
    assert world.resolve_target("h3", 0.0) is world.hosts["h3"]
    others = {world.resolve_target("other", pick).name for pick in (0.0, 0.99)}
    assert len(others) == 2
    assert leader is not None
    assert leader.name not in others


def test_exceeding_the_event_limit_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "MAX_EVENTS", 10)
    world = world_of()

    def reschedule() -> None:
        world.after(0.0, reschedule)

    reschedule()
    with pytest.raises(InvariantViolation):
        world.run_until(1.0)


@pytest.mark.extended
def test_agent_is_killed_at_the_scheduled_step() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    agent = leader.agent
    world.kill_at_step = (leader.name, 2)
    world.before_step(leader, "Renew", "one")
    assert leader.agent is agent
    world.before_step(leader, "Renew", "two")
    assert leader.agent is None
    assert world.kill_at_step is None


@pytest.mark.extended
def test_summary_shows_the_state_of_the_leader() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    assert f"{leader.name} primary leading" in world.summary()
    assert world.situation_of(leader.name) == "leading"


def test_trace_line_shows_time_host_event_and_message() -> None:
    assert str(TraceLine(1.5, "h1", "service.down", "it crashed")) == "   1.500 h1   service.down           it crashed"


def test_no_trace_is_kept_unless_requested() -> None:
    world = World(plan_of())
    world.log_event("h1", "is x", "y")
    assert not world.trace
