"""Decides the status of the backup check. It does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from agent.jobs.schedules import Schedule
from agent.reporting.backup_status import RepositoryStatus, utc_text
from agent.reporting.job_status import JobStatus
from agent.toolkit.units import format_elapsed
from checks.base import Status

WORST_FIRST = (Status.UNHEALTHY, Status.DEGRADED, Status.UNKNOWN)
MAX_FINDINGS = 3
MAX_LISTED_BACKUPS = 5
MAX_LISTED_PERIODS = 10
SETUP_S = 3600.0
"""How long a new repository may be without a backup before the check is unhealthy."""
FIRST_BACKUP_S = 86400.0
"""The same while a backup is running."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """The leader's observations, from which the status of the backup check is derived."""

    group: str
    leader: str
    rpo_s: float
    repositories: tuple[RepositoryStatus, ...] = ()
    unread: tuple[int, ...] = ()
    """The repositories that have not been read yet."""
    repairing: frozenset[int] = frozenset()
    archive_lag_s: float | None = None
    member_problems: Mapping[str, str] = field(default_factory=dict)
    problem: str = ""
    """Why the leader cannot list the repositories, or empty if it can."""
    claim_problems: Mapping[int, str] = field(default_factory=dict)
    """For each repository, why the leader cannot show there that the group is alive."""
    new_for_s: Mapping[int, float] = field(default_factory=dict)
    """For each repository that has never had a backup, how long ago it was configured."""
    job: JobStatus | None = None
    """The group's open job. No backup can start beside it."""

    @property
    def advice(self) -> str:
        """How to get a backup."""
        if self.job is None:
            return f"run: quorate backup run {self.group}"
        return f"{self.job.kind} {self.job.identity} is still running, see: quorate job show {self.job.identity}"

    def is_being_set_up(self, repository: RepositoryStatus) -> bool:
        limit_s = FIRST_BACKUP_S if self.job is not None and self.job.kind == "backup" else SETUP_S
        return not repository.is_broken and self.new_for_s.get(repository.number, limit_s) < limit_s


def assess(evidence: Evidence) -> tuple[Status, str]:
    findings = sorted(_findings(evidence), key=lambda finding: WORST_FIRST.index(finding[0]))
    if findings:
        more = f" (and {len(findings) - MAX_FINDINGS} more)" if len(findings) > MAX_FINDINGS else ""
        return findings[0][0], ". ".join(sentence for _, sentence in findings[:MAX_FINDINGS]) + more
    ended = [entry.newest.ended_wall_s for entry in evidence.repositories if entry.newest is not None]
    if not ended:
        return Status.UNKNOWN, "the repositories have not been read yet"
    return Status.HEALTHY, f"the last backup {'to all repositories ' if len(ended) > 1 else ''}ended at {utc_text(min(ended))}"


def _findings(evidence: Evidence) -> Iterator[tuple[Status, str]]:
    if evidence.problem:
        yield Status.UNHEALTHY, f"{evidence.leader}: {evidence.problem}"
        return
    if foreign := next((entry for entry in evidence.repositories if entry.owner), None):  # other advice could make a copy write there
        yield Status.UNHEALTHY, f"repository {foreign.number}: {foreign.problem}"
        return
    for problem in sorted(set(evidence.member_problems.values())):
        yield (
            Status.DEGRADED,
            f"{', '.join(sorted(node for node, node_problem in evidence.member_problems.items() if node_problem == problem))}: {problem}",
        )
    if evidence.archive_lag_s is not None and evidence.archive_lag_s > evidence.rpo_s:
        late = (
            f"WAL has waited {format_elapsed(evidence.archive_lag_s)} to be archived, "
            f"longer than the RPO of {format_elapsed(evidence.rpo_s)}"
        )
        lacks_stanza = any(entry.problem for entry in evidence.repositories) and all(map(evidence.is_being_set_up, evidence.repositories))
        yield Status.DEGRADED if lacks_stanza else Status.UNHEALTHY, f"{late}, and is filling pg_wal on {evidence.leader}"
    affected: dict[tuple[Status, str], list[str]] = {}
    for repository in evidence.repositories:
        for finding in _repository_findings(repository, evidence):
            affected.setdefault(finding, []).append(str(repository.number))
    for (status, sentence), numbers in affected.items():
        yield status, f"{'repository' if len(numbers) == 1 else 'repositories'} {', '.join(numbers)}: {sentence}"
    for number in evidence.unread:
        yield Status.UNKNOWN, f"repository {number} has not been read yet"


def _repository_findings(repository: RepositoryStatus, evidence: Evidence) -> Iterator[tuple[Status, str]]:
    newest = repository.newest
    run = evidence.advice
    if evidence.is_being_set_up(repository):
        yield Status.DEGRADED, repository.problem or f"there is no backup yet; {run}"
    elif repository.problem:
        yield Status.UNHEALTHY if newest is None or repository.is_broken else Status.DEGRADED, repository.problem
    elif newest is None:
        yield Status.UNHEALTHY, f"there is no {'usable ' if repository.backups else ''}backup; {run}"
    elif repository.is_broken and repository.number in evidence.repairing:
        yield Status.DEGRADED, "a hole in the WAL archive is being repaired"
    elif repository.is_broken:
        since = utc_text(repository.restorable[-1].to_wall_s) if repository.restorable else "the last backup"
        yield Status.UNHEALTHY, f"the WAL archive has a hole, so nothing after {since} can be restored until the next backup"
    if newest is not None and repository.is_overdue:
        yield Status.UNHEALTHY, f"the last backup ended at {utc_text(newest.ended_wall_s)}, and two scheduled ones are missing; {run}"
    if newest is not None and newest.problem:
        yield Status.DEGRADED, f"backup {newest.label} may not restore correctly, because {newest.problem}"
    if repository.warning:
        yield Status.DEGRADED, repository.warning
    if not repository.problem and repository.number in evidence.claim_problems:
        yield Status.DEGRADED, evidence.claim_problems[repository.number]


def in_effect_since(
    known: Mapping[str, float], schedules: Iterable[Schedule], repositories: Iterable[RepositoryStatus], now_wall_s: float
) -> dict[str, float]:
    """Return since when each schedule, by name, and each repository, by number, has been configured.

    `known` is the previous result. The time is 0 for a repository that has had a backup, even if it is lost or unreadable now.
    """
    since = {key: wall_s for key, wall_s in known.items() if key.isdecimal()}
    for entry in repositories:
        since[str(entry.number)] = 0.0 if entry.backups or entry.earlier_backups else known.get(str(entry.number), now_wall_s)
    return since | {schedule.name: known.get(schedule.name, now_wall_s) for schedule in schedules}


def overdue_before_wall_s(schedules: Sequence[Schedule], now_wall_s: float, since: Mapping[str, float]) -> float:
    """Return the second most recent time at which a backup was scheduled, or 0 if there is none.

    Backups are overdue if none has been taken since then. The most recent scheduled time is not used, because its backup may still be
    running. A schedule has no times before its entry in `since`.
    """

    def latest_up_to(wall_s: float) -> float:
        times = ((schedule.surrounding_times(wall_s)[0], since.get(schedule.name, 0.0)) for schedule in schedules)
        return max((due for due, since_wall_s in times if due >= since_wall_s), default=0)

    latest = latest_up_to(now_wall_s)
    return latest_up_to(latest - 1) if latest else 0


def with_overdue(
    repository: RepositoryStatus, schedules: Sequence[Schedule], now_wall_s: float, since: Mapping[str, float], *, was_overdue: bool
) -> RepositoryStatus:
    """Return a copy that says whether the newest usable backup is overdue. A change of the schedule does not forgive one that was."""
    due_wall_s = overdue_before_wall_s(schedules, now_wall_s, {} if was_overdue else since)
    return replace(repository, is_overdue=repository.newest is not None and repository.newest.ended_wall_s < due_wall_s)


def abridged(repository: RepositoryStatus) -> RepositoryStatus:
    """Return a shortened copy for the status document, keeping the newest usable backup and the start of the restorable period."""
    older = [entry for entry in repository.backups[:-MAX_LISTED_BACKUPS] if entry is repository.newest]
    restorable = (*repository.restorable[:1], *repository.restorable[1:][1 - MAX_LISTED_PERIODS :])
    backups = (*older, *repository.backups[-MAX_LISTED_BACKUPS:])
    earlier = repository.earlier_backups[-MAX_LISTED_BACKUPS:]
    return replace(
        repository, backups=backups, restorable=restorable, holes=repository.holes[-MAX_LISTED_PERIODS:], earlier_backups=earlier
    )
