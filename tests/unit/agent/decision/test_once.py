from __future__ import annotations

from agent.decision.once import once


class Counter:
    asked = 0

    @once
    def answer(self) -> int:
        """What it is."""
        self.asked += 1
        return 41 + self.asked


def test_the_first_answer_is_kept() -> None:
    one = Counter()
    other = Counter()
    assert (one.answer, one.answer, one.asked) == (42, 42, 1)
    assert other.asked == 0
    assert Counter.__dict__["answer"].__doc__ == "What it is."
