from __future__ import annotations

from agent.decision.once import once


class Counter:
    calls = 0

    @once
    def answer(self) -> int:
        """Count the call, and return 42 the first time."""
        self.calls += 1
        return 41 + self.calls


def test_value_is_computed_once_per_instance() -> None:
    first = Counter()
    other = Counter()
    assert (first.answer, first.answer, first.calls) == (42, 42, 1)
    assert other.calls == 0
    assert Counter.__dict__["answer"].__doc__ == "Count the call, and return 42 the first time."
