"""Runs the simulator for `quorate simulate` and prints the result: a report of many runs, the trace of one, or the mutants."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from agent.cli.options import Output, console, note, say, say_json
from agent.simulation import run, trace
from agent.simulation.engines import EngineName
from agent.simulation.mutants import hunting
from agent.simulation.plan import Plan
from agent.simulation.report import Bucket, FailedRun, MutantResult, RecoveryTimes, RunTotals
from agent.simulation.search import SearchResult, search, shrink_plan, shrink_seed
from agent.simulation.shrink import ShrinkResult
from agent.simulation.stepped import interleavings
from agent.simulation.stepped.interleavings import ExplorationResult
from agent.simulation.trace import Tone
from agent.simulation.world import RunResult, TraceLine, World
from agent.toolkit import codec
from agent.toolkit.codec import Json
from agent.toolkit.errors import UsageError

OK = 0
NO = 1
INTERRUPTED = 130
LAST_LINES = 40
STYLES = {Tone.FAULT: "yellow", Tone.GOOD: "green", Tone.BAD: "red", Tone.PLAIN: ""}
BAR_WIDTH = 40
SHOWN_FAILURES = 10
PROGRESS_EVERY_S = 0.2


class Progress:
    """A progress line on standard error that is overwritten in place. It is shown only on a terminal."""

    def __init__(self, runs: int) -> None:
        self._runs = runs
        self._shown_s = 0.0
        self._is_shown = False

    def tell(self, tally: RunTotals, seconds: float) -> None:
        """Update the line after a run, at most once per PROGRESS_INTERVAL_S."""
        if seconds - self._shown_s >= PROGRESS_EVERY_S:
            self._shown_s = seconds
            rate = tally.runs / seconds
            self.say(f"{tally.runs} of {self._runs} runs, {rate:.1f} per second, {tally.violations} violations")

    def say(self, sentence: str) -> None:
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


def report(found: SearchResult) -> RenderableType:
    """Render the summary of many runs."""
    tally = found.totals
    healing = tally.recovery_times()
    parts: list[RenderableType] = [_headline(tally, is_whole=found.is_complete)]
    parts += [Text(f"  {count:>6}  {name}", "red") for name, count in tally.violations_by_invariant().items()]
    parts += [
        Text(f"  seed {each.seed} after {each.at_s:.1f} s: {each.invariant}: {each.sentence}") for each in tally.failed[:SHOWN_FAILURES]
    ]
    parts.append(Text(f"promotions {tally.promotions}, takeovers {tally.takeovers}, runs that need an operator {tally.needs_operator}"))
    parts.append(_healing(healing))
    parts += [_bar(bar, before, healing.runs) for before, bar in _with_bound_before(tally.histogram())]
    rate = tally.runs / found.seconds if found.seconds else 0.0
    parts.append(Text(f"{found.seconds:.1f} s: {rate:.1f} runs per second, {tally.runs_per_core_s:.1f} per second and core"))
    return Group(*parts)


def _headline(tally: RunTotals, *, is_whole: bool) -> Text:
    line = Text(f"{tally.runs} runs", "bold")
    line.append("" if is_whole else " (interrupted)", "yellow")
    verdict = f", {tally.violations} violations" if tally.violations else ", no invariant broken"
    return line.append(verdict, "bold red" if tally.violations else "bold green")


def _healing(healing: RecoveryTimes) -> Text:
    if healing.p50_s is None:
        return Text("no run recovered")
    return Text(
        f"recovery time after the last fault: p50 {healing.p50_s:.1f} s, p95 {healing.p95_s:.1f} s, p99 {healing.p99_s:.1f} s, "
        f"max {healing.max_s:.1f} s ({healing.runs} runs)"
    )


def _with_bound_before(bars: Sequence[Bucket]) -> Iterator[tuple[float, Bucket]]:
    return zip((0.0, *(bar.upto_s or 0.0 for bar in bars)), bars, strict=False)


def _bar(bar: Bucket, before_s: float, runs: int) -> Text:
    bound = f"over {before_s:g} s" if bar.upto_s is None else f"up to {bar.upto_s:g} s"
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
        how = f"recovered {ending.healed_s:.1f} s after the last fault"
    else:
        how = "recovery needs an operator" if ending.needs_operator else "the run ended"
    console.print(Text(f"{ending.at_s:8.3f} no invariant broken: {how}", "bold green"), soft_wrap=True)


# ------------------------------------------------------------------ mutants


def mutants(hunted: Sequence[MutantResult], failed: Sequence[FailedRun] = ()) -> RenderableType:
    """Render a table of the mutants and how many runs each survived. `failed` lists runs that also fail without a mutation."""
    table = Table(box=None, pad_edge=False, header_style="bold", title_justify="left")
    for column in ("mutant", "breaks", "caught"):
        table.add_column(column, no_wrap=True)
    table.add_column("what is removed")
    for each in hunted:
        caught = Text(f"after {each.runs} runs", "green") if each.caught else Text(f"SURVIVED {each.runs} runs", "bold red")
        table.add_row(each.name, each.invariant, caught, each.sentence)
    survived = sum(not each.caught for each in hunted)
    closing = f"{len(hunted)} mutants, {survived} survived" if survived else f"{len(hunted)} mutants, all caught"
    whole = [Text(f"seed {each.seed}: {each.invariant}: {each.sentence}", "bold red") for each in failed]
    return Group(Text(""), table, Text(closing, "bold red" if survived else "bold green"), *whole)


@dataclass(frozen=True, slots=True)
class SimulateOptions:
    """The options of a simulation."""

    runs: int
    seed: int
    jobs: int
    drift: float
    engine: EngineName
    plan: Path | None
    save: Path | None
    output: Output
    trace: bool
    mutants: bool
    shrinks: bool


@dataclass(frozen=True, slots=True)
class ShrunkAnswer:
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
    shrunk: ShrunkAnswer | None = None
    trace: list[str] = field(default_factory=list)


# ------------------------------------------------------------------ running the simulation


def simulate(order: SimulateOptions) -> int:
    """Run the simulation, print the result, and return the exit code."""
    with run.quiet():
        return _one(order) if order.trace or order.plan is not None else _many(order)


def _many(order: SimulateOptions) -> int:
    progress = Progress(order.runs)
    found = search(range(order.seed, order.seed + order.runs), order.jobs, progress.tell, order.drift, order.engine)
    progress.clear()
    answer = _answer(order, found)
    if order.output is Output.TABLE:
        console().print(report(found), soft_wrap=True)
    if found.totals.failed and found.is_complete:
        seed = found.totals.failed[0].seed
        progress.say(f"minimising seed {seed}")
        shrunk = shrink_seed(seed, order.drift, order.engine)
        progress.clear()
        _show_failure(order, answer, shrunk, seed)
    is_whole = found.is_complete and (not order.mutants or _mutants(order, answer, progress))
    answer.interrupted = not is_whole
    if order.output is Output.JSON:
        say_json(answer, indent=None)
    if not is_whole:
        return INTERRUPTED
    survived = any(not each.caught for each in answer.mutants)
    return NO if answer.violations or survived else OK


def _answer(order: SimulateOptions, found: SearchResult) -> SimulationReport:
    tally = found.totals
    return SimulationReport(
        runs=tally.runs,
        violations=tally.violations,
        seed=order.seed,
        drift_percent=round(order.drift * 100, 6),
        by_invariant=dict(tally.violations_by_invariant()),
        failed=tally.failed,
        needs_person=tally.needs_operator,
        promotions=tally.promotions,
        takeovers=tally.takeovers,
        healing=tally.recovery_times(),
        histogram=tally.histogram(),
        seconds=round(found.seconds, 3),
        runs_per_second=round(tally.runs / found.seconds, 2) if found.seconds else 0.0,
        runs_per_core_second=round(tally.runs_per_core_s, 2),
    )


def _mutants(order: SimulateOptions, answer: SimulationReport, progress: Progress) -> bool:
    """Test every mutant and add the results to the report. Return False if interrupted."""

    def told(hunted: MutantResult) -> None:
        answer.mutants.append(hunted)
        progress.say(f"{len(answer.mutants)} mutants tested, {sum(not each.caught for each in answer.mutants)} survived")

    is_whole = hunting.check_all_mutants(told, order.jobs, first_seed=order.seed)
    failed = hunting.unmutated_failures(answer.mutants, order.jobs) if is_whole else []
    progress.clear()
    answer.mutants.sort(key=lambda each: each.name)
    answer.violations += len(failed)
    answer.failed += failed
    if order.output is Output.TABLE:
        console().print(mutants(answer.mutants, failed))
    return is_whole


def _one(order: SimulateOptions) -> int:
    plan = run.draw(order.seed, order.drift, order.engine) if order.plan is None else _load(order.plan)
    world, ending = run.run_traced(plan)
    answer = SimulationReport(1, int(ending.violation is not None), plan.seed, drift_percent=round(order.drift * 100, 6))
    if ending.violation is not None and order.shrinks:
        progress = Progress(1)
        progress.say(f"seed {plan.seed} breaks {ending.violation} after {ending.at_s:.1f} s; minimising it")
        shrunk = shrink_plan(plan)
        progress.clear()
        _show_failure(order, answer, shrunk, plan.seed)
    else:
        answer.trace = [str(line) for line in ending.trace] if order.trace else []
        if order.output is Output.TABLE:
            show_lines(console(), trace.describe(plan))
            if order.trace:
                show_trace(console(), ending.trace)
            _show_end(world, ending)
        if ending.violation is not None:
            _save(order, plan)
    if order.output is Output.JSON:
        say_json(answer, indent=None)
    return NO if ending.violation is not None else OK


def _load(path: Path) -> Plan:
    try:
        return codec.loads(Plan, path.read_bytes())
    except OSError as error:
        raise UsageError(f"{path}: {error.strerror}") from error
    except codec.CodecError as error:
        raise UsageError(f"{path} is not a valid plan: {error}") from error


def _save(order: SimulateOptions, plan: Plan) -> None:
    """Write the plan to the file given with --save, if any."""
    if order.save is None:
        return
    try:
        order.save.write_bytes(codec.dumps(plan, indent=1) + b"\n")
    except OSError as error:
        raise UsageError(f"{order.save}: {error.strerror}") from error
    note(f"saved the plan. To replay it: quorate simulate --trace --plan {order.save}")


def _show_failure(order: SimulateOptions, answer: SimulationReport, shrunk: ShrinkResult | None, seed: int) -> None:
    """Show the minimised failing plan, its trace, and how to reproduce it."""
    if shrunk is None:
        note(f"seed {seed} did not fail when repeated. Runs must be deterministic, so this is a bug in the simulator")
        return
    world, ending = run.run_traced(shrunk.plan)
    lines = ending.trace if order.trace else ending.trace[-LAST_LINES:]
    plan = codec.to_json(shrunk.plan)
    answer.shrunk = ShrunkAnswer(ending.violation or "", ending.sentence, shrunk.tries, len(shrunk.plan.faults), plan)
    answer.trace = [str(line) for line in lines]
    if order.output is Output.TABLE:
        say(f"\nseed {seed}, minimised in {shrunk.tries} runs:")
        show_lines(console(), trace.describe(shrunk.plan))
        say("")
        show_trace(console(), lines, hidden=len(ending.trace) - len(lines))
        _show_end(world, ending)
        if order.save is None:
            say("To reproduce it, save the next line to a file (or use --save FILE) and run `quorate simulate --trace --plan FILE`.")
            say(codec.dumps(shrunk.plan).decode())
    _save(order, shrunk.plan)


def _show_end(world: World, ending: RunResult) -> None:
    """Print the outcome of the run and the final state of every host."""
    say("")
    show_verdict(console(), ending)
    show_lines(console(), (f"  {sentence}" for sentence in trace.describe_final_state(world)))


# ------------------------------------------------------------------ exploring all interleavings


def explore_all(states: int, output: Output) -> int:
    """Explore the interleavings from every initial state, print the coverage, and return the exit code."""
    found: list[ExplorationResult] = []
    for configuration in interleavings.CONFIGURATIONS:
        note(f"exploring: {configuration.name}")
        found.append(interleavings.explore(configuration, states))
    if output is Output.JSON:
        say_json({"interleavings": found, "violations": sum(each.violation is not None for each in found)}, indent=None)
    else:
        console().print(table(found), soft_wrap=True)
        for each in found:
            if each.violation is not None:
                say(f"\n{each.configuration} breaks {each.violation.invariant}: {each.violation.sentence}")
                say("\n".join(f"  {line}" for line in each.violation.schedule))
    return OK if all(each.violation is None for each in found) else NO


COLUMNS = ("initial state", "all orderings of", "deepest path", "states", "transitions", "seconds", "violated")


def table(found: Sequence[ExplorationResult]) -> Table:
    """Return a table with one row per initial state, which is never cropped.

    The second column is the number of steps up to which every ordering was tried, or "all" if the exploration was complete.
    """
    rows = [_row(each) for each in found]
    shown = Table(box=None, header_style="bold")
    for number, column in enumerate(COLUMNS):
        shown.add_column(column, no_wrap=True, min_width=max(len(row[number]) for row in (COLUMNS, *rows)))
    for row in rows:
        shown.add_row(*row)
    return shown


def _row(each: ExplorationResult) -> tuple[str, ...]:
    return (
        each.configuration,
        "all" if each.is_complete else f"{each.depth} steps",
        ", ".join(f"{name} {count}" for name, count in sorted(each.steps.items())),
        str(each.states),
        str(each.transitions),
        f"{each.seconds:.1f}",
        "nothing" if each.violation is None else each.violation.invariant,
    )
