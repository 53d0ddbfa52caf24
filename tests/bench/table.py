"""Formats runs as the comparison table of one service, and determines where another tool does better than quorate. Pure."""

import math
import statistics
import textwrap
from collections.abc import Iterable, Sequence

from tests.bench.contenders import Contender, Product, contenders_of, matching_quorate
from tests.bench.faults import COMPARED_FAULTS, Fault
from tests.bench.results import MAX_REJOIN_S, Cells, Run, TroubleCells
from tests.bench.services import Service

BOUND_S = 60.0
"""An outage that did not end was watched for longer than this."""
NOT_MEASURED = "-"
LINE_CHARACTERS = 140


def downtimes_s(runs: Iterable[Run]) -> list[float]:
    """Return the downtimes in ascending order. An outage that did not end is infinite."""
    return sorted(run.outage_s if run.recovered else math.inf for run in runs)


def median_s(runs: Iterable[Run]) -> float:
    """Return the median downtime, rounded as the table shows it."""
    median = statistics.median(downtimes_s(runs))
    return round(median, 2 if median < 10 else 1)


def format_seconds(value: float, digits: int = 2) -> str:
    return f"> {BOUND_S:.0f}" if value == math.inf else f"{value:.{digits if value < 10 else 1}f}"


def outage_cell(runs: Sequence[Run]) -> str:
    """Format the downtime as `median (min-max)`."""
    if not runs:
        return NOT_MEASURED
    shortest = format_seconds(min(downtimes_s(runs)))
    longest = format_seconds(max(downtimes_s(runs)))
    return format_seconds(median_s(runs)) + (f" ({shortest}-{longest})" if shortest != longest else "")


def rejoin_times_s(runs: Iterable[Run]) -> list[float]:
    return sorted(math.inf if run.rejoin_s is None else run.rejoin_s for run in runs)


def rejoin_cell(runs: Sequence[Run]) -> str:
    """Format the time until all members were back as `median (min-max)`."""
    return _times_cell(rejoin_times_s(runs))


def standby_cell(runs: Sequence[Run]) -> str:
    return _times_cell(sorted(math.inf if run.standby_s is None else run.standby_s for run in runs))


def _times_cell(times_s: Sequence[float]) -> str:
    median, shortest, longest = (
        f"> {MAX_REJOIN_S:.0f}" if value == math.inf else f"{value:.1f}" for value in (statistics.median(times_s), times_s[0], times_s[-1])
    )
    return median + (f" ({shortest}-{longest})" if shortest != longest else "")


def overlap_cell(runs: Sequence[Run]) -> str:
    """Format the split brain of the worst run, because a median says nothing about safety."""
    worst = max(runs, key=lambda run: (run.overlap_went_on, run.overlap_s))
    duration = f"{worst.overlap_s:.{1 if worst.overlap_s >= 0.1 else 3}f}" if worst.overlap_s else "0"
    return f"{'> ' if worst.overlap_went_on else ''}{duration} s"


def loss_cell(runs: Sequence[Run]) -> str:
    """Format the lost rows of the worst run."""
    losses = [run.lost for run in runs if run.lost is not None]
    if len(losses) == len(runs):
        return str(max(losses))
    return f"at least {max(losses)}" if any(losses) else "unknown"


def safety_cell(runs: Sequence[Run], service: Service) -> str:
    if not runs:
        return NOT_MEASURED
    damage = overlap_cell(runs) if service.behind_vip else f"{overlap_cell(runs)}, {loss_cell(runs)} lost"
    return damage if all(run.recovered for run in runs) else f"{damage}, outage > {BOUND_S:.0f} s"


def runs_of(contender: Contender, fault: Fault, cells: Cells) -> Sequence[Run]:
    """Return the contender's runs for this fault. A tool without Consul uses its `host_dead` runs for the loss of Consul's leader."""
    return cells.get((contender.name, fault if fault in contender.faults else Fault.HOST_DEAD), ())


def advantage(fault: Fault, peer: Sequence[Run], quorate: Sequence[Run]) -> str:
    """Describe how the other tool's runs are better than quorate's, or return an empty string if they are not."""
    if not peer or not quorate:
        return ""
    if not fault.is_about_safety:
        if median_s(peer) >= median_s(quorate):
            return ""
        return "faster" if downtimes_s(peer)[-1] < downtimes_s(quorate)[0] else "faster, but the ranges overlap"
    for reason, peer_value, quorate_value in zip(
        ("less split brain", "recovers", "fewer rows lost"), _damage(peer), _damage(quorate), strict=True
    ):
        if peer_value != quorate_value:
            return reason if peer_value < quorate_value else ""
    is_undisturbed = all(run.recovered and not run.failed_over for run in peer)
    return "needs no failover" if is_undisturbed and any(run.failed_over for run in quorate) else ""


def _damage(runs: Sequence[Run]) -> tuple[float, bool, float]:
    """Return the longest split brain, whether any run failed to recover, and the most rows lost (infinite if unknown)."""
    lost = max(math.inf if run.lost is None else run.lost for run in runs)
    return max(run.overlap_s for run in runs), not all(run.recovered for run in runs), lost


def _cell(contender: Contender, fault: Fault, cells: Cells) -> str:
    runs = runs_of(contender, fault, cells)
    text = safety_cell(runs, contender.service) if fault.is_about_safety else outage_cell(runs)
    if runs and fault not in contender.faults:
        text = "as host dead"
    if contender.product is not Product.QUORATE and (reason := advantage(fault, runs, runs_of(matching_quorate(contender), fault, cells))):
        return f"{text}; **wins: {reason}**"
    return text


def comparison(service: Service, cells: Cells) -> str:
    """Return the service's table, with a row for each contender that has a run."""
    damage = "duplicate VIP" if service.behind_vip else "split brain, rows"
    headings = [f"{fault.heading}: {damage if fault.is_about_safety else 'downtime in s'}" for fault in COMPARED_FAULTS]
    rows = []
    for contender in contenders_of(service):
        if any((contender.name, fault) in cells for fault in COMPARED_FAULTS):
            others = [run for fault in COMPARED_FAULTS if not fault.is_about_safety for run in cells.get((contender.name, fault), ())]
            results = [*(_cell(contender, fault, cells) for fault in COMPARED_FAULTS), safety_cell(others, service)]
            rows.append([contender.category, contender.product.value, *results])
    return markdown(["settings", "tool", *headings, f"the first three faults: {damage}"], rows)


def median_and_range(values: Sequence[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f}-{max(values):.{digits}f})"


def markdown(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "".join(f"| {' | '.join(cells)} |\n" for cells in (headings, ["---"] * len(headings), *rows))


def runs_per_cell(cells: Cells | TroubleCells) -> str:
    fewest = min(map(len, cells.values()))
    most = max(map(len, cells.values()))
    return f"{fewest} to {most} runs" if fewest != most else f"{fewest} runs" if fewest > 1 else "one run"


def paragraph(text: str) -> str:
    return textwrap.fill(text, LINE_CHARACTERS, break_long_words=False, break_on_hyphens=False) + "\n"
