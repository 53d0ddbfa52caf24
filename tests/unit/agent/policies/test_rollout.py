from collections import deque
from dataclasses import replace

import numpy as np
import pytest

from agent.jobs.rollouts.silence import Activity, SilenceWatch
from agent.policies.canary import Comparison, Counts, Margins, compare
from agent.policies.rollout import Outcome, Silence, StepRules, StepView, evaluate_drain, evaluate_step
from agent.toolkit.latencies import Latencies

RULES = StepRules("green", "blue", 25, hold_s=300, patience_s=3600, margins=Margins(0.01, None, 0.1))
CLEAN = StepView(310, 300, counts=Comparison(Counts(100), Counts(300)))
MANY_ERRORS = Comparison(Counts(100, 50), Counts(300))
TOO_FEW_REQUESTS = Comparison(Counts(660, by_weight=660), Counts(3000, by_weight=3000))
BALANCED = Comparison(Counts(200, by_weight=200), Counts(600, by_weight=600))
UNCONFIRMED = {"edge2": "no report from its agent"}


@pytest.mark.parametrize(
    ("rules", "view", "outcome"),
    [
        ({}, {}, Outcome.PASS),
        ({}, {"held_s": 299}, Outcome.WAIT),
        ({}, {"counts": Comparison(Counts(19), Counts(300))}, Outcome.WAIT),
        ({}, {"counts": Comparison(Counts(), Counts()), "elapsed_s": 3600}, Outcome.UNDECIDED),
        ({"percent": 0}, {"counts": Comparison(Counts(), Counts(20))}, Outcome.PASS),
        ({"needs_proof": True}, {}, Outcome.WAIT),
        ({"needs_proof": True}, {"counts": Comparison(Counts(268), Counts(268))}, Outcome.PASS),
        ({}, {"counts": None}, Outcome.WAIT),
        ({}, {"counts_problem": "edge2: no metrics"}, Outcome.WAIT),
        ({"margins": None}, {"counts": None}, Outcome.PASS),
        ({}, {"counts": MANY_ERRORS, "held_s": 2}, Outcome.ROLL_BACK),
        ({}, {"counts": MANY_ERRORS, "counts_problem": "edge2: no metrics"}, Outcome.ROLL_BACK),
        ({}, {"counts": Comparison(Counts(9000, 50), Counts(27000)), "recent": MANY_ERRORS}, Outcome.ROLL_BACK),
        ({"margins": None}, {"is_new_healthy": False}, Outcome.ROLL_BACK),
        ({}, {"is_new_healthy": None}, Outcome.WAIT),
        ({}, {"is_old_healthy": False}, Outcome.WAIT),
        ({"percent": 100}, {"is_old_healthy": False}, Outcome.PASS),
        ({}, {"is_old_healthy": False, "is_new_healthy": False}, Outcome.WAIT),
        ({}, {"is_old_healthy": False, "counts": MANY_ERRORS, "elapsed_s": 3600}, Outcome.ROLL_BACK),
        ({}, {"unconfirmed": UNCONFIRMED, "unconfirmed_s": 29}, Outcome.WAIT),
        ({}, {"unconfirmed": UNCONFIRMED, "unconfirmed_s": 30}, Outcome.ROLL_BACK),
        ({}, {"fallen_back": ("edge1",)}, Outcome.ROLL_BACK),
        ({}, {"new_down": "edge1: no server is up", "held_s": 0}, Outcome.ROLL_BACK),
        ({}, {"counts": Comparison(Counts(20, client_errors=20), Counts(60))}, Outcome.ROLL_BACK),
        ({}, {"counts": Comparison(Counts(20, client_errors=12), Counts(60, client_errors=12))}, Outcome.WAIT),
        ({}, {"counts": Comparison(Counts(20, client_errors=7), Counts(60, client_errors=12))}, Outcome.PASS),
        ({}, {"counts": Comparison(Counts(900, 900), Counts(2700, 2700))}, Outcome.WAIT),
        ({}, {"counts": Comparison(Counts(900, client_errors=900), Counts(2700, client_errors=2700))}, Outcome.WAIT),
        ({}, {"counts": TOO_FEW_REQUESTS}, Outcome.ROLL_BACK),
        ({}, {"counts": TOO_FEW_REQUESTS, "recent": TOO_FEW_REQUESTS, "held_s": 120}, Outcome.ROLL_BACK),
        ({}, {"counts": TOO_FEW_REQUESTS, "held_s": 30}, Outcome.WAIT),  # long polls have not returned yet
        ({}, {"counts": TOO_FEW_REQUESTS, "recent": BALANCED}, Outcome.PASS),
        ({"percent": 50}, {"counts": Comparison(Counts(272, by_weight=272), Counts(341, by_weight=341))}, Outcome.WAIT),  # a fifth hangs
        ({"percent": 50}, {"counts": Comparison(Counts(310, by_weight=310), Counts(341, by_weight=341))}, Outcome.PASS),
        ({}, {"counts": Comparison(Counts(660), Counts(3000))}, Outcome.PASS),  # sticky clients
        ({}, {"counts": None, "blind_s": 29}, Outcome.WAIT),
        ({}, {"counts": None, "blind_s": 30}, Outcome.UNDECIDED),
        ({}, {"counts_problem": "edge2: no metrics", "blind_s": 30}, Outcome.UNDECIDED),
        ({"margins": None}, {"is_new_healthy": None, "blind_s": 30}, Outcome.UNDECIDED),
        ({"percent": 0}, {"counts": None, "blind_s": 300}, Outcome.WAIT),  # no client depends on the new side
        ({}, {"counts": None, "blind_s": 30, "is_old_healthy": False}, Outcome.WAIT),
        ({"percent": 100}, {"silence": Silence(29, 5)}, Outcome.WAIT),
        ({"percent": 100}, {"silence": Silence(30, 5)}, Outcome.UNDECIDED),
        ({"percent": 100}, {"silence": Silence(30, 5, new_connections=10)}, Outcome.ROLL_BACK),
        ({"percent": 100}, {"silence": Silence(30, 0.3, new_connections=10)}, Outcome.PASS),  # too little traffic to miss a response
        ({"percent": 100}, {"silence": Silence(300, 5, is_idle=True)}, Outcome.PASS),
        ({}, {"silence": Silence(30, 0, waiting=10)}, Outcome.ROLL_BACK),
        ({"counts_delay_s": 60}, {"silence": Silence(59, 0, waiting=10)}, Outcome.WAIT),
        ({"margins": Margins(0.01, 0.05)}, {"counts": Comparison(Counts(19, slow=19), Counts(300)), "held_s": 2}, Outcome.WAIT),
        ({"margins": Margins(0.01, 0.05)}, {"counts": Comparison(Counts(20, slow=20), Counts(300)), "held_s": 2}, Outcome.ROLL_BACK),
    ],
)
def test_step_passes_waits_or_rolls_back_as_expected(rules, view, outcome):
    assert evaluate_step(replace(RULES, **rules), replace(CLEAN, **view)).outcome is outcome


@pytest.mark.parametrize(
    ("view", "outcome"),
    [
        ({"held_s": 29}, Outcome.WAIT),
        ({"held_s": 1, "open_requests": 0}, Outcome.PASS),
        ({"open_requests": 20}, Outcome.PASS),
        ({"unconfirmed": UNCONFIRMED}, Outcome.WAIT),
        ({"counts": MANY_ERRORS}, Outcome.ROLL_BACK),
        ({"counts": MANY_ERRORS, "is_old_healthy": False}, Outcome.WAIT),
        ({"counts": None, "blind_s": 29}, Outcome.WAIT),
        ({"counts": None, "blind_s": 30}, Outcome.UNDECIDED),
        ({"silence": Silence(1, 5, has_answered=False), "open_requests": 0}, Outcome.WAIT),
        ({"silence": Silence(1, 5, has_answered=False, is_idle=True)}, Outcome.PASS),
        ({"silence": Silence(30, 0.1, has_answered=False)}, Outcome.PASS),
        ({"silence": Silence(10, 5)}, Outcome.WAIT),
        ({"silence": Silence(30, 5, waiting=150)}, Outcome.ROLL_BACK),
    ],
)
def test_drain_step_never_passes_while_the_new_side_is_failing(view, outcome):
    assert evaluate_drain(replace(RULES, percent=100), replace(CLEAN, **view), drain_s=30).outcome is outcome


def taking(*durations_s):
    slower = tuple((bound_s, sum(duration_s > bound_s for duration_s in durations_s)) for bound_s in (0.1, 0.3, 1.2, 5.0))
    return Counts(len(durations_s), latencies=Latencies(len(durations_s), sum(durations_s), slower))


@pytest.mark.parametrize(
    ("old_s", "new_s", "min_slow_s", "slow_s", "slow"),
    [
        ([0.4] * 10, 6.0, None, 1.2, 1),
        ([0.01] * 10, 0.15, None, 0.1, 1),
        ([0.01] * 10, 0.15, 0.25, 0.3, 0),
        ([0.09] * 10, 0.11, None, 0.3, 0),  # a slight change across a bound
        ([0.29] * 10, 0.31, 0.3, 0.3, 1),
        ([0.4] * 10, 6.0, 0.3, 1.2, 1),
        ([0.02] * 19 + [60.0], 0.5, None, 0.3, 1),  # long polls
        ([6.0] * 10, 90.0, None, None, 0),
    ],
)
def test_request_is_slow_if_it_is_slow_for_the_old_side(old_s, new_s, min_slow_s, slow_s, slow):
    counts = compare(taking(new_s), taking(*old_s[:5]) + taking(*old_s[5:]), min_slow_s)
    assert (counts.slow_s, counts.new.slow) == (slow_s, slow)


def test_slow_requests_stay_as_counted_if_a_proxy_reports_no_latencies():
    counts = compare(taking(6.0) + Counts(5, slow=4), taking(0.4) + Counts(5), None)
    assert (counts.slow_s, counts.new.slow) == (None, 4)


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("percent", [5, 50])
@pytest.mark.parametrize("share_of_404s", [0.02, 0.2, 0.6])
def test_simulated_small_samples_of_a_good_version_are_rarely_rolled_back(percent, share_of_404s):
    """Each step is evaluated after every 5 of its first 500 requests, which are divided at random."""
    random = np.random.default_rng(1)
    rules = replace(RULES, percent=percent)

    def counts(requests):
        totals = zip(requests.cumsum().tolist(), random.binomial(requests, share_of_404s).cumsum().tolist(), strict=True)
        return [Counts(total, client_errors=bad, by_weight=total) for total, bad in totals]

    def is_rolled_back():
        new = random.binomial(5, percent / 100, 100)
        views = (StepView(300, 300, counts=comparison) for comparison in map(Comparison, counts(new), counts(5 - new), strict=True))
        return any(evaluate_step(rules, view).outcome is Outcome.ROLL_BACK for view in views)

    assert sum(is_rolled_back() for _ in range(1000)) <= 3


TICK_S = 2
RUNS = 200


def simulated_step(random, rules, rate, errors, outage, started_s):
    """Return the outcome and the duration of one step. During `outage`, both sides fail every request."""
    times = np.arange(TICK_S, rules.patience_s + 1, TICK_S)
    is_in_outage = (outage[0] < started_s + times) & (started_s + times <= outage[1])
    totals = []
    for share, error_rate in zip((rules.percent / 100, 1 - rules.percent / 100), errors, strict=True):
        requests = random.poisson(rate * share * TICK_S, len(times))
        totals += [requests.cumsum().tolist(), random.binomial(requests, np.where(is_in_outage, 1.0, error_rate)).cumsum().tolist()]
    last_minute = deque(maxlen=60 // TICK_S)
    for elapsed_s, *numbers in zip(times.tolist(), *totals, strict=True):
        now = Comparison(Counts(*numbers[:2]), Counts(*numbers[2:]))
        before = last_minute[0] if len(last_minute) == last_minute.maxlen else None
        recent = before and Comparison(now.new.since(before.new), now.old.since(before.old))
        last_minute.append(now)
        # Before `hold` is over, the proof cannot change the outcome, and it is slow to work out how many requests are missing.
        outcome = evaluate_step(
            rules if elapsed_s >= rules.hold_s else replace(rules, needs_proof=False),
            StepView(elapsed_s, elapsed_s, counts=now, recent=recent),
        ).outcome
        if outcome is not Outcome.WAIT:
            return outcome, elapsed_s
    raise AssertionError("the step has no outcome after its timeout")


def rollout_passes(random, rate, errors, has_outage):
    outage_s = random.uniform(0, 890)
    started_s = 0
    for percent in (5, 25, 50):
        rules = replace(RULES, percent=percent, needs_proof=percent == 50)
        outcome, duration_s = simulated_step(random, rules, rate, errors, (outage_s, outage_s + 10 * has_outage), started_s)
        if outcome is not Outcome.PASS:
            return False
        started_s += duration_s
    return True


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("errors", "has_outage", "expected"),
    [
        pytest.param((0.001, 0.001), False, (100, 100, 100), id="as good"),
        pytest.param((0.02, 0.02), False, (69, 100, 100), id="2 % errors on both"),
        pytest.param((0.001, 0.001), True, (99.5, 100, 100), id="both fail for 10 s"),
        pytest.param((0.021, 0.001), False, (1, 0.5, 0), id="2 points more errors"),
        pytest.param((1.0, 0.001), False, (0, 0, 0), id="fails every request"),
    ],
)
def test_simulated_rollouts_pass_as_often_as_documented(errors, has_outage, expected):
    random = np.random.default_rng(34)
    pass_rates = tuple(100 * sum(rollout_passes(random, rate, errors, has_outage) for _ in range(RUNS)) / RUNS for rate in (0.5, 5, 50))
    print(pass_rates)  # noqa: T201 - with -s, for tests/bench/figures.md
    assert pass_rates == pytest.approx(expected, abs=10)


def test_connections_are_counted_from_the_first_report_that_has_them():
    watch = SilenceWatch(100, [])
    reports = [(0, None), (0, 4), (0, 54), (1, 60), (1, 61)]
    silences = [watch.observe(Activity(held_s, responses, 0, None, count)) for held_s, (responses, count) in enumerate(reports)]
    assert [(silence.duration_s, silence.new_connections) for silence in silences] == [(0, 0), (1, 0), (2, 50), (0, 0), (1, 1)]
