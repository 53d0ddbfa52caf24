"""Reads the metrics of jobs and drills from the status document. No I/O is done."""

from __future__ import annotations

from collections.abc import Callable, Iterator

lazy from agent.reporting.job_status import JobKindStatus
lazy from agent.reporting.status import StatusDocument

Readings = Iterator[tuple[tuple[str, ...], float]]


def running(document: StatusDocument) -> Readings:
    open_kinds = {(job.subject, job.kind) for job in document.jobs.open}
    for key in sorted({*open_kinds, *((kind_status.subject, kind_status.kind) for kind_status in document.jobs.kinds)}):
        yield key, key in open_kinds


def by_kind(value: Callable[[JobKindStatus], float | None], document: StatusDocument) -> Readings:
    return (
        ((kind_status.subject, kind_status.kind), number)
        for kind_status in document.jobs.kinds
        if (number := value(kind_status)) is not None
    )


def last_duration_s(kind: JobKindStatus) -> float | None:
    """Return the duration of the last job. It is never negative, although the start and end may come from different nodes' clocks."""
    return None if kind.last is None or kind.last.ended_wall_s is None else max(0.0, kind.last.ended_wall_s - kind.last.started_wall_s)


def drill_result(name: str, document: StatusDocument) -> Readings:
    """Yield the labels and the value of the result `name` for the last drill of each subject and kind.

    A drill that ended before measuring this value is skipped.
    """
    for kind_status in document.jobs.kinds:
        value = None if kind_status.last is None or not kind_status.kind.endswith("-drill") else kind_status.last.results.get(name)
        if isinstance(value, (int, float)):
            yield (kind_status.subject, kind_status.kind.removesuffix("-drill")), value


def drill_objectives(document: StatusDocument) -> Readings:
    for objective in ("rto", "rpo"):
        yield from (((*labels, objective), value) for labels, value in drill_result(f"{objective}_objective_s", document))
