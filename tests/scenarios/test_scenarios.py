"""Run each scenario in cases/ as a test. To add a decision record that an agent saved, copy it unchanged into records/."""

from pathlib import Path

import pytest

from agent.decision.rules import TABLE
from agent.decision.situation import Situation
from agent.group.disk.decision_record import DecisionRecord, load_record
from agent.group.disk.decision_recorder import build_record
from agent.group.disk.replay import replay
from agent.toolkit.codec import dumps, loads
from tests.scenarios.building import scene
from tests.scenarios.consistency import inconsistencies
from tests.scenarios.reading import CASES, differences, load, load_all, run_scenario
from tests.scenarios.values import InvalidScenario

FILES = sorted(CASES.glob("*.yaml"))
RECORDS = sorted((Path(__file__).parent / "records").glob("*.json"))


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_decisions_match_the_expectations_of_the_scenario(path: Path) -> None:
    scenario = load(path)
    mismatches = [f"at {step.at_s:g} s: {line}" for step, decision in run_scenario(scenario) for line in differences(step, decision)]
    assert not mismatches, "\n".join([scenario.about, *mismatches])


@pytest.mark.parametrize("path", RECORDS, ids=lambda path: path.stem)
def test_saved_record_replays_to_the_same_decision(path: Path) -> None:
    """If the decision was changed on purpose, turn the view into a scenario and delete the record."""
    replayed = replay(load_record(path))
    assert not replayed.differences, "\n".join(map(str, replayed.differences))
    deciding = [number for number, rule in enumerate(replayed.decision.rules) if rule.sentence == replayed.decision.reason]
    assert deciding == [replayed.record.rules.index(replayed.record.rule)]  # by position, because rules may be renamed


@pytest.mark.parametrize(
    "path",
    [pytest.param(path, marks=pytest.mark.extended if number % 5 else ()) for number, path in enumerate(FILES)],
    ids=lambda path: path.stem,
)
def test_record_of_each_scenario_step_replays_to_the_same_decision(path: Path) -> None:
    """A record contains every input of the core, for all situations and rules."""
    scenario = load(path)
    current_memory = scenario.memory
    for step, decision in run_scenario(scenario):
        record = loads(DecisionRecord, dumps(build_record(current_memory, step.scene.view, step.scene.now, decision, 0.0)))
        current_memory = decision.memory
        assert not replay(record).differences, "\n".join(map(str, replay(record).differences))


def test_at_least_one_saved_record_exists() -> None:
    assert RECORDS


def test_every_situation_has_a_scenario_that_expects_it() -> None:
    expected = {step.expect.get("situation") for scenario in load_all() for step in scenario.steps}
    assert {s.value for s in Situation} - expected == set()


def test_every_rule_is_expected_by_a_scenario() -> None:
    tested_rules = {name for scenario in load_all() for step in scenario.steps for name in step.expect.get("rules", [])}
    assert {rule.name for rule in TABLE} - tested_rules == set()


def test_every_unmet_expectation_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "wrong.yaml"
    path.write_text(
        "about: a healthy follower\n"
        "expect: {situation: leading, rules: [renew], commands: [RenewLease], reason: x, possible: false, candidates: [], blocking: [x],"
        " wakes_within: 1ms}\n"
        "then: [{at: 1s, given: {node: pg1, held_lease: {sent: 2s ago}},"
        " expect: {commands: [{RenewLease: {record.sequence: 9}}], never: [RenewLease]}}]\n"
    )
    lines = [line for step, decision in run_scenario(load(path)) for line in differences(step, decision)]
    assert [line.split(" ")[0] for line in lines] == [
        *("situation:", "rules:", "reason:", "possible:", "candidates:", "blocking:", "commands:", "wakes"),
        *("RenewLease.record.sequence:", "RenewLease"),
    ]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("about: x\ngiven: {servise: {}}\nexpect: {situation: leading}", "unknown key 'servise'"),
        ("about: x\ngiven: {service: {state: primary, sealled: no}}\nexpect: {situation: leading}", "unknown key 'sealled'"),
        ("about: x\ngiven: {group: 5}\nexpect: {situation: leading}", "expected a mapping"),
        ("about: x\nexpect: {}", "proves nothing"),
        ("given: {}\nexpect: {situation: leading}", "`about` is missing"),
        ("about: x\ngiven: {service: {receiving: true, upstream: none}}\nexpect: {situation: leading}", "standby has an upstream"),
        ("about: x\nexpect: {situation: leading}\nwhen: 5", "unknown key 'when'"),
    ],
)
def test_invalid_scenario_is_rejected(tmp_path: Path, text: str, message: str) -> None:
    path = tmp_path / "wrong.yaml"
    path.write_text(text)
    with pytest.raises(InvalidScenario, match=message):
        load(path)


@pytest.mark.parametrize(
    ("given", "sentence"),
    [
        ({"node": "pg1", "highest_epoch": 0, "lease": {"key": "absent"}}, "without any record"),
        ({"node": "pg1", "highest_epoch": 6, "went_back": True}, "an epoch that this node has stored"),
        ({"highest_epoch": 6}, "raises the highest epoch"),
        ({"highest_epoch": 8}, "coordination went back"),
        ({"lease": {"state": "vacated", "locked_by": "s-pg1"}}, "unlocks in the same transaction"),
        ({"lease": {"heir": "pg2"}}, "names a target"),
        ({"lease": {"votes_needed": 9}}, "the number of voters"),
        ({"lease": {"sync_set": ["pg1"]}}, "not in its own sync set"),
        ({"node": "pg1", "held_lease": {"record": {"holder": "pg3"}}}, "names this node"),
        ({"node": "pg1", "held_lease": {"record": {"epoch": 6}}}, "another holder or epoch is read"),
        ({"node": "pg1", "held_lease": {}, "lease": {"state": "vacated"}}, "its release is read"),
        ({"node": "pg1", "held_lease": {"sent": "unknown", "attempts": [{"sent": "in 1s"}]}}, "sent in the future"),
        ({"node": "edge1", "held_lease": {}, "lease": {"holder": "edge1"}}, "a witness holds no lease"),
        ({"node": "pg1", "service": {"upstream": "pg2"}}, "has no upstream"),
        ({"service": {"state": "hung", "receiving": True}}, "only a running standby streams"),
        ({"service": {"position": "none"}}, "has a position"),
        ({"service": {"initialised": False}}, "without data cannot run"),
        ({"service": {"stopped_for_epoch": 7}}, "a final position"),
        ({"node": "edge1", "group": {"witnesses": ["edge1"]}, "service": {"state": "standby", "upstream": "none"}}, "a witness runs no"),
        ({"fences": {"armed": {"epoch": 9, "deadline": "in 1s"}}}, "no epoch is armed"),
        ({"service": {"seen": "in 1s"}}, "the last poll of the service is in the future"),
        ({"in_flight": ["StopReceiving", "StartService"]}, "two commands at once"),
        ({"outcomes": {"CastVote": {"ok": True, "failures": 2}}}, "succeeded last"),
        ({"outcomes": {"CastVote": {"ok": False, "failures": 0}}}, "has no failures"),
        ({"votes": {"pg3": {"epoch": 9}}}, "has not begun"),
        ({"observation": {"node": "pg2"}}, "does not probe its own service"),
    ],
)
def test_impossible_view_is_rejected(given: dict[str, object], sentence: str) -> None:
    built_scene = scene(given)
    assert any(sentence in inconsistency for inconsistency in inconsistencies(built_scene.view, built_scene.now)), inconsistencies(
        built_scene.view, built_scene.now
    )


@pytest.mark.parametrize("node", ["pg1", "pg2", "edge1"])
def test_base_view_is_consistent(node: str) -> None:
    built_scene = scene({"node": node, "group": {"witnesses": ["edge1"]}})
    assert inconsistencies(built_scene.view, built_scene.now) == []
