from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from agent.monitoring.timetable import JITTER, MAX_FIRST_DELAY_S, Timetable
from agent.toolkit.instant import NANOSECONDS, Instant

START = Instant(10**15, 10**15)


def ticks(table: Timetable, for_s: float, fraction: float = 0.0, late_s: float = 0.0) -> list[float]:
    """Simulate `for_s` seconds and return the times at which a check ran. Each run is handled `late_s` after it is due."""
    now = START
    tick_times = []
    while (now.boot_ns - START.boot_ns) / NANOSECONDS <= for_s:
        wait_s = table.wait_s(now)
        assert wait_s is not None
        now = now.after(wait_s + late_s)
        if table.pop_due(now, fraction):
            tick_times.append((now.boot_ns - START.boot_ns) / NANOSECONDS)
    return tick_times


def test_first_run_is_early_and_later_runs_are_spread_over_the_interval() -> None:
    for spread in (0.0, 0.3, 0.99):
        table = Timetable()
        table.add("a", 60.0, START, spread)
        first, second, third = ticks(table, 150.0)[:3]
        assert first == spread * MAX_FIRST_DELAY_S
        assert 30.0 <= second - first <= 90.0
        assert round(third - second, 6) == 60.0


@given(st.floats(0.05, 60), st.floats(0, 0.999), st.floats(0, 0.999), st.floats(0, 0.4))
def test_rate_is_fixed_even_if_every_tick_is_handled_late(every_s: float, spread: float, fraction: float, late_fraction: float) -> None:
    table = Timetable()
    table.add("a", every_s, START, spread)
    tick_times = ticks(table, 40 * every_s, fraction, late_fraction * every_s)[1:]
    intervals = [after - before for before, after in pairwise(tick_times)]
    assert all(abs(interval - every_s) <= (JITTER + 1e-6) * every_s for interval in intervals)
    assert abs((tick_times[-1] - tick_times[0]) - (len(tick_times) - 1) * every_s) <= (JITTER + 1e-6) * every_s


def test_missed_ticks_are_skipped_rather_than_caught_up() -> None:
    table = Timetable()
    table.add("a", 1.0, START, 0.5)
    ticks(table, 3.0)
    later = START.after(100.25)
    assert table.pop_due(later, 0.0) == ("a",)
    assert table.pop_due(later, 0.0) == ()
    wait_s = table.wait_s(later)
    assert wait_s is not None
    assert 0 < wait_s <= 1.0


def test_most_overdue_check_comes_first() -> None:
    table = Timetable()
    table.add("late", 5.0, START, 0.9)
    table.add("early", 5.0, START, 0.1)
    assert table.pop_due(START.after(1.0), 0.0) == ("early", "late")


def test_removed_check_is_never_due() -> None:
    table = Timetable()
    table.add("a", 5.0, START, 0.0)
    table.remove("a")
    table.remove("a")
    assert table.wait_s(START) is None
    assert table.pop_due(START.after(9.0), 0.0) == ()


def test_batched_ticks_fall_on_whole_seconds_and_keep_their_rate() -> None:
    table = Timetable()
    table.add("a", 5.5, START, 0.2, is_batched=True)
    assert ticks(table, 25.0) == [0.2, 5.0, 10.0, 16.0, 21.0, 27.0]
