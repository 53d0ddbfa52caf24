"""The outage that the agents reported is computed correctly from their status samples."""

from __future__ import annotations

from tests.lab.telling import Told, told_outage_s


def told(at_s: float, since_s: float, *, is_taken: bool) -> Told:
    return Told(int(at_s * 1e9), int(since_s * 1e9), is_taken)


def test_an_outage_lasts_from_when_they_say_it_began_until_one_says_that_it_is_over() -> None:
    said = [told(1, 0, is_taken=True), told(3, 1.5, is_taken=False), told(3.9, 1.6, is_taken=False), told(4, 4, is_taken=True)]
    assert told_outage_s(said, int(0.5e9), int(9e9)) == 2.5
    assert told_outage_s(said[:3], int(0.5e9), int(9e9)) == 7.5, "the outage is still open"
    assert told_outage_s(said[:1], int(0.5e9), int(9e9)) == 0.0
