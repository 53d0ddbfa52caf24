"""What a failing run says of itself: the plan made smaller, the last lines of its trace, and how to see it again."""

from __future__ import annotations

from pathlib import Path

from agent.simulation import run, shrink, trace
from agent.simulation.plan import Plan
from agent.toolkit import codec

PLANS = Path(__file__).with_name("plans")
LAST_LINES = 40


def complaint(plan: Plan, *, tries: int = shrink.MAX_TRIES) -> str | None:
    """Why this plan's run is a failure; None: nothing broke. `tries`: to make it smaller. Inside `run.quiet`."""
    ending = run.run(plan)
    if ending.violation is None:
        return None
    plan = shrink.shrink(plan, ending, tries=tries).plan
    world, ending = run.run_traced(plan)
    how = f"seed {plan.seed} breaks {ending.violation} at {ending.at_s:.3f} s: {ending.sentence}"
    again = f"To see it again: this in a file, and quorate simulate --trace --plan FILE\n{codec.dumps(plan).decode()}"
    return f"{how}\n\n{trace.format_failure(world, LAST_LINES)}\n\n{again}"
