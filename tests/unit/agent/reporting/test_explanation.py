from dataclasses import replace

from agent.decision.memory import Memory
from agent.decision.replication.durability import SyncWait
from agent.engines.rules import decide
from agent.reporting.explanation import build_explanation
from tests.unit.agent.reporting.samples import NOW, leading_view


def test_explanation_reflects_the_decision() -> None:
    decision = decide(Memory(), leading_view(), NOW)
    explanation = build_explanation("pg-main", "pg1", decision)
    assert (explanation.group, explanation.node, explanation.situation) == ("pg-main", "pg1", decision.situation.value)
    assert [(r.concern, r.name) for r in explanation.rules] == [(r.resource.value, r.name) for r in decision.rules]
    assert explanation.heirs == decision.forecast.candidates
    assert explanation.failover_possible is decision.forecast.is_possible
    assert explanation.blocking == decision.forecast.blocking
    assert explanation.waiting == ""


def test_explanation_names_the_standby_that_commits_wait_for() -> None:
    wait = SyncWait(("pg2",), NOW.after(-2.0), NOW.after(1.0))
    explanation = build_explanation("pg-main", "pg1", replace(decide(Memory(), leading_view(), NOW), sync_wait=wait))
    assert "standby pg2" in explanation.waiting
