"""Jobs in the coordinator. A subject has at most one open job, because the record's key is the subject's name.

Every method raises `CoordinationError` if the outcome is unknown. An unreadable value is never changed, except for a summary.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from agent.coordination.coordinator import Committed, Coordinator, Snapshot
from agent.coordination.job_marker import JobMarker, marker_key
from agent.decision.transaction import Entry, Operation, Verb
from agent.jobs.record import Job, Summary
from agent.jobs.rules import with_report, with_slot
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.threads import in_thread

OPEN_PREFIX = "_jobs/open/"
SUMMARIES_PREFIX = "_jobs/summaries/"
REPORTS_PREFIX = "_jobs/reports/"
MUTEX_PREFIX = "_jobs/turns/"
TIMEOUT_S = 3.0
MAX_REPORT_BYTES = 16 << 10


@dataclass(frozen=True, slots=True)
class OpenJob:
    """A record and the index of its key."""

    job: Job
    index: int


@dataclass(frozen=True, slots=True)
class StoredSummary:
    """A summary and the index of its key, which is 0 if there is none yet."""

    subject: str
    kind: str
    summary: Summary
    index: int

    def write_operation(self, summary: Summary) -> Operation:
        return Operation(Verb.CAS, f"{SUMMARIES_PREFIX}{self.subject}/{self.kind}", index=self.index, value=dumps(summary))


@dataclass(frozen=True, slots=True)
class Slot:
    """A scheduled time that was unused when `stored` was read from `store`."""

    store: JobStore
    stored: StoredSummary
    schedule: str
    wall_s: int

    @property
    def updated_summary(self) -> Summary:
        return with_slot(self.stored.summary, self.schedule, self.wall_s)


def _decode[T](kind: type[T], entry: Entry | None) -> T | None:
    try:
        return None if entry is None else loads(kind, entry.value)
    except CodecError:
        return None


def open_jobs_in(snapshot: Snapshot) -> dict[str, OpenJob]:
    """Return the open jobs in the snapshot, by subject."""
    decoded = ((_decode(Job, entry), entry.index) for entry in snapshot.entries.values())
    return {job.subject: OpenJob(job, index) for job, index in decoded if job is not None}


def _report_write_operation(report: Job) -> Operation:
    while len(value := dumps(report)) > MAX_REPORT_BYTES and report.events:
        report = replace(report, events=report.events[1:])
    return Operation(Verb.SET, _report_key(report.subject, report.kind, report.identity), value=value)


def _report_key(subject: str, kind: str, identity: str) -> str:
    return f"{REPORTS_PREFIX}{subject}/{kind}/{identity}"


class JobStore:
    """Reads and writes the jobs in one coordinator. A write returns False or None if another agent wrote first."""

    def __init__(self, coordinator: Coordinator) -> None:
        self.coordinator = coordinator

    async def open_jobs(self) -> dict[str, OpenJob]:
        return open_jobs_in(await self.coordinator.read(OPEN_PREFIX, TIMEOUT_S))

    async def summary(self, subject: str, kind: str) -> StoredSummary:
        entry = await self._entry(f"{SUMMARIES_PREFIX}{subject}/{kind}")
        return StoredSummary(subject, kind, _decode(Summary, entry) or Summary(), 0 if entry is None else entry.index)

    async def summaries(self) -> Mapping[tuple[str, str], Summary]:
        """Return all summaries, by subject and kind."""
        summaries = {}
        for key, entry in (await self.coordinator.read(SUMMARIES_PREFIX, TIMEOUT_S)).entries.items():
            subject, _, kind = key.removeprefix(SUMMARIES_PREFIX).partition("/")
            summaries[subject, kind] = _decode(Summary, entry) or Summary()
        return summaries

    async def find(self, identity: str) -> Job | None:
        """Return the open job or the report with this ID, if any. Open jobs are read first, so a job that ends meanwhile is still found."""
        for open_job in (await self.open_jobs()).values():
            if open_job.job.identity == identity:
                return open_job.job
        for (subject, kind), summary in (await self.summaries()).items():
            if identity in summary.reports:
                return _decode(Job, await self._entry(_report_key(subject, kind, identity)))
        return None

    async def reports(self, subject: str, kind: str) -> list[Job]:
        entries = (await self.coordinator.read(_report_key(subject, kind, ""), TIMEOUT_S)).entries.values()
        return await in_thread(lambda: [job for entry in entries if (job := _decode(Job, entry)) is not None])

    async def open(self, job: Job, slot: Slot | None) -> bool:
        """Store a new job, acquire its mutual exclusion key, and mark its scheduled time as used. Return whether that succeeded."""
        operations = [
            Operation(Verb.CAS, f"{OPEN_PREFIX}{job.subject}", index=0, value=dumps(job)),
            Operation(Verb.SET, marker_key(job.subject, job.kind), value=dumps(JobMarker(job.identity, job.kind, job.is_disruptive))),
        ]
        operations += [Operation(Verb.CAS, f"{MUTEX_PREFIX}{job.turn}", index=0, value=dumps(job.identity))] if job.turn else []
        operations += [] if slot is None else [slot.stored.write_operation(slot.updated_summary)]
        return await self._commit(*operations) is not None

    async def write(self, job: Job, index: int) -> int | None:
        """Replace an open job's record, and return its new index."""
        return await self._commit(Operation(Verb.CAS, f"{OPEN_PREFIX}{job.subject}", index=index, value=dumps(job)))

    async def close(self, report: Job, index: int) -> bool:
        """Replace an open job with its report."""
        stored = await self.summary(report.subject, report.kind)
        deletions = await self._delete_operations(
            marker_key(report.subject, report.kind), *([f"{MUTEX_PREFIX}{report.turn}"] if report.turn else [])
        )
        deletions.append(Operation(Verb.DELETE_CAS, f"{OPEN_PREFIX}{report.subject}", index=index))
        # Deleting a key that no longer exists succeeds, so the check is needed.
        index_check = Operation(Verb.CHECK_INDEX, f"{OPEN_PREFIX}{report.subject}", index=index)
        return await self._commit(index_check, *deletions, *await self._report_operations(stored, stored.summary, report)) is not None

    async def skip_slot(self, slot: Slot, report: Job | None) -> bool:
        """Mark a scheduled time as used without starting a job."""
        operations = (
            [slot.stored.write_operation(slot.updated_summary)]
            if report is None
            else await self._report_operations(slot.stored, slot.updated_summary, report)
        )
        return await self._commit(*operations) is not None

    async def _report_operations(self, stored: StoredSummary, summary: Summary, report: Job) -> list[Operation]:
        summary, expired_ids = with_report(summary, report)
        deletions = await self._delete_operations(*(_report_key(report.subject, report.kind, identity) for identity in expired_ids))
        return [stored.write_operation(summary), _report_write_operation(report), *deletions]

    async def _delete_operations(self, *keys: str) -> list[Operation]:
        return [Operation(Verb.DELETE_CAS, key, index=entry.index) for key in keys if (entry := await self._entry(key)) is not None]

    async def _entry(self, key: str) -> Entry | None:
        return (await self.coordinator.read(key, TIMEOUT_S)).entries.get(key)

    async def _commit(self, *operations: Operation) -> int | None:
        outcome = await self.coordinator.transact(operations, TIMEOUT_S)
        return outcome.index if isinstance(outcome, Committed) else None
