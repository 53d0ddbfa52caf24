"""`quorate simulate` runs the agent's real code in one simulated world per seed, with randomly drawn faults.

Exit codes: 0 if no invariant broke and every requested mutant was caught, otherwise 1; 64 usage error; 130 interrupted, after a partial
report. It affects nothing outside its own processes.
"""

from __future__ import annotations

from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from agent.cli.options import Output, OutputOption
from agent.toolkit.errors import UsageError

DEFAULT_RUNS = 200
MAX_DRIFT_PERCENT = 50.0

app = typer.Typer()


class Engine(StrEnum):
    """A copy of the simulator's `EngineName`, so that `--help` does not have to import the simulator."""

    POSTGRES = "postgres"
    REDIS = "redis"
    SERVICE = "service"


class Coordinator(StrEnum):
    """A copy of the simulator's `CoordinatorName`, for the same reason."""

    CONSUL = "consul"
    ETCD = "etcd"


CoordinatorOption = Annotated[
    Coordinator | None, typer.Option("--coordinator", help="Coordinator to simulate (default: depends on the seed).", show_default=False)
]
DRIFT_HELP = "Maximum clock rate error (default: the supported limit)."
INTERLEAVINGS_HELP = "Explore all orderings of a few hosts' steps instead, up to this many states (12000 take a minute)."
DriftOption = Annotated[
    float | None, typer.Option("--drift", min=0.0, max=MAX_DRIFT_PERCENT, metavar="PERCENT", help=DRIFT_HELP, show_default=False)
]
InterleavingsOption = Annotated[
    int | None, typer.Option("--interleavings", min=100, metavar="STATES", help=INTERLEAVINGS_HELP, show_default=False)
]
EngineOption = Annotated[Engine | None, typer.Option("--engine", "-e", help="Service to simulate (default: postgres).", show_default=False)]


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

    Example: quorate simulate --runs 1000 --seed 1 --engine redis
    """
    from agent.cli.views import simulation_view as view  # noqa: PLC0415 - the simulator imports the whole agent
    from agent.decision.lease import RATE_ERROR  # noqa: PLC0415 - not needed for --help
    from agent.simulation.engines import EngineName  # noqa: PLC0415 - not needed for --help
    from agent.simulation.plan import CoordinatorName  # noqa: PLC0415 - not needed for --help
    from agent.simulation.pool import cpu_count  # noqa: PLC0415 - not needed for --help

    if interleavings is not None:
        raise typer.Exit(view.explore_all(interleavings, output))
    is_single_run = trace or plan is not None
    _reject_conflicting_options(runs, is_single_run=is_single_run, mutants=mutants, with_plan=plan is not None, with_seed=seed != 0)
    for option, value in (("engine", engine), ("coordinator", coordinator)):
        if value is not None and (plan is not None or mutants):
            raise UsageError(f"--{option} cannot be combined with --plan or --mutants, which define their own {option}")
    rate_error = RATE_ERROR if drift is None else drift / 100
    shrinks = not no_shrink and plan is None
    name = EngineName(engine or Engine.POSTGRES)
    options = view.SimulateOptions(
        runs or DEFAULT_RUNS,
        seed,
        jobs or cpu_count(),
        rate_error,
        name,
        CoordinatorName(coordinator) if coordinator else None,
        plan,
        save,
        output,
        trace=trace,
        mutants=mutants,
        shrinks=shrinks,
    )
    raise typer.Exit(view.simulate(options))


def _reject_conflicting_options(runs: int | None, *, is_single_run: bool, mutants: bool, with_plan: bool, with_seed: bool) -> None:
    if is_single_run and runs not in (None, 1):
        raise UsageError("--runs cannot be combined with --trace or --plan, which show a single run")
    if is_single_run and mutants:
        raise UsageError("--mutants cannot be combined with --trace or --plan, because it needs many runs")
    if with_plan and with_seed:
        raise UsageError("--seed cannot be combined with --plan, which contains its own seed")
