"""Reports a failing run: its shrunk plan, the end of its trace, and how to reproduce it."""

from pathlib import Path

from agent.toolkit import codec
from tests.simulator import run, shrink, trace
from tests.simulator.plan import Plan
from tests.simulator.world import World

PLANS = Path(__file__).with_name("plans")
TRACE_TAIL_LINES = 40


def failure_report(plan: Plan, *, tries: int = shrink.MAX_TRIES) -> str | None:
    """Run the plan and return a report of the violation, or None if there is no violation.

    `tries` limits the attempts to shrink the plan. Call this inside `run.quiet`.
    """
    result = run.run(plan)
    if result.violation is None:
        return None
    plan = shrink.shrink(plan, result, tries=tries).plan
    world, result = run.run_traced(plan)
    summary = f"seed {plan.seed} breaks {result.violation} at {result.at_s:.3f} s: {result.sentence}"
    instructions = (
        f"To reproduce it, save the plan below and run python -m tests.simulator --trace --plan FILE\n{codec.dumps(plan).decode()}"
    )
    return f"{summary}\n\n{format_world(world, TRACE_TAIL_LINES)}\n\n{instructions}"


def format_world(world: World, last_lines: int = 40) -> str:
    """Return a failure as plain text: its plan, the end of its trace, and each host's final state. The world must have kept its trace."""
    hidden = max(0, len(world.trace) - last_lines)
    lines = [*trace.describe(world.plan), "", *trace.legend(), "", *((f"({hidden} lines before)",) if hidden else ())]
    lines += [str(line) for line in world.trace[hidden:]]
    return "\n".join([*lines, "", *trace.describe_final_state(world)])
