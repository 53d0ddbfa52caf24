from __future__ import annotations

import pytest

from agent.policies.remediation_turn import StepKind, Turn, turn_of


@pytest.mark.parametrize(
    ("way", "living", "turn"),
    [
        (StepKind.RESTART, {"edge1", "pg1"}, Turn("edge1")),
        (StepKind.COMMAND, {"pg2", "pg1"}, Turn("pg1", is_passed_over=True)),
        (StepKind.SWITCHOVER, {"edge1", "pg1"}, Turn("edge1")),
        (StepKind.SWITCHOVER, {"pg2", "pg1"}, Turn("pg1")),
        (StepKind.WEBHOOK, {"edge1", "pg1"}, Turn("pg1")),
        (StepKind.WEBHOOK, {"edge1"}, Turn("edge1", is_unable=True)),
        (StepKind.SWITCHOVER, {"app1", "pg1"}, Turn("pg1")),
        (StepKind.SWITCHOVER, {"app1"}, Turn("app1", is_unable=True)),
        (None, {"pg1"}, Turn("pg1")),
        (StepKind.RESTART, set(), Turn(None, is_passed_over=True)),
    ],
)
def test_whose_turn_it_is(way: StepKind | None, living: set[str], turn: Turn) -> None:
    assert turn_of(way, "edge1", living, {"edge1", "pg1", "pg2"}) == turn
