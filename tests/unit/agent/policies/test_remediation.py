from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.cli.commands.remediation_commands import format_run
from agent.coordination.remediation_runs import IndexedRun, StoredRun
from agent.policies.remediation import (
    TARGET_NODE,
    Budget,
    Evidence,
    Limits,
    Mode,
    PastRun,
    RemediationInput,
    RemediationSpec,
    Run,
    Verdict,
    evaluate,
)
from agent.reporting.remediation_status import remediation_statuses
from agent.toolkit.instant import NANOSECONDS, Instant

NOW = Instant(10**6 * NANOSECONDS, 10**6 * NANOSECONDS)
SPEC = RemediationSpec("shop-hangs", (), 2, {"shop": 2}, ("spare",), Mode.ACT, settle_s=60, cooldown_s=900, budget=Budget(3, 86400))
EVIDENCE = Evidence(is_active=True, unhealthy={"shop": frozenset({"pg1", "pg2"})}, healthy=frozenset({"spare"}))
RUN = Run("edge1", NOW.after(-5))
CASE = RemediationInput(SPEC, Limits(), RUN, EVIDENCE, NOW)


def past_run(ago_s: float, *, helped: bool | None = True, node: str = "edge1", name: str = "shop-hangs") -> PastRun:
    return PastRun(name, node, NOW.after(-ago_s), helped)


def with_evidence(**changes: object) -> RemediationInput:
    return replace(CASE, evidence=replace(EVIDENCE, **changes))  # type: ignore[arg-type]


def with_spec(**changes: object) -> RemediationInput:
    return replace(CASE, spec=replace(SPEC, **changes))  # type: ignore[arg-type]


def with_run(**changes: object) -> RemediationInput:
    return replace(CASE, run=replace(RUN, **changes))  # type: ignore[arg-type]


def test_remediation_starts_when_every_condition_is_met() -> None:
    assert evaluate(CASE)[0] is Verdict.BEGIN


@pytest.mark.parametrize(
    ("case", "verdict", "fragment"),
    [
        (with_evidence(is_active=False, unhealthy={}, passing={"shop": frozenset({"pg1"})}), Verdict.OVER, "resolved"),
        (with_evidence(is_active=False), Verdict.WAIT, "restarted"),
        (replace(with_evidence(is_active=False), run=replace(RUN, alert_missing_since=NOW.after(-181))), Verdict.OVER, "resolved"),
        *(
            (replace(with_evidence(**delay), run=replace(RUN, arrived_at=NOW.after(-9000))), Verdict.WAIT, fragment)
            for delay, fragment in (
                ({"is_suppressed": True}, "silenced"),
                ({"silenced": frozenset({"shop"})}, "silence"),
                ({"paused_by": "anna"}, "anna"),
                ({"alerting_nodes": 2}, "2 nodes"),
                ({"past_runs": (past_run(100),)}, "cooldown"),
            )
        ),
        (with_run(arrived_at=NOW.after(-9000), delayed_at=NOW.after(-2)), Verdict.BEGIN, ""),
        (with_run(next_step=1, step_ended_at=NOW.after(-9000), delayed_at=NOW.after(-2)), Verdict.BEGIN, ""),
        (with_evidence(unhealthy={}, alert_only=frozenset({"shop"})), Verdict.WAIT, "no level"),
        (with_evidence(is_active=None), Verdict.WAIT, "no Alertmanager"),
        (with_evidence(is_active=None, past_runs=tuple(past_run(20000 + n) for n in range(3))), Verdict.WAIT, "no Alertmanager"),
        *(
            (
                replace(with_evidence(is_active=None), run=replace(RUN, next_step=2, step_ended_at=NOW.after(-ago_s))),
                verdict,
                "no Alertmanager",
            )
            for ago_s, verdict in ((100, Verdict.WAIT), (700, Verdict.GIVE_UP))
        ),
        (
            replace(
                with_evidence(unhealthy={}, passing={"shop": frozenset({"pg1"})}),
                run=replace(RUN, next_step=1, step_ended_at=NOW.after(-100), has_only_errors=True),
            ),
            Verdict.OVER,
            "no step succeeded",
        ),
        (with_evidence(unhealthy={"shop": frozenset({"pg1"})}), Verdict.WAIT, "confirm that shop"),
        (with_evidence(healthy=frozenset()), Verdict.WAIT, "spare is not healthy"),
        (with_evidence(busy_reason="main is paused"), Verdict.WAIT, "main is paused"),
        (with_evidence(running_steps=1), Verdict.WAIT, "another run"),
        (with_evidence(past_runs=(past_run(100),)), Verdict.WAIT, "14 min"),
        (with_evidence(past_runs=(past_run(1000),)), Verdict.BEGIN, ""),
        (with_evidence(past_runs=(past_run(1000, helped=False),)), Verdict.WAIT, "14 min"),
        (with_evidence(past_runs=(past_run(100, node="pg1"),)), Verdict.BEGIN, ""),
        (with_evidence(past_runs=tuple(past_run(20000 + n) for n in range(3))), Verdict.GIVE_UP, "budget of 3 runs"),
        (with_evidence(past_runs=tuple(past_run(90000 + n) for n in range(9))), Verdict.BEGIN, ""),
        (with_evidence(past_runs=tuple(past_run(9000, name=f"r{n}") for n in range(6))), Verdict.GIVE_UP, "budget of 6 runs"),
        (with_spec(mode=Mode.DRY_RUN), Verdict.DRY_RUN, "would start"),
        (with_spec(mode=Mode.ASK), Verdict.ASK, "approval"),
        (with_spec(confirm={"shop": TARGET_NODE}), Verdict.WAIT, "confirm that shop"),
        (with_run(arrived_at=NOW.after(-601)), Verdict.GIVE_UP, "600 s"),
        (replace(with_evidence(unhealthy={}), run=replace(RUN, arrived_at=NOW.after(-601))), Verdict.OVER, "too few nodes"),
        (with_run(next_step=1, step_ended_at=NOW.after(-10)), Verdict.WAIT, "take effect"),
        (with_run(next_step=1, step_ended_at=NOW.after(-61), arrived_at=NOW.after(-900)), Verdict.BEGIN, ""),
        (with_run(next_step=2, step_ended_at=NOW.after(-61)), Verdict.GIVE_UP, "no step"),
    ],
)
def test_each_unmet_condition_gives_its_verdict_and_reason(case: RemediationInput, verdict: Verdict, fragment: str) -> None:
    result = evaluate(case)
    assert result[0] is verdict
    assert fragment in result[1]


def test_step_has_helped_if_the_check_is_healthy_again() -> None:
    after = with_run(next_step=1, step_ended_at=NOW.after(-61))
    healthy = {"shop": frozenset({"pg1"})}
    assert evaluate(replace(after, evidence=replace(EVIDENCE, unhealthy={}, passing=healthy))) == (Verdict.HELPED, "shop is healthy again")
    assert evaluate(replace(after, evidence=replace(EVIDENCE, is_active=False)))[0] is Verdict.WAIT
    one_of_two = replace(EVIDENCE, passing={"db": frozenset({"pg1"})})
    assert evaluate(replace(after, spec=replace(SPEC, confirm={"shop": 2, "db": 1}), evidence=one_of_two))[0] is Verdict.WAIT
    assert evaluate(replace(after, evidence=replace(EVIDENCE, unhealthy={})))[0] is Verdict.WAIT, "no node reports it as healthy"
    on_target = replace(SPEC, confirm={"shop": TARGET_NODE})
    assert (
        evaluate(replace(after, spec=on_target, evidence=replace(EVIDENCE, unhealthy=healthy, passing={"shop": frozenset({"edge1"})})))[0]
        is Verdict.HELPED
    )
    late = replace(after, run=replace(after.run, step_ended_at=NOW.after(-661)))
    assert evaluate(replace(late, evidence=replace(EVIDENCE, unhealthy={}))) == (
        Verdict.GIVE_UP,
        "the last step was not seen to fix the problem; too few nodes confirm that shop is unhealthy",
    )


def test_without_confirming_checks_a_run_claims_only_that_the_alert_is_gone() -> None:
    run = replace(RUN, next_step=1, step_ended_at=NOW.after(-200), alert_missing_since=NOW.after(-181))
    verdict, sentence = evaluate(replace(with_evidence(is_active=False), spec=replace(SPEC, confirm={}), run=run))
    ended = StoredRun("r1", "Down", 0.0, end=verdict, sentence=sentence, is_unconfirmed=True)
    (status,) = remediation_statuses({("shop", "edge1"): IndexedRun(ended, 1)}, {"shop"})
    assert status.state == "helped"
    assert format_run(status, 5.0) == "r1  shop on edge1 (alert Down, 5 s ago), ended: the alert is gone, but no check confirms a repair"


def test_approved_remediation_starts() -> None:
    needs_approval = with_spec(mode=Mode.ASK)
    assert evaluate(replace(needs_approval, run=replace(RUN, is_approved=True)))[0] is Verdict.BEGIN


@given(
    active=st.sampled_from([True, False, None]),
    nodes=st.sets(st.sampled_from(["pg1", "pg2", "edge1"])),
    spare=st.booleans(),
    others=st.integers(0, 3),
    under_way=st.integers(0, 2),
    runs=st.lists(st.floats(0, 2e5), max_size=8),
    mode=st.sampled_from(Mode),
)
def test_remediation_never_starts_unless_every_condition_is_met(
    active: bool | None, nodes: set[str], spare: bool, others: int, under_way: int, runs: list[float], mode: Mode
) -> None:
    evidence = Evidence(
        active,
        unhealthy={"shop": frozenset(nodes)},
        healthy=frozenset({"spare"} if spare else ()),
        alerting_nodes=others,
        running_steps=under_way,
        past_runs=tuple(past_run(ago_s) for ago_s in runs),
    )
    verdict, sentence = evaluate(RemediationInput(replace(SPEC, mode=mode), Limits(), RUN, evidence, NOW))
    assert sentence
    if verdict is Verdict.BEGIN:
        assert (active, len(nodes) >= 2, spare, others <= 1, under_way, mode) == (True, True, True, True, 0, Mode.ACT)
        assert sum(ago_s < 86400 for ago_s in runs) < 3
        assert all(ago_s >= 900 for ago_s in runs)
