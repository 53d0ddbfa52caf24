import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.monitoring.rise_fall import RiseFall
from checks.base import Status

LETTERS = {"h": Status.HEALTHY, "d": Status.DEGRADED, "u": Status.UNHEALTHY, "?": Status.UNKNOWN}


def verdicts(results: str, rise: int = 2, fall: int = 3) -> str:
    state = RiseFall(rise, fall)
    statuses = ""
    names = {status: letter for letter, status in LETTERS.items()}
    for letter in results:
        state = state.step(LETTERS[letter])
        statuses += names[state.status]
    return statuses


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ("h", "h"),
        ("u", "?"),
        ("uuu", "??u"),
        ("huu", "hhh"),
        ("huuu", "hhhu"),
        ("huuhuu", "hhhhhh"),
        ("huuuh", "hhhuu"),
        ("huuuhh", "hhhuuh"),
        ("huuuhuh", "hhhuuuu"),
        ("huuudd", "hhhuud"),
        ("hdu", "hdd"),
        ("h?", "h?"),
        ("h???", "h???"),
        ("huu?u", "hhh?h"),
        ("huuu?hh", "hhhu??h"),
        ("huuu?u", "hhhu?u"),
        ("h?h", "h?h"),
    ],
)
def test_sequence_of_results_gives_the_expected_sequence_of_statuses(results: str, expected: str) -> None:
    assert verdicts(results) == expected


def test_each_result_counts_immediately_with_rise_and_fall_of_1() -> None:
    assert verdicts("uhuh?u", rise=1, fall=1) == "uhuh?u"


@given(st.text("hd?", max_size=30), st.integers(1, 5), st.integers(1, 5))
def test_status_is_never_unhealthy_without_an_unhealthy_result(results: str, rise: int, fall: int) -> None:
    assert "u" not in verdicts(results, rise, fall)


@given(st.text("hdu?", max_size=40), st.integers(1, 5), st.integers(1, 5))
def test_status_changes_only_after_enough_consecutive_results(results: str, rise: int, fall: int) -> None:
    statuses = verdicts(results, rise, fall)
    for index, letter in enumerate(statuses):
        was_down = "u" in statuses[:index] and not set(statuses[:index][statuses[:index].rindex("u") :]) & {"h", "d"}
        if letter == "u" and not was_down:
            assert results[: index + 1].endswith("u" * fall)
        if letter == "u" and results[index] != "u":
            assert statuses[index - 1] == "u", "a pass begins no outage"
        if letter in "hd" and was_down:
            streak = results[index + 1 - rise : index + 1]
            assert len(streak) == rise
            assert set(streak) <= {"h", "d"}


def test_step_does_not_modify_the_state() -> None:
    before = RiseFall(1, 1)
    before.step(Status.HEALTHY)
    assert before == RiseFall(1, 1)


def test_pending_message_shows_progress_towards_a_status_change() -> None:
    state = RiseFall(2, 3)
    pending_messages = []
    for status in (Status.HEALTHY, Status.UNHEALTHY, Status.UNHEALTHY, Status.UNHEALTHY, Status.HEALTHY, Status.HEALTHY):
        state = state.step(status)
        pending_messages.append(state.pending)
    assert pending_messages == [
        "",
        *(f"{n} of 3 consecutive failures before it is unhealthy" for n in (1, 2)),
        "",
        "recovering, 1 of 2 required passes",
        "",
    ]
