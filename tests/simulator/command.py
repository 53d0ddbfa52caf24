"""The simulator's command line. It runs the agent's real code in one simulated world per seed, with randomly drawn faults.

Exit codes: 0 if no invariant broke and every requested mutant was caught, otherwise 1; 64 usage error; 130 interrupted, after a partial
report. It affects nothing outside its own processes.
"""

from pathlib import Path
from typing import Annotated

import typer

from agent.cli.main import run_app
from agent.cli.options import Output, OutputOption
from agent.decision.lease import RATE_ERROR
from agent.toolkit.errors import UsageError
from tests.simulator import view
from tests.simulator.engines import EngineName
from tests.simulator.plan import CoordinatorName
from tests.simulator.pool import cpu_count

DEFAULT_RUNS = 200
MAX_DRIFT_PERCENT = 50.0

app = typer.Typer(add_completion=False, pretty_exceptions_enable=False, rich_markup_mode=None)

CoordinatorOption = Annotated[
    CoordinatorName | None,
    typer.Option("--coordinator", help="Coordinator to simulate (default: depends on the seed).", show_default=False),
]
DRIFT_HELP = "Maximum clock rate error (default: the supported limit)."
INTERLEAVINGS_HELP = "Explore all orderings of a few hosts' steps instead, up to this many states (12000 take a minute)."
DriftOption = Annotated[
    float | None, typer.Option("--drift", min=0.0, max=MAX_DRIFT_PERCENT, metavar="PERCENT", help=DRIFT_HELP, show_default=False)
]
InterleavingsOption = Annotated[
    int | None, typer.Option("--interleavings", min=100, metavar="STATES", help=INTERLEAVINGS_HELP, show_default=False)
]
EngineOption = Annotated[
    EngineName | None, typer.Option("--engine", "-e", help="Service to simulate (default: postgres).", show_default=False)
]


@app.command()
def simulate(
    runs: Annotated[
        int | None, typer.Option("--runs", "-n", min=1, metavar="N", help=f"Number of runs (default: {DEFAULT_RUNS}).", show_default=False)
    ] = None,
    seed: Annotated[int, typer.Option("--seed", "-s", min=0, metavar="S", help="Seed of the first run; later runs count up.")] = 0,
    jobs: Annotated[
        int | None, typer.Option("--jobs", "-j", min=1, metavar="J", help="Processes (default: one per core).", show_default=False)
    ] = None,
    drift: DriftOption = None,
    plan: Annotated[
        Path | None, typer.Option("--plan", metavar="FILE", help="Replay one run from a saved plan.", show_default=False)
    ] = None,
    save: Annotated[Path | None, typer.Option("--save", metavar="FILE", help="Save the plan of a failing run.", show_default=False)] = None,
    engine: EngineOption = None,
    coordinator: CoordinatorOption = None,
    interleavings: InterleavingsOption = None,
    output: OutputOption = Output.TABLE,
    *,
    trace: Annotated[bool, typer.Option("--trace", "-t", help="Show one run, one line per event.")] = False,
    mutants: Annotated[bool, typer.Option("--mutants", help="Disable each safety rule in turn; each must be caught.")] = False,
    no_shrink: Annotated[bool, typer.Option("--no-shrink", help="Do not minimise a failing run.")] = False,
) -> None:
    """Test for split brain in a fault simulator.

    Each seed is one run: three hosts and a coordinator suffer a minute of faults, which are then repaired. The safety invariants are
    checked after every event.

    Example: python -m tests.simulator --runs 1000 --seed 1 --engine redis
    """
    if interleavings is not None:
        raise typer.Exit(view.explore_all(interleavings, output))
    is_single_run = trace or plan is not None
    _reject_conflicting_options(runs, is_single_run=is_single_run, mutants=mutants, with_plan=plan is not None, with_seed=seed != 0)
    for option, value in (("engine", engine), ("coordinator", coordinator)):
        if value is not None and (plan is not None or mutants):
            raise UsageError(f"--{option} cannot be combined with --plan or --mutants, which define their own {option}")
    rate_error = RATE_ERROR if drift is None else drift / 100
    shrinks = not no_shrink and plan is None
    options = view.SimulateOptions(
        runs or DEFAULT_RUNS,
        seed,
        jobs or cpu_count(),
        rate_error,
        engine or EngineName.POSTGRES,
        coordinator,
        plan,
        save,
        output,
        trace=trace,
        mutants=mutants,
        shrinks=shrinks,
    )
    raise typer.Exit(view.simulate(options))


def main(argv: list[str]) -> int:
    """Run a command line, given without the program name, and return its exit code."""
    return run_app(lambda: app, argv, "python -m tests.simulator")


def _reject_conflicting_options(runs: int | None, *, is_single_run: bool, mutants: bool, with_plan: bool, with_seed: bool) -> None:
    if is_single_run and runs not in (None, 1):
        raise UsageError("--runs cannot be combined with --trace or --plan, which show a single run")
    if is_single_run and mutants:
        raise UsageError("--mutants cannot be combined with --trace or --plan, because it needs many runs")
    if with_plan and with_seed:
        raise UsageError("--seed cannot be combined with --plan, which contains its own seed")
