"""`quorate agent` with an extra job type for tests: `python -m tests.integration.agents.job_agent agent ...`.

The job appends its effects to the file `effects` in $JOB_DIRECTORY. The agent kills itself at a point if it can delete the file
`die-POINT` there. $JOB_CLOCK is "ORIGIN RATE OFFSET": the wall clock runs RATE times as fast from ORIGIN on, and is OFFSET seconds ahead.
"""

import asyncio
import contextlib
import os
import signal
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from agent.cli.main import run
from agent.configuration.section import Section
from agent.jobs import execution, kinds, runner, scheduler
from agent.jobs.contract import JobFailed, JobKind, Plan
from agent.jobs.record import Placement, Step
from agent.toolkit.clock import SystemClock
from agent.toolkit.system.program import Tail, run_to_end

DIRECTORY = Path(os.environ["JOB_DIRECTORY"])
WAIT_SCRIPT = 'sleep 600 & echo $$ $! > "$0/pids"; while [ ! -e "$0/go" ]; do sleep 0.1; done; kill $!'


class Parameters(Section):
    steps: tuple[str, ...] = ("repeatable",)
    place: str = Placement.ANY
    limit_s: float = 120
    turn: str = ""


@dataclass(frozen=True)
class Results:
    done: tuple[str, ...] = ()


def crash_point(point):
    """Kill this process if the test has created the file `die-POINT`."""
    with contextlib.suppress(FileNotFoundError):
        (DIRECTORY / f"die-{point}").unlink()
        os.kill(os.getpid(), signal.SIGKILL)


class Trial(JobKind):
    parameters_type = Parameters
    results_type = Results
    step_names = ("repeatable", "once", "undo", "program", "final", "question", "failure", "bug")

    async def plan(self, **_):
        parameters = self.parameters
        steps = (
            Step(name, name, parameters.place, parameters.limit_s, once=name == "once", no_return=name == "final")
            for name in parameters.steps
        )
        return Plan(tuple(steps), Results(), undo=(Step("undo", "undo", Placement.ANY, 60),), turn=parameters.turn)

    async def effect(self, context):
        name = context.job.current_step.name
        crash_point(f"before-{name}")
        await context.ensure_owner()
        with (DIRECTORY / "effects").open("a") as effects:
            effects.write(f"{name} {self.host.node}\n")
        crash_point(f"after-{name}")
        context.record(Results((*context.results.done, name)))

    repeatable = once = undo = effect

    async def program(self, context):
        ((await context.scratch_dir(DIRECTORY / self.host.node)) / "data").mkdir(parents=True, exist_ok=True)
        await run_to_end(("/bin/sh", "-c", WAIT_SCRIPT, str(DIRECTORY)), os.environ, 600, Tail(100))
        await self.effect(context)

    final = program

    async def question(self, context):
        await context.wait_for_confirmation("Discard the data?")

    async def failure(self, _context):
        raise JobFailed("it broke")

    async def bug(self, _context):
        await asyncio.sleep(1 / 0)


def write_or_die(write):
    async def write_unless_killed(self, change):
        if self.job.results.get("done"):
            crash_point(f"unrecorded-{self.job.results['done'][-1]}")
        return await write(self, change)

    return write_unless_killed


if __name__ == "__main__":
    sys.modules["job_agent"] = sys.modules[__name__]
    kinds.KINDS.update({("trial", "postgres"): lambda: Trial, ("switchover-drill", "postgres"): lambda: Trial})
    execution.Execution._write_with_retry = write_or_die(execution.Execution._write_with_retry)
    if "JOB_CLOCK" in os.environ:
        origin_s, rate, offset_s = map(float, os.environ["JOB_CLOCK"].split())
        SystemClock.wall_s = lambda _: origin_s + (time.time() - origin_s) * rate + offset_s
        runner.REFRESH_INTERVAL_S = scheduler.RETRY_S = 0.2
    sys.exit(run(sys.argv[1:]))
