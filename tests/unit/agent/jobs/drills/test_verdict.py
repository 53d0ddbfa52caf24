from dataclasses import replace
from typing import Any

import pytest

from agent.jobs.drills.verdict import Observation, Results, Visit, failures, report, waiting_for

PASSED = Results(30.0, 0.0, "pg1", 3, "1.0", (), new_leader="pg2", rto_s=30.0, rpo_s=0.0, acknowledged=600, lost=0, lost_bytes=0)
RECOVERED = Observation(elapsed_s=6, since_last_write_s=0.01, is_steady=True, writes_problem="", members_problem="", routing_problem="")


@pytest.mark.parametrize(
    ("changes", "count", "objectives"),
    [
        ({}, 0, ["met", "met"]),
        ({"rto_s": 30.001}, 1, ["MISSED", "met"]),
        ({"lost": 1, "rpo_s": 0.02}, 1, ["met", "MISSED"]),
        ({"lost_bytes": 8}, 1, ["met", "MISSED"]),
        ({"lost": 9, "rpo_s": 5.0, "lost_bytes": 800, "rpo_objective_s": 5.0}, 0, ["met", "met"]),
        ({"lost": None, "rpo_s": None, "lost_bytes": None}, 0, ["met"]),
        ({"client_error": "refused", "rto_s": 10.0, "rpo_s": None}, 1, ["MISSED"]),
        ({"client_error": "refused", "new_leader": None, "group_problem": "down", "routing_problem": "no", "rpo_s": None}, 2, ["MISSED"]),
        ({"group_problem": "pg1: not streaming"}, 1, ["met", "met"]),
        ({"routing_problem": "dns does not point to pg2"}, 1, ["met", "met"]),
    ],
)
def test_a_drill_passes_only_if_both_objectives_are_met_and_the_group_has_recovered(
    changes: dict[str, Any], count: int, objectives: list[str]
) -> None:
    results = replace(PASSED, **changes)
    assert len(failures(results)) == count
    assert [word for line in report(results) for word in line.split() if word in ("met", "MISSED")] == objectives


@pytest.mark.parametrize(
    ("changes", "keeps_waiting"),
    [
        ({}, False),
        ({"elapsed_s": 0.0}, True),  # the fault has had no effect yet
        ({"is_steady": False}, True),
        ({"is_steady": False, "elapsed_s": 59, "since_last_write_s": 59}, True),
        ({"is_steady": False, "elapsed_s": 60, "since_last_write_s": 60}, False),
        ({"is_steady": False, "elapsed_s": 599, "since_last_write_s": 599, "writes_problem": "no leader"}, True),
        ({"is_steady": False, "elapsed_s": 600, "since_last_write_s": 600, "writes_problem": "no leader"}, False),
        ({"is_steady": False, "elapsed_s": 99, "since_last_write_s": 99, "members_problem": "pg1: being rebuilt"}, True),
        ({"elapsed_s": 599, "members_problem": "pg1: being rebuilt"}, True),
        ({"elapsed_s": 59, "routing_problem": "dns"}, True),
        ({"elapsed_s": 60, "routing_problem": "dns"}, False),
    ],
)
def test_drill_stops_watching_when_the_result_is_known(changes: dict[str, Any], keeps_waiting: bool) -> None:
    assert bool(waiting_for(replace(RECOVERED, **changes), 30.0)) is keeps_waiting


def test_a_site_drill_reports_both_outages_and_fails_if_clients_did_not_follow() -> None:
    visit = Visit("west", "east", "w1", outage_there_s=2.5, outage_back_s=30.0)
    assert [line.split()[-3:-1] for line in report(replace(PASSED, visit=visit))[:2]] == [["west", "2.50"], ["east", "30.00"]]
    assert failures(replace(PASSED, visit=visit)) == ()
    assert len(failures(replace(PASSED, visit=replace(visit, problem="dns does not point to w1")))) == 1
