"""Every lab scenario is valid, and an outcome that violates its expectations fails."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.lab.runner import GroupOutcome, Outcome, check_expectations
from tests.lab.scenario import InvalidScenario, load, parse

SCENARIO_FILES = sorted((Path(__file__).parent / "scenarios").rglob("*.yaml"))
EXAMPLE_SCENARIO = """
hosts: {h1: {}, h2: {}, h3: {}}
start: {leader: h2, consul_leader: h2}
group: {engine: postgres, durability: sync, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
workload: {every: 20ms, through: vip}
steps:
  - {at: 5s, fault: kill_service, host: leader}
  - {at: 25s, fault: heal}
until: 40s
expect: {outage_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
"""


@pytest.mark.parametrize("file", SCENARIO_FILES, ids=lambda file: file.stem)
def test_every_scenario_is_valid_and_has_a_description(file: Path) -> None:
    assert load(file).about


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("expect: {outage_max: 2}", "x:1: expect.outage_max: unknown key"),
        ("expect: {vip_lag_s_max: 2}", "the client does not write through a vip"),
        ("expect: {phases: {failback: {outage_s_max: 1}}}", "expect.phases.failback: no step has this `phase`"),
        ("steps: [{at: 1s, fault: kill_service, host: [leader, h9]}]", "h9: no such host"),
        ("steps: [{at: 5s, fault: heal}]\nuntil: 5s", "expected a time after the last step"),
    ],
)
def test_mistake_in_a_scenario_is_reported_in_one_line(text: str, sentence: str) -> None:
    with pytest.raises(InvalidScenario) as caught:
        parse(text, "x")
    assert len(caught.value.problems) == 1
    assert sentence in caught.value.problems[0]
    assert "\n" not in caught.value.problems[0]


PASSING_OUTCOME = Outcome(
    "x", outage_s=1.5, acknowledged=100, acknowledged_lost=0, leader_changes=1, all_streaming=True, fenced_after_s=2.0
)


@pytest.mark.parametrize(
    ("changes", "expect", "sentence"),
    [
        ({"outage_s": 2.5}, "outage_s_max: 2", "outage_s: 2.5, at most 2 expected"),
        ({}, "outage_s_min: 2", "outage_s: 1.5, at least 2 expected"),
        ({"consul_outage_s": 0.25}, "outage_s_over_consul_max: 1", "outage_s over Consul's own: 1.25, at most 1 expected"),
        ({"acknowledged_lost": 1}, "acknowledged_lost_max: 0", "acknowledged_lost: 1, at most 0 expected"),
        ({"acknowledged_lost": None}, "acknowledged_lost_max: 0", "acknowledged_lost: cannot be told"),
        ({"writable_overlap_s": 0.001}, "writable_overlap_s_max: 0", "writable_overlap_s: 0.001, at most 0 expected"),
        ({"writable_locally_s": 3.0}, "writable_locally_s_max: 2", "writable_locally_s: 3"),
        ({"leader_changes": 2}, "leader_changes: 1", "leader_changes: 2, 1 expected"),
        ({"leader_changes": 2}, "leader_changes_max: 1", "leader_changes: 2, at most 1 expected"),
        ({"all_streaming": False}, "all_streaming: true", "all_streaming: False, True expected"),
        ({"fenced_after_s": None}, "fenced_after_s_max: 3", "fenced_after_s: None, at most 3 expected"),
        ({"new_primary_after_s": None}, "new_primary_after_s_max: 4", "new_primary_after_s: None, at most 4 expected"),
        ({"vip_lag_s": 2.5}, "vip_lag_s_max: 2", "vip_lag_s: 2.5, at most 2 expected"),
        ({}, "dns_lag_s_max: 2", "dns_lag_s: None, at most 2 expected"),
        ({"dns_lag_s": 2.5}, "dns_lag_s_max: 2", "dns_lag_s: 2.5, at most 2 expected"),
        ({"new_primary_after_s": 4.5}, "new_primary_after_s_max: 4", "new_primary_after_s: 4.5, at most 4 expected"),
        ({}, "writable_overlap_s_min: 1", "main: writable_overlap_s: 0, at least 1 expected"),
        ({"overlap_after_heal_s": 5.5}, "overlap_after_heal_s_max: 5", "main: overlap_after_heal_s: 5.5, at most 5 expected"),
        ({}, "notified_after_s_max: 30", "notified_after_s: None, at most 30 expected"),
        ({"consul_elections": 1}, "consul_elections: 0", "consul_elections: 1, 0 expected"),
        ({"failsafe_periods": 1}, "failsafe_periods: 0", "failsafe_periods: 1, 0 expected"),
        ({}, "crashes_min: 1", "crashes: 0, at least 1 expected"),
        ({"blind_s": 1.2}, "leader_changes: 1", "blind_s: 1.2, at most 1 expected"),
        ({"blind_s": 2.6, "watched_s": 50.0}, "leader_changes: 1", "blind_s: 2.6, at most 2.5 expected"),
        ({"acknowledged": 0}, "leader_changes: 1", "acknowledged: 0, the writer never succeeded"),
    ],
)
def test_violated_expectation_yields_one_message(changes: dict[str, object], expect: str, sentence: str) -> None:
    scenario = parse(f"group: {{follows_leader: {{vip: 192.0.2.100/24, dns: bind}}}}\nexpect: {{{expect}}}", "x")
    outcome = Outcome(**{**PASSING_OUTCOME.as_json(), **changes})
    (failed,) = check_expectations(scenario, outcome)
    assert sentence in failed


def test_phase_and_split_brain_limits_are_checked_for_every_group() -> None:
    expect = "{writable_overlap_s_max: 0, phases: {back: {outage_s_max: 2, acknowledged_lost_max: 0}}}"
    scenario = parse(f"steps: [{{wait: 1s, phase: back, fault: heal}}]\nexpect: {expect}", "x")
    others = {"cache": GroupOutcome({"back": 1.0}, {"back": 3}, 0.5), "queue": GroupOutcome({"back": 1.0}, None, 0.0)}
    assert check_expectations(
        scenario, replace(PASSING_OUTCOME, outages_s={"back": 2.5}, lost_by_phase={"back": 0}, other_groups=others)
    ) == [
        "writable_overlap_s of cache: 0.5, at most 0 expected",
        "main: outage_s of back: 2.5, at most 2 expected",
        "cache: acknowledged_lost of back: 3, at most 0 expected",
        "queue: acknowledged_lost of back: None, at most 0 expected",
    ]


def test_untimed_run_allows_delays_but_not_a_missing_fence_or_split_brain() -> None:
    timed = parse("expect: {outage_s_max: 2, fenced_after_s_max: 3, writable_overlap_s_max: 0}", "x")
    untimed = timed.untimed
    late = replace(PASSING_OUTCOME, outage_s=99.0, fenced_after_s=99.0)
    assert len(check_expectations(timed, late)) == 2
    assert check_expectations(untimed, late) == []
    assert len(check_expectations(untimed, replace(late, fenced_after_s=None, writable_overlap_s=0.001))) == 2


def test_met_and_omitted_expectations_yield_no_message() -> None:
    assert check_expectations(parse(EXAMPLE_SCENARIO, "x"), PASSING_OUTCOME) == []
    assert check_expectations(parse("until: 1s", "x"), Outcome("x", outage_s=99, acknowledged=1)) == []
