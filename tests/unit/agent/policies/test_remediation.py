from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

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
from agent.toolkit.instant import NANOSECONDS, Instant

NOW = Instant(10**6 * NANOSECONDS, 10**6 * NANOSECONDS)
SPEC = RemediationSpec("shop-hangs", (), 2, {"shop": 2}, ("spare",), Mode.ACT, settle_s=60, cooldown_s=900, budget=Budget(3, 86400))
SEEN = Evidence(is_active=True, unhealthy={"shop": frozenset({"pg1", "pg2"})}, healthy=frozenset({"spare"}))
RUN = Run("edge1", NOW.after(-5))
CASE = RemediationInput(SPEC, Limits(), RUN, SEEN, NOW)


def past(ago_s: float, *, helped: bool | None = True, node: str = "edge1", name: str = "shop-hangs") -> PastRun:
    return PastRun(name, node, NOW.after(-ago_s), helped)


def seen(**changes: object) -> RemediationInput:
    return replace(CASE, evidence=replace(SEEN, **changes))  # type: ignore[arg-type]


def spec(**changes: object) -> RemediationInput:
    return replace(CASE, spec=replace(SPEC, **changes))  # type: ignore[arg-type]


def ran(**changes: object) -> RemediationInput:
    return replace(CASE, run=replace(RUN, **changes))  # type: ignore[arg-type]


def test_when_everything_holds_it_begins() -> None:
    assert evaluate(CASE)[0] is Verdict.BEGIN


@pytest.mark.parametrize(
    ("case", "verdict", "words"),
    [
        (seen(is_active=False), Verdict.OVER, "resolved"),
        (seen(is_suppressed=True), Verdict.OVER, "silenced"),
        (seen(is_active=None), Verdict.WAIT, "no Alertmanager"),
        (seen(unhealthy={"shop": frozenset({"pg1"})}), Verdict.WAIT, "to confirm that shop"),
        (seen(healthy=frozenset()), Verdict.WAIT, "spare is not healthy"),
        (seen(busy_reason="main is paused"), Verdict.WAIT, "main is paused"),
        (seen(running_steps=1), Verdict.WAIT, "another run"),
        (seen(alerting_nodes=2), Verdict.GIVE_UP, "2 nodes"),
        (seen(past_runs=(past(100),)), Verdict.WAIT, "800 s"),
        (seen(past_runs=(past(1000),)), Verdict.BEGIN, ""),
        (seen(past_runs=(past(1000, helped=False),)), Verdict.WAIT, "800 s"),
        (seen(past_runs=(past(100, node="pg1"),)), Verdict.BEGIN, ""),
        (seen(past_runs=tuple(past(20000 + n) for n in range(3))), Verdict.GIVE_UP, "budget of 3 runs"),
        (seen(past_runs=tuple(past(90000 + n) for n in range(9))), Verdict.BEGIN, ""),
        (seen(past_runs=tuple(past(9000, name=f"r{n}") for n in range(6))), Verdict.GIVE_UP, "budget of 6 runs"),
        (spec(mode=Mode.DRY_RUN), Verdict.DRY_RUN, "would start"),
        (spec(mode=Mode.ASK), Verdict.ASK, "approval"),
        (spec(confirm={"shop": TARGET_NODE}), Verdict.WAIT, "to confirm that shop"),
        (ran(arrived_at=NOW.after(-601)), Verdict.GIVE_UP, "600 s"),
        (replace(seen(unhealthy={}), run=replace(RUN, arrived_at=NOW.after(-601))), Verdict.OVER, "too few nodes"),
        (ran(next_step=1, step_ended_at=NOW.after(-10)), Verdict.WAIT, "take effect"),
        (ran(next_step=1, step_ended_at=NOW.after(-61), arrived_at=NOW.after(-900)), Verdict.BEGIN, ""),
        (ran(next_step=2, step_ended_at=NOW.after(-61)), Verdict.GIVE_UP, "no step"),
    ],
)
def test_one_thing_that_is_not_so_decides(case: RemediationInput, verdict: Verdict, words: str) -> None:
    said = evaluate(case)
    assert said[0] is verdict
    assert words in said[1]


def test_after_a_step_a_check_that_is_well_again_means_that_it_helped() -> None:
    after = ran(next_step=1, step_ended_at=NOW.after(-61))
    well = {"shop": frozenset({"pg1"})}
    assert evaluate(replace(after, evidence=replace(SEEN, unhealthy={}, passing=well))) == (Verdict.HELPED, "shop is healthy again")
    assert evaluate(replace(after, evidence=replace(SEEN, is_active=False)))[0] is Verdict.HELPED
    assert evaluate(replace(after, evidence=replace(SEEN, unhealthy={})))[0] is Verdict.WAIT, "no node reports it as healthy"
    there = replace(SPEC, confirm={"shop": TARGET_NODE})
    assert (
        evaluate(replace(after, spec=there, evidence=replace(SEEN, unhealthy=well, passing={"shop": frozenset({"edge1"})})))[0]
        is Verdict.HELPED
    )
    late = replace(after, run=replace(after.run, step_ended_at=NOW.after(-661)))
    assert evaluate(replace(late, evidence=replace(SEEN, unhealthy={}))) == (
        Verdict.GIVE_UP,
        "cannot determine whether the last step fixed the problem",
    )


def test_a_person_who_agreed_lets_it_begin() -> None:
    asked = spec(mode=Mode.ASK)
    assert evaluate(replace(asked, run=replace(RUN, is_approved=True)))[0] is Verdict.BEGIN


@given(
    active=st.sampled_from([True, False, None]),
    nodes=st.sets(st.sampled_from(["pg1", "pg2", "edge1"])),
    spare=st.booleans(),
    others=st.integers(0, 3),
    under_way=st.integers(0, 2),
    runs=st.lists(st.floats(0, 2e5), max_size=8),
    mode=st.sampled_from(Mode),
)
def test_nothing_begins_in_doubt(
    active: bool | None, nodes: set[str], spare: bool, others: int, under_way: int, runs: list[float], mode: Mode
) -> None:
    evidence = Evidence(
        active,
        unhealthy={"shop": frozenset(nodes)},
        healthy=frozenset({"spare"} if spare else ()),
        alerting_nodes=others,
        running_steps=under_way,
        past_runs=tuple(past(ago_s) for ago_s in runs),
    )
    verdict, sentence = evaluate(RemediationInput(replace(SPEC, mode=mode), Limits(), RUN, evidence, NOW))
    assert sentence
    if verdict is Verdict.BEGIN:
        assert (active, len(nodes) >= 2, spare, others <= 1, under_way, mode) == (True, True, True, True, 0, Mode.ACT)
        assert sum(ago_s < 86400 for ago_s in runs) < 3
        assert all(ago_s >= 900 for ago_s in runs)
