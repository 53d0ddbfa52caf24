import pytest

from agent.policies.step_assignment import StepAssignment, StepKind, assign_step


@pytest.mark.parametrize(
    ("step_kind", "reachable", "expected"),
    [
        (StepKind.RESTART, {"edge1", "pg1"}, StepAssignment("edge1")),
        (StepKind.COMMAND, {"pg2", "pg1"}, StepAssignment("pg1", is_skipped=True)),
        (StepKind.SWITCHOVER, {"edge1", "pg1"}, StepAssignment("edge1")),
        (StepKind.SWITCHOVER, {"pg2", "pg1"}, StepAssignment("pg1")),
        (StepKind.WEBHOOK, {"edge1", "pg1"}, StepAssignment("pg1")),
        (StepKind.WEBHOOK, {"edge1"}, StepAssignment("edge1", has_no_capable_node=True)),
        (StepKind.SWITCHOVER, {"app1", "pg1"}, StepAssignment("pg1")),
        (StepKind.SWITCHOVER, {"app1"}, StepAssignment("app1", has_no_capable_node=True)),
        (None, {"pg1"}, StepAssignment("pg1")),
        (StepKind.RESTART, set(), StepAssignment(None, is_skipped=True)),
    ],
)
def test_node_that_runs_a_step_depends_on_its_kind_and_on_reachability(
    step_kind: StepKind | None, reachable: set[str], expected: StepAssignment
) -> None:
    assert assign_step(step_kind, "edge1", reachable, {"edge1", "pg1", "pg2"}) == expected
