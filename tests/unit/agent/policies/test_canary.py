import math

import pytest

from agent.policies.canary import Comparison, Counts, Margins, binomial_tail, is_proven, regression, requests_for_proof

MARGINS = Margins(errors=0.01, slow=0.05)


def comparison(new, old):
    return Comparison(Counts(*new), Counts(*old))


@pytest.mark.parametrize(
    ("new", "old", "expected"),
    [
        ((10, 1), (190, 0), ""),
        ((4, 4), (76, 0), ""),  # too few errors
        ((5, 5), (95, 0), "errors"),
        ((310, 61), (305, 1), "errors"),
        ((100, 9), (100, 2), ""),  # chance explains it
        ((10**6, 9000), (10**6, 0), ""),  # certain, but within the margin
        ((10**6, 511_000), (10**6, 500_000), "errors"),
        ((500, 500), (9500, 9500), ""),  # an outage of both
        ((50, 50), (0, 0), ""),
        ((50, 0, 40), (950, 0, 10), "slow requests"),
        ((20, 30), (400, 0), "errors"),  # Prometheus extrapolates each query by itself
    ],
)
def test_only_a_statistically_significant_increase_in_errors_is_a_regression(new, old, expected):
    assert regression(comparison(new, old), MARGINS) == expected


def test_latency_is_ignored_where_it_is_not_measured():
    assert regression(comparison((50, 0, 40), (950, 0, 10)), Margins(0.01, None)) == ""


@pytest.mark.parametrize(("at_least", "trials", "probability"), [(5, 5, 0.05), (9, 11, 0.5), (61, 62, 0.504), (40, 400, 0.05)])
def test_binomial_tail_equals_the_exact_sum(at_least, trials, probability):
    exact = sum(math.comb(trials, k) * probability**k * (1 - probability) ** (trials - k) for k in range(at_least, trials + 1))
    assert binomial_tail(at_least, trials, probability) == pytest.approx(exact, rel=1e-6)


def test_new_version_needs_268_error_free_requests_to_count_as_proven():
    assert [is_proven(comparison((n, 0), (300, 0)), MARGINS) for n in (0, 267, 268)] == [False, False, True]
    assert not is_proven(comparison((5000, 0), (0, 0)), MARGINS)
    assert [requests_for_proof(comparison((n, 0), (n, 0)), MARGINS) for n in (0, 100)] == [268, 268]
    assert requests_for_proof(comparison((100, 3), (100, 0)), MARGINS) is None


def test_counter_reset_counts_as_no_requests():
    assert (Counts(12, 3, 1).since(Counts(10, 1, 1)), Counts(4, 4, 0).since(Counts(10, 1, 1))) == (Counts(2, 2, 0), Counts())
