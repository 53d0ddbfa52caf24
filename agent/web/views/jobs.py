"""The views of jobs and of what they work on: a group's backups and drills, and a traffic split."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from agent.policies.traffic import weights_text
from agent.reporting.backup_status import BackupStatus, RepositoryStatus, TimeRange
from agent.reporting.job_status import JobKindStatus, JobOutcome, JobStatus
from agent.reporting.status import Level, StatusDocument, Step
from agent.reporting.status_text import side_text, split_mode
from agent.reporting.traffic_status import ProxyStatus, SideStatus, TrafficStatus
from agent.toolkit.text import size_text
from agent.toolkit.units import format_duration
from agent.web.views.parts import STATUS_LEVELS, Phrase, View, ago, at, line, measured

OUTCOME_LEVELS: dict[JobOutcome | None, Level] = {JobOutcome.SUCCEEDED: Level.GOOD, JobOutcome.FAILED: Level.BAD}


def open_job(document: StatusDocument, subject: str) -> View | None:
    job = next((job for job in document.jobs.open if job.subject == subject), None)
    if job is None:
        return None
    step = f"step {job.step_number} of {job.step_count}{f' on {job.node}' if job.node else ''}"
    facts = line(f"{step} · started ", ago(job.started_wall_s, document.wall_s), f" by {job.who} · job {job.identity}", style="small")
    abort = f"quorate job abort {job.identity}"
    steps = [Step("To continue", f"quorate job confirm {job.identity}"), Step("To cancel", abort)] if job.question else []
    return {
        "kind": job.kind,
        "activity": job.activity,
        "has_bar": not job.question and job.kind != "rollout",
        "fraction": job.fraction,
        "lines": [facts, *(line(text, style=Level.FAIR) for text in (job.way_back, job.question) if text)],
        "steps": [Step("To roll back", abort)] if job.kind == "rollout" and job.can_abort else steps,
    }


def protection(document: StatusDocument, group: str) -> list[View]:
    """Return one row for the group's backups, and one for each kind of drill."""
    kinds = {kind.kind: kind for kind in document.jobs.kinds if kind.subject == group}
    backups = (_backups(entry, kinds.get("backup"), document.wall_s) for entry in document.backups if entry.group == group)
    return [*backups, *(_drill(kind, document.wall_s) for name, kind in kinds.items() if name.endswith("-drill"))]


def _next_time(kind: JobKindStatus | None) -> Iterator[View]:
    if kind is not None and kind.next_wall_s is not None:
        yield line("next ", at(kind.next_wall_s), " (overdue)" * kind.is_overdue, style="small")


def _backups(backups: BackupStatus, kind: JobKindStatus | None, wall_s: float) -> View:
    newest = max(filter(None, (entry.newest for entry in backups.repositories)), key=lambda backup: backup.ended_wall_s, default=None)
    text: Phrase = ["unknown" if backups.status == "unknown" else "none"]
    if newest is not None:
        text = [ago(newest.ended_wall_s, wall_s), f", {newest.type}", f", {size_text(newest.size_bytes)}" if newest.size_bytes else ""]
    problems = [] if backups.status == "healthy" else [backups.sentence]
    if kind is not None and kind.has_failed and kind.last is not None and kind.last.outcome is JobOutcome.FAILED:
        problems.append(f"The last backup failed: {kind.last.sentence}")
    level = Level.FAIR if problems and backups.status == "healthy" else STATUS_LEVELS.get(backups.status, Level.UNKNOWN)
    ranges = (_restorable(repository, is_one_of_several=len(backups.repositories) > 1) for repository in backups.repositories)
    lines = [
        *(line(f"{problem}.", style=Level.BAD if level is Level.BAD else Level.FAIR) for problem in problems),
        *ranges,
        *_next_time(kind),
    ]
    return {"name": "Last backup", "level": level, "text": text, "lines": lines, "report": []}


def _restorable(repository: RepositoryStatus, *, is_one_of_several: bool) -> View:
    ranges = repository.restorable
    times = _ranges(ranges) or [f"unknown ({repository.problem})" if repository.problem else "nothing"]
    if len(ranges) > 1 and all(span.from_wall_s == span.to_wall_s for span in ranges):
        times = ["snapshots from ", *_ranges([TimeRange(ranges[0].from_wall_s, ranges[-1].to_wall_s)])]
    source = f" from repository {repository.number}" * is_one_of_several
    return line(f"restorable{source}: ", *times, "; not " * bool(repository.holes), *_ranges(repository.holes), style="small")


def _ranges(ranges: Sequence[TimeRange]) -> Phrase:
    phrase: Phrase = []
    for span in ranges:
        phrase += [", ", at(span.from_wall_s)]
        phrase += [] if span.from_wall_s == span.to_wall_s else [" to ", at(span.to_wall_s)]
    return phrase[1:]


def _drill(kind: JobKindStatus, wall_s: float) -> View:
    name = "Rehearsal" if kind.kind == "rehearsal-drill" else kind.kind.replace("-", " ").capitalize()
    last = kind.last
    if last is None:
        return {"name": name, "level": Level.UNKNOWN, "text": ["never run"], "lines": [*_next_time(kind)], "report": []}
    has_passed = last.outcome is JobOutcome.SUCCEEDED
    lines = [] if has_passed else [line(f"{last.sentence}.", style=OUTCOME_LEVELS.get(last.outcome, Level.FAIR))]
    lines += [line(" · ".join(results), style="small")] if (results := list(_results(last))) else []
    return {
        "name": name,
        "level": Level.FAIR if has_passed and kind.is_overdue else OUTCOME_LEVELS.get(last.outcome, Level.UNKNOWN),
        "text": [f"{'passed' if has_passed else last.outcome} ", ago(last.ended_wall_s or last.started_wall_s, wall_s)],
        "lines": [*lines, *_next_time(kind)],
        "report": [f"job {last.identity}, by {last.who}", *last.report],
    }


def _results(drill: JobStatus) -> Iterator[str]:
    for name in ("rto", "rpo"):
        if isinstance(result_s := drill.results.get(f"{name}_s"), int | float):
            objective_s = drill.results.get(f"{name}_objective_s")
            objective = f" (objective {format_duration(objective_s)})" if isinstance(objective_s, int | float) else ""
            yield f"{name.upper()} {measured(result_s)}{objective}"


def split_view(split: TrafficStatus, document: StatusDocument) -> View:
    job = open_job(document, split.name)
    last = next((kind.last for kind in document.jobs.kinds if kind.subject == split.name), None)
    lines = []
    if job is None and last is not None:
        ended = ago(last.ended_wall_s or last.started_wall_s, document.wall_s)
        lines.append(line("Last rollout ", ended, f", {last.outcome}: {last.sentence}", style="small"))
    return {
        "name": split.name,
        "mode": split_mode(split),
        "weights": [(side.name, side.weight or 0) for side in split.sides],
        "rows": [*map(_side, split.sides), *map(_proxy, split.proxies)],
        "job": job,
        "lines": lines,
    }


def _side(side: SideStatus) -> View:
    is_failing = bool(side.weight) and (side.is_healthy is False or side.is_unreachable)
    level = Level.GOOD if side.is_healthy else Level.BAD if is_failing else Level.UNKNOWN
    return {"name": side.name, "level": level, "text": f"{'?' if side.weight is None else side.weight} %, {side_text(side)}", "style": ""}


def _proxy(proxy: ProxyStatus) -> View:
    level = Level.BAD if proxy.outage else Level.FAIR if proxy.problem else Level.GOOD if proxy.is_reporting else Level.UNKNOWN
    remark = proxy.problem or ("" if proxy.is_reporting else "last report")
    text = weights_text(proxy.weights) + (f" ({remark})" if remark else "")
    return {"name": f"proxy on {proxy.node}", "level": level, "text": text, "style": level if proxy.problem else ""}
