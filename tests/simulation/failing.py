"""Reports a failing run: its shrunk plan, the end of its trace, and how to reproduce it."""

from __future__ import annotations

from pathlib import Path

from agent.simulation import run, shrink, trace
from agent.simulation.plan import Plan
from agent.toolkit import codec

PLANS = Path(__file__).with_name("plans")
LAST_LINES = 40


def complaint(plan: Plan, *, tries: int = shrink.MAX_TRIES) -> str | None:
    """Run the plan and return a report of the violation, or None if there is no violation.

    `tries` limits the attempts to shrink the plan. Call this inside `run.quiet`.
    """
    ending = run.run(plan)
    if ending.violation is None:
        return None
    plan = shrink.shrink(plan, ending, tries=tries).plan
    world, ending = run.run_traced(plan)
    how = f"seed {plan.seed} breaks {ending.violation} at {ending.at_s:.3f} s: {ending.sentence}"
    again = f"To reproduce it, save the plan below and run quorate simulate --trace --plan FILE\n{codec.dumps(plan).decode()}"
    return f"{how}\n\n{trace.format_failure(world, LAST_LINES)}\n\n{again}"
