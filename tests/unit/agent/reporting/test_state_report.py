import pytest

from agent.decision.memory import Memory
from agent.decision.rules import TABLE
from agent.engines.rules import decide
from agent.reporting.state_report import is_routine, state_report
from tests.scenarios.building import scene
from tests.scenarios.reading import CASES, load, load_all, run_scenario


def reports(name: str) -> list[tuple[str, bool]]:
    steps = run_scenario(load(CASES / f"{name}.yaml"))
    return [(state_report(step.scene.view, decision), is_routine(step.scene.view, decision)) for step, decision in steps]


@pytest.mark.extended
def test_state_report_never_quotes_a_rule_or_has_an_empty_placeholder() -> None:
    rules = [rule.sentence.removesuffix(".") for rule in TABLE]
    for scenario in load_all():
        for step, decision in run_scenario(scenario):
            report = state_report(step.scene.view, decision)
            assert not any(rule in report for rule in rules), scenario.name
            assert report.split(" ") == report.split(), scenario.name


@pytest.mark.parametrize(
    ("scenario", "step", "fragment", "expects_routine"),
    [
        ("crashed_remaining_processes_are_fenced", 0, "crashed; fencing", False),
        ("crashed_leader_releases_the_lease", 1, "releasing the lease", False),
        ("paused_nothing_is_touched", 1, "not responding", False),
        ("follow_a_new_leader", 0, "no rewind needed", True),
        ("rejoin_ahead_of_the_switch_point", 0, "rewinding", True),
    ],
)
def test_state_report_names_what_happened_and_the_action_taken(scenario: str, step: int, fragment: str, expects_routine: bool) -> None:
    report, actual_routine = reports(scenario)[step]
    assert (fragment in report, actual_routine) == (True, expects_routine), report


def test_a_switchover_is_not_reported_as_a_crash() -> None:
    view = scene({"node": "pg1", "service": {"state": "down"}, "outcomes": {"StopService": {"command": {"cause": "switchover"}}}})
    decision = decide(Memory(last_primary_epoch=7), view.view, view.now)
    assert "was stopped (switchover)" in state_report(view.view, decision)
    assert is_routine(view.view, decision)


@pytest.mark.parametrize(
    ("service", "situation", "fragment"),
    [
        ({"state": "starting", "is_stopping": True}, "crashed", "is shutting down"),
        ({"state": "starting"}, "promoting", "is starting"),
        ({"state": "unknown"}, "promoting", "unknown state"),
    ],
)
def test_a_leader_reports_the_state_that_its_service_is_in(service: dict, situation: str, fragment: str) -> None:
    view = scene({"node": "pg1", "service": service})
    decision = decide(Memory(last_primary_epoch=7), view.view, view.now)
    assert decision.situation.value == situation
    assert fragment in state_report(view.view, decision)


def test_the_successor_is_not_stepping_down_before_it_has_read_its_own_lease() -> None:
    lease = {"state": "vacated", "holder": "pg1", "heir": "pg3"}
    held_lease = {"record": {"holder": "pg3", "epoch": 8, "state": "held"}}
    given = {"node": "pg3", "lease": lease, "held_lease": held_lease, "service": {"state": "standby"}}
    view = scene(given | {"intents": [{"kind": "switchover", "to": "pg3"}]})
    assert decide(Memory(), view.view, view.now).situation.value == "promoting"
