from agent.decision.lease import Position
from agent.reporting.lag import MAX_SAMPLES, LagWatch
from tests.unit.agent.reporting.samples import at


def test_lag_is_the_age_of_the_oldest_position_that_the_standby_lacks() -> None:
    watch = LagWatch()
    for second in range(10):
        watch.note(Position(1, second * 100), at(second))
    assert watch.lag_s(Position(1, 900), at(20)) == 0.0, "nothing was written since"
    assert watch.lag_s(Position(1, 650), at(20)) == 13.0
    assert watch.lag_s(Position(1, 0), at(20)) == 19.0


def test_lag_is_unknown_for_a_position_on_another_timeline() -> None:
    watch = LagWatch()
    assert watch.lag_s(Position(1, 1), at(0)) is None
    watch.note(Position(1, 100), at(0))
    watch.note(Position(2, 50), at(1))
    watch.note(Position(2, 90), at(2))
    assert (watch.lag_s(Position(1, 60), at(3)), watch.lag_s(Position(2, 60), at(3)), watch.lag_s(None, at(3))) == (None, 1.0, None)


def test_a_lag_that_began_before_the_first_sample_is_unknown() -> None:
    watch = LagWatch()
    watch.note(Position(1, 100), at(0))
    assert (watch.lag_s(Position(1, 99), at(5)), watch.lag_s(Position(1, 100), at(5))) == (None, 0.0)


def test_lag_older_than_the_retained_samples_is_reported_as_a_lower_bound() -> None:
    watch = LagWatch()
    for second in range(3 * MAX_SAMPLES):
        watch.note(Position(1, second + 1), at(second))
    assert watch.lag_s(Position(1, 0), at(3 * MAX_SAMPLES)) == MAX_SAMPLES
