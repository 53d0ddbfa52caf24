"""Runs the simulator and prints the result: a report of many runs, the trace of one, or the mutants."""

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from agent.cli.options import Output, console, echo, echo_json, echo_stderr
from agent.toolkit import codec
from agent.toolkit.codec import Json
from agent.toolkit.errors import UsageError
from tests.simulator import run, trace
from tests.simulator.engines import EngineName
from tests.simulator.mutants import runner
from tests.simulator.phases import RunResult
from tests.simulator.plan import CoordinatorName, Plan
from tests.simulator.report import Bucket, FailedRun, MutantResult, RecoveryTimes, RunTotals
from tests.simulator.scheduler import TraceLine
from tests.simulator.search import SearchResult, search, shrink_plan
from tests.simulator.shrink import ShrinkResult
from tests.simulator.stepped import interleavings
from tests.simulator.stepped.interleavings import ExplorationResult
from tests.simulator.trace import Tone
from tests.simulator.world import World

EXIT_OK = 0
EXIT_FAILURE = 1
EXIT_INTERRUPTED = 130
TRACE_TAIL_LINES = 40
STYLES = {Tone.FAULT: "yellow", Tone.GOOD: "green", Tone.BAD: "red", Tone.PLAIN: ""}
BAR_WIDTH = 40
MAX_SHOWN_FAILURES = 10
PROGRESS_INTERVAL_S = 0.2


class Progress:
    """A progress line on standard error that is overwritten in place. It is shown only on a terminal."""

    def __init__(self, runs: int) -> None:
        self._runs = runs
        self._shown_at_s = 0.0
        self._is_shown = False

    def update(self, tally: RunTotals, seconds: float) -> None:
        """Update the line after a run, at most once per PROGRESS_INTERVAL_S."""
        if seconds - self._shown_at_s >= PROGRESS_INTERVAL_S:
            self._shown_at_s = seconds
            rate = tally.runs / seconds
            self.show(f"{tally.runs} of {self._runs} runs, {rate:.1f} per second, {tally.violations} violations")

    def show(self, sentence: str) -> None:
        """Replace the progress line with this message."""
        if sys.stderr.isatty():
            sys.stderr.write(f"\r\x1b[K{sentence}")
            sys.stderr.flush()
            self._is_shown = True

    def clear(self) -> None:
        if self._is_shown:
            sys.stderr.write("\r\x1b[K")
            sys.stderr.flush()
            self._is_shown = False


# ------------------------------------------------------------------ many runs


def report(result: SearchResult) -> RenderableType:
    """Render the summary of many runs."""
    tally = result.totals
    recovery = tally.recovery_times()
    parts: list[RenderableType] = [_headline(tally, is_complete=result.is_complete)]
    parts += [Text(f"  {count:>6}  {name}", "red") for name, count in tally.violations_by_invariant().items()]
    parts += [
        Text(f"  seed {failure.seed} after {failure.at_s:.1f} s: {failure.invariant}: {failure.sentence}")
        for failure in tally.failed[:MAX_SHOWN_FAILURES]
    ]
    parts.append(Text(f"promotions {tally.promotions}, takeovers {tally.takeovers}, runs that need an operator {tally.needs_operator}"))
    parts.append(_recovery_times(recovery))
    parts += [_bar(bar, lower_bound_s, recovery.runs) for lower_bound_s, bar in _with_lower_bounds(tally.histogram())]
    rate = tally.runs / result.seconds if result.seconds else 0.0
    parts.append(Text(f"{result.seconds:.1f} s: {rate:.1f} runs per second, {tally.runs_per_core_s:.1f} per second and core"))
    return Group(*parts)


def _headline(tally: RunTotals, *, is_complete: bool) -> Text:
    line = Text(f"{tally.runs} runs", "bold")
    line.append("" if is_complete else " (interrupted)", "yellow")
    verdict = f", {tally.violations} violations" if tally.violations else ", no invariant broken"
    return line.append(verdict, "bold red" if tally.violations else "bold green")


def _recovery_times(recovery: RecoveryTimes) -> Text:
    if recovery.p50_s is None:
        return Text("no run recovered")
    return Text(
        f"recovery time after the last fault: p50 {recovery.p50_s:.1f} s, p95 {recovery.p95_s:.1f} s, p99 {recovery.p99_s:.1f} s, "
        f"max {recovery.max_s:.1f} s ({recovery.runs} runs)"
    )


def _with_lower_bounds(bars: Sequence[Bucket]) -> Iterator[tuple[float, Bucket]]:
    return zip((0.0, *(bar.upto_s or 0.0 for bar in bars)), bars, strict=False)


def _bar(bar: Bucket, lower_bound_s: float, runs: int) -> Text:
    bound = f"over {lower_bound_s:g} s" if bar.upto_s is None else f"up to {bar.upto_s:g} s"
    return Text(f"  {bound:>12} {bar.runs:>7} {'█' * round(BAR_WIDTH * bar.runs / runs) if runs else ''}")


# ------------------------------------------------------------------ one run


def show_trace(console: Console, lines: Sequence[TraceLine], hidden: int = 0) -> None:
    """Print the legend, then one line per event. `hidden` is the number of earlier lines that were omitted."""
    for sentence in trace.legend():
        console.print(Text(sentence, "dim"), soft_wrap=True)
    console.print()
    if hidden:
        console.print(Text(f"({hidden} earlier lines omitted)", "dim"))
    for line in lines:
        console.print(Text(str(line), STYLES[trace.tone(line)]), soft_wrap=True)


def show_lines(console: Console, lines: Iterator[str]) -> None:
    """Print plain lines without wrapping them."""
    for line in lines:
        console.print(Text(line), soft_wrap=True)


def show_verdict(console: Console, ending: RunResult) -> None:
    """Print the outcome of a run."""
    if ending.violation is not None:
        console.print(Text(f"{ending.at_s:8.3f} BROKEN {ending.violation}: {ending.sentence}", "bold red"), soft_wrap=True)
        console.print(Text(f"         {ending.violation} requires: {trace.meaning_of(ending.violation)}"), soft_wrap=True)
        return
    if ending.healed_s is not None:
        outcome = f"recovered {ending.healed_s:.1f} s after the last fault"
    else:
        outcome = "recovery needs an operator" if ending.needs_operator else "the run ended"
    console.print(Text(f"{ending.at_s:8.3f} no invariant broken: {outcome}", "bold green"), soft_wrap=True)


# ------------------------------------------------------------------ mutants


def mutants(results: Sequence[MutantResult], failed: Sequence[FailedRun] = ()) -> RenderableType:
    """Render a table of the mutants, showing whether each was caught and after how many runs.

    `failed` lists the simulation runs that also fail without any mutation.
    """
    table = Table(box=None, pad_edge=False, header_style="bold", title_justify="left")
    for column in ("mutant", "breaks", "caught"):
        table.add_column(column, no_wrap=True)
    table.add_column("what is removed")
    for entry in results:
        caught = Text(f"after {entry.runs} runs", "green") if entry.caught else Text(f"SURVIVED {entry.runs} runs", "bold red")
        table.add_row(entry.name, entry.invariant, caught, entry.sentence)
    survived = sum(not entry.caught for entry in results)
    footer = f"{len(results)} mutants, {survived} survived" if survived else f"{len(results)} mutants, all caught"
    baseline_failures = [Text(f"seed {entry.seed}: {entry.invariant}: {entry.sentence}", "bold red") for entry in failed]
    return Group(Text(""), table, Text(footer, "bold red" if survived else "bold green"), *baseline_failures)


@dataclass(frozen=True, slots=True)
class SimulateOptions:
    """The options of a simulation."""

    runs: int
    seed: int
    jobs: int
    drift: float
    engine: EngineName
    coordinator: CoordinatorName | None
    plan: Path | None
    save: Path | None
    output: Output
    trace: bool
    mutants: bool
    shrinks: bool

    def draw(self, seed: int) -> Plan:
        return run.draw(seed, self.drift, self.engine, self.coordinator)


@dataclass(frozen=True, slots=True)
class ShrunkRun:
    """A minimised failing run, as JSON. `plan` is the input for `--plan`."""

    invariant: str
    sentence: str
    tries: int
    faults: int
    plan: Json


@dataclass(slots=True)
class SimulationReport:
    """The complete result as one JSON object."""

    runs: int
    violations: int
    seed: int
    mutants: list[MutantResult] = field(default_factory=list)
    drift_percent: float = 0.0
    interrupted: bool = False
    by_invariant: dict[str, int] = field(default_factory=dict)
    failed: list[FailedRun] = field(default_factory=list)
    needs_person: int = 0
    promotions: int = 0
    takeovers: int = 0
    healing: RecoveryTimes | None = None
    histogram: tuple[Bucket, ...] = ()
    seconds: float = 0.0
    runs_per_second: float = 0.0
    runs_per_core_second: float = 0.0
    shrunk: ShrunkRun | None = None
    trace: list[str] = field(default_factory=list)


# ------------------------------------------------------------------ running the simulation


def simulate(options: SimulateOptions) -> int:
    """Run the simulation, print the result, and return the exit code."""
    with run.quiet():
        return _run_one(options) if options.trace or options.plan is not None else _run_many(options)


def _run_many(options: SimulateOptions) -> int:
    progress = Progress(options.runs)
    result = search(range(options.seed, options.seed + options.runs), options.jobs, progress.update, options.draw)
    progress.clear()
    summary = _build_report(options, result)
    if options.output is Output.TABLE:
        console().print(report(result), soft_wrap=True)
    if result.totals.failed and result.is_complete:
        seed = result.totals.failed[0].seed
        progress.show(f"minimising seed {seed}")
        shrunk = shrink_plan(options.draw(seed))
        progress.clear()
        _show_failure(options, summary, shrunk, seed)
    is_complete = result.is_complete and (not options.mutants or _test_mutants(options, summary, progress))
    summary.interrupted = not is_complete
    if options.output is Output.JSON:
        echo_json(summary, indent=None)
    if not is_complete:
        return EXIT_INTERRUPTED
    survived = any(not mutant.caught for mutant in summary.mutants)
    return EXIT_FAILURE if summary.violations or survived else EXIT_OK


def _build_report(options: SimulateOptions, result: SearchResult) -> SimulationReport:
    tally = result.totals
    return SimulationReport(
        runs=tally.runs,
        violations=tally.violations,
        seed=options.seed,
        drift_percent=round(options.drift * 100, 6),
        by_invariant=dict(tally.violations_by_invariant()),
        failed=tally.failed,
        needs_person=tally.needs_operator,
        promotions=tally.promotions,
        takeovers=tally.takeovers,
        healing=tally.recovery_times(),
        histogram=tally.histogram(),
        seconds=round(result.seconds, 3),
        runs_per_second=round(tally.runs / result.seconds, 2) if result.seconds else 0.0,
        runs_per_core_second=round(tally.runs_per_core_s, 2),
    )


def _test_mutants(options: SimulateOptions, summary: SimulationReport, progress: Progress) -> bool:
    """Test every mutant and add the results to the report. Return False if interrupted."""

    def on_result(result: MutantResult) -> None:
        summary.mutants.append(result)
        progress.show(f"{len(summary.mutants)} mutants tested, {sum(not mutant.caught for mutant in summary.mutants)} survived")

    is_complete = runner.check_all_mutants(on_result, options.jobs, first_seed=options.seed)
    failed = runner.unmutated_failures(summary.mutants, options.jobs) if is_complete else []
    progress.clear()
    summary.mutants.sort(key=lambda mutant: mutant.name)
    summary.violations += len(failed)
    summary.failed += failed
    if options.output is Output.TABLE:
        console().print(mutants(summary.mutants, failed))
    return is_complete


def _run_one(options: SimulateOptions) -> int:
    plan = options.draw(options.seed) if options.plan is None else _load(options.plan)
    world, ending = run.run_traced(plan)
    summary = SimulationReport(1, int(ending.violation is not None), plan.seed, drift_percent=round(options.drift * 100, 6))
    if ending.violation is not None and options.shrinks:
        progress = Progress(1)
        progress.show(f"seed {plan.seed} breaks {ending.violation} after {ending.at_s:.1f} s; minimising it")
        shrunk = shrink_plan(plan)
        progress.clear()
        _show_failure(options, summary, shrunk, plan.seed)
    else:
        summary.trace = [str(line) for line in ending.trace] if options.trace else []
        if options.output is Output.TABLE:
            show_lines(console(), trace.describe(plan))
            if options.trace:
                show_trace(console(), ending.trace)
            _show_end(world, ending)
        if ending.violation is not None:
            _save(options, plan)
    if options.output is Output.JSON:
        echo_json(summary, indent=None)
    return EXIT_FAILURE if ending.violation is not None else EXIT_OK


def _load(path: Path) -> Plan:
    try:
        return codec.loads_strictly(Plan, path.read_bytes())
    except OSError as error:
        raise UsageError(f"{path}: {error.strerror}") from error
    except codec.CodecError as error:
        raise UsageError(f"{path} is not a valid plan: {error}") from error


def _save(options: SimulateOptions, plan: Plan) -> None:
    """Write the plan to the file given with --save, if any."""
    if options.save is None:
        return
    try:
        options.save.write_bytes(codec.dumps(plan, indent=1) + b"\n")
    except OSError as error:
        raise UsageError(f"{options.save}: {error.strerror}") from error
    echo_stderr(f"saved the plan. To replay it: python -m tests.simulator --trace --plan {options.save}")


def _show_failure(options: SimulateOptions, summary: SimulationReport, shrunk: ShrinkResult | None, seed: int) -> None:
    """Show the minimised failing plan, its trace, and how to reproduce it."""
    if shrunk is None:
        echo_stderr(f"seed {seed} did not fail when repeated. Runs must be deterministic, so this is a bug in the simulator")
        return
    world, ending = run.run_traced(shrunk.plan)
    lines = ending.trace if options.trace else ending.trace[-TRACE_TAIL_LINES:]
    plan = codec.to_json(shrunk.plan)
    summary.shrunk = ShrunkRun(ending.violation or "", ending.sentence, shrunk.tries, len(shrunk.plan.faults), plan)
    summary.trace = [str(line) for line in lines]
    if options.output is Output.TABLE:
        echo(f"\nseed {seed}, minimised in {shrunk.tries} runs:")
        show_lines(console(), trace.describe(shrunk.plan))
        echo("")
        show_trace(console(), lines, hidden=len(ending.trace) - len(lines))
        _show_end(world, ending)
        if options.save is None:
            echo("To reproduce it, save the next line (or use --save FILE) and run `python -m tests.simulator --trace --plan FILE`.")
            echo(codec.dumps(shrunk.plan).decode())
    _save(options, shrunk.plan)


def _show_end(world: World, ending: RunResult) -> None:
    """Print the outcome of the run and the final state of every host."""
    echo("")
    show_verdict(console(), ending)
    show_lines(console(), (f"  {sentence}" for sentence in trace.describe_final_state(world)))


# ------------------------------------------------------------------ exploring all interleavings


def explore_all(states: int, output: Output) -> int:
    """Explore the interleavings from every initial state, print the coverage, and return the exit code."""
    results: list[ExplorationResult] = []
    for configuration in interleavings.CONFIGURATIONS:
        echo_stderr(f"exploring: {configuration.name}")
        results.append(interleavings.explore(configuration, states))
    if output is Output.JSON:
        echo_json({"interleavings": results, "violations": sum(result.violation is not None for result in results)}, indent=None)
    else:
        console().print(table(results), soft_wrap=True)
        for result in results:
            if result.violation is not None:
                echo(f"\n{result.configuration} breaks {result.violation.invariant}: {result.violation.sentence}")
                echo("\n".join(f"  {line}" for line in result.violation.schedule))
    return EXIT_OK if all(result.violation is None for result in results) else EXIT_FAILURE


COLUMNS = ("initial state", "all orderings of", "deepest path", "states", "transitions", "seconds", "violated")


def table(results: Sequence[ExplorationResult]) -> Table:
    """Return a table with one row per initial state, which is never cropped.

    The second column is the number of steps up to which every ordering was tried, or "all" if the exploration was complete.
    """
    rows = [_row(result) for result in results]
    rendered = Table(box=None, header_style="bold")
    for number, column in enumerate(COLUMNS):
        rendered.add_column(column, no_wrap=True, min_width=max(len(row[number]) for row in (COLUMNS, *rows)))
    for row in rows:
        rendered.add_row(*row)
    return rendered


def _row(result: ExplorationResult) -> tuple[str, ...]:
    return (
        result.configuration,
        "all" if result.is_complete else f"{result.depth} steps",
        ", ".join(f"{name} {count}" for name, count in sorted(result.steps.items())),
        str(result.states),
        str(result.transitions),
        f"{result.seconds:.1f}",
        "nothing" if result.violation is None else result.violation.invariant,
    )
