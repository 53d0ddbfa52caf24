"""The leader's part of the backup check: it reads the repositories, repairs their archives, and publishes the result.

Each repository has its own task, so a frozen one delays no other. A hole is repaired from the leader's WAL, then from that of the other
members. If it remains and follows the newest backup, a new backup is started.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace

import structlog

from actions.base import ActionError
from agent.engines.backup_tool import BackupTool
from agent.jobs.backups.reports import FileRequest, LeaderReport, ReportStore
from agent.jobs.backups.verdict import Evidence, abridged, assess, in_effect_since, with_overdue
from agent.jobs.contract import JobRefused
from agent.jobs.control import JobControl
from agent.jobs.host import Host
from agent.jobs.schedules import schedules_of
from agent.reporting.backup_status import BackupStatus, RepositoryStatus
from agent.reporting.job_status import JobRequest, JobsStatus
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.waiting import wait_for_event

log = structlog.get_logger()

READ_INTERVAL_S = 900.0
RETRY_S = 30.0
"""The interval between reads of a repository that has a problem or no backup."""
INITIAL_REPAIR_DELAY_S = 1.0
REPAIR_GRACE_S = 120.0
"""How long a hole may be under repair before the check is unhealthy."""
SUPPLY_TIMEOUT_S = 60.0
MAX_REQUESTED_FILES = 256
HEARTBEAT_MARGIN_S = 5.0
MIN_BACKUP_INTERVAL_S = 900.0
"""The minimum time between two backups that are started because of holes in the same repository."""
MEASURE_INTERVAL_S = 5.0
REPUBLISH_S = 30.0


@dataclass(slots=True)
class _Repository:
    number: int
    status: RepositoryStatus | None
    read_wall_s: float | None
    wakeup: asyncio.Event = field(default_factory=asyncio.Event)
    broken_since: Instant | None = None
    is_beyond_repair: bool = False
    backup_started: Instant | None = None
    claim_problem: str = ""


class Survey:
    """Monitors the repositories during one term of this node as leader, starting from what the previous leader published."""

    def __init__(
        self,
        host: Host,
        tool: BackupTool,
        report_store: ReportStore,
        control: Callable[[], Awaitable[JobControl]],
        jobs: Callable[[], JobsStatus],
    ) -> None:
        self._host = host
        self._tool = tool
        self._report_store = report_store
        self._control = control
        self._jobs = jobs
        self._group = tool.configuration.groups[tool.group]
        self._repositories: list[_Repository] = []
        self._problem = ""
        self._request: FileRequest | None = None
        self._request_lock = asyncio.Lock()
        self._changed = asyncio.Event()
        self._started_at = host.clock.now()
        self._has_taken_over = report_store.leader is not None and report_store.leader.status.node != host.node

    def refresh(self) -> None:
        for repository in self._repositories:
            repository.wakeup.set()

    def publish_soon(self) -> None:
        self._changed.set()

    async def run(self) -> None:
        """Monitor the repositories, and return when the list of repositories has changed."""
        try:
            await self._tool.archive_now()
        except ActionError as error:
            log.warning("archive.audit_failed", group=self._tool.group, reason=str(error))
        numbers = await self._repository_numbers()
        previous = None if self._report_store.leader is None else self._report_store.leader.status
        previous_by_number = {} if previous is None else {repository.number: repository for repository in previous.repositories}
        self._repositories = [
            _Repository(number, previous_by_number.get(number), previous.read_wall_s if previous and number in previous_by_number else None)
            for number in numbers
        ]
        async with asyncio.TaskGroup() as tasks:
            running = [tasks.create_task(self._maintain(repository)) for repository in self._repositories]
            running += [tasks.create_task(self._keep_ownership(repository)) for repository in self._repositories]
            running += [tasks.create_task(self._publish()), tasks.create_task(self._tool.keep_archiving())]
            while await self._repository_numbers() == numbers:  # noqa: ASYNC110 - the tool's configuration file can change at any time
                await asyncio.sleep(RETRY_S if numbers else MEASURE_INTERVAL_S)
            for task in running:
                task.cancel()

    async def _repository_numbers(self) -> tuple[int, ...]:
        try:
            numbers = await self._tool.repository_numbers()
            self._problem = ""
        except ActionError as error:
            numbers = ()
            self._problem = str(error)
        return numbers

    async def _keep_ownership(self, repository: _Repository) -> None:
        warning = RepeatedWarning("archive.claim_failed", self._tool.group, self._host.clock)

        def on_result(problem: str) -> None:
            repository.claim_problem = problem
            if problem:
                warning.warn(f"repository {repository.number}: {problem}")
            else:
                warning.clear()

        await self._tool.keep_ownership(repository.number, on_result)

    async def _maintain(self, repository: _Repository) -> None:
        repair_delay_s = INITIAL_REPAIR_DELAY_S
        while True:
            repository.wakeup.clear()
            status = await self._read(repository)
            if not status.problem and await self._repair(repository, status):
                wait_s = repair_delay_s
                repair_delay_s = min(READ_INTERVAL_S, 2 * repair_delay_s)
            else:
                wait_s = RETRY_S if status.problem or status.is_broken or status.newest is None else READ_INTERVAL_S
                repair_delay_s = INITIAL_REPAIR_DELAY_S
            await wait_for_event(repository.wakeup, wait_s)

    async def _read(self, repository: _Repository) -> RepositoryStatus:
        wall_s = self._host.clock.wall_s()
        try:
            status = abridged(await self._tool.read(repository.number))
        except ActionError as error:
            status = replace(repository.status or RepositoryStatus(repository.number), problem=str(error))
        repository.status = status
        repository.read_wall_s = wall_s
        repository.broken_since = (repository.broken_since or self._host.clock.now()) if status.is_broken else None
        repository.is_beyond_repair &= status.is_broken
        self._changed.set()
        return status

    async def _repair(self, repository: _Repository, status: RepositoryStatus) -> bool:
        """Try to repair the archive. Return whether the repair is unfinished, so that the repository should be read again soon."""
        try:
            repair = await self._tool.repair(repository.number)
        except ActionError as error:
            log.warning("archive.audit_failed", group=self._tool.group, reason=str(error))
            return True
        if (bool(repair.wanted) and await self._request_from_members(repair.wanted)) or repair.is_pending:
            return True
        if status.is_broken:
            repository.is_beyond_repair = True
            self._changed.set()
            await self._back_up(repository)
        return False

    async def _request_from_members(self, files: tuple[str, ...]) -> bool:
        """Ask the other members in turn for WAL files, and return whether one of them archived any."""
        async with self._request_lock:
            try:
                for node in self._group.members:
                    if (
                        node != self._host.node
                        and self._is_reachable(node)
                        and await self._request_files(node, files[:MAX_REQUESTED_FILES])
                    ):
                        return True
            finally:
                self._request = None
                self._changed.set()
        return False

    async def _request_files(self, node: str, files: tuple[str, ...]) -> bool:
        request = self._request = FileRequest(self._host.clock.nonce(), node, files)
        self._changed.set()
        async for _ in Polling(SUPPLY_TIMEOUT_S):
            if not self._is_reachable(node):
                break
            if (report := self._report_store.members.get(node)) is not None and report.answered == request.identity:
                return report.supplied > 0
        return False

    def _is_reachable(self, node: str) -> bool:
        group = self._host.group(self._tool.group)
        ages = [member.heartbeat_age_s for member in (() if group is None else group.members) if member.name == node]
        return node in self._report_store.members and any(
            age is not None and age < HEARTBEAT_MARGIN_S + self._group.lease.ttl for age in ages
        )

    async def _back_up(self, repository: _Repository) -> None:
        """Start a backup to make up for a hole in the archive. If another job is open, its end triggers the next attempt."""
        clock = self._host.clock
        started = repository.backup_started
        if started is not None and observer_elapsed_s(started, clock.now()) < MIN_BACKUP_INTERVAL_S:
            return
        parameters = {"type": "diff", "repo": repository.number}
        request = JobRequest(clock.nonce()[:8], self._tool.group, "backup", parameters, "the backup check", "the WAL archive has a hole")
        with contextlib.suppress(JobRefused, CoordinationError):
            await (await self._control()).start(request)
            repository.backup_started = clock.now()

    async def _publish(self) -> None:
        clock = self._host.clock
        published: tuple[object, Instant] | None = None
        while True:
            self._changed.clear()
            status, since = await self._status()
            content = (replace(status, archive_lag_s=None), self._request, since)
            is_due = published is None or published[0] != content or observer_elapsed_s(published[1], clock.now()) >= REPUBLISH_S
            if is_due:
                is_stored = await self._report_store.write_leader(LeaderReport(status, clock.wall_s(), self._request, since))
                published = (content, clock.now()) if is_stored else None
            await wait_for_event(self._changed, MEASURE_INTERVAL_S)

    async def _status(self) -> tuple[BackupStatus, dict[str, float]]:
        """Return the status, and since when each schedule and repository has been configured."""
        host = self._host
        name = self._tool.group
        lag_s = await self._tool.archive_lag_s(host.clock.wall_s())
        now = host.clock.now()
        wall_s = host.clock.wall_s()
        if lag_s is not None and self._has_taken_over:  # files may be left from this member's earlier term
            lag_s = min(lag_s, observer_elapsed_s(self._started_at, now))
        schedules = [entry for entry in schedules_of(name, self._group) if entry.kind == "backup"]
        statuses = [entry.status for entry in self._repositories if entry.status is not None]
        previous = self._report_store.leader
        known = {} if previous is None else previous.since
        if known is None:  # an older agent has made that report, and the repositories may not have been read since
            known = dict.fromkeys((*(entry.name for entry in schedules), *(str(entry.number) for entry in self._repositories)), 0.0)
        since = in_effect_since(known, schedules, statuses, wall_s)
        overdue = {entry.number for entry in (() if previous is None else previous.status.repositories) if entry.is_overdue}
        problems = {
            node: report.problem for node, report in self._report_store.members.items() if report.problem and node in self._group.members
        }
        evidence = Evidence(
            name,
            host.node,
            self._group.objectives.restore.rpo,
            tuple(with_overdue(entry, schedules, wall_s, since, was_overdue=entry.number in overdue) for entry in statuses),
            unread=tuple(entry.number for entry in self._repositories if entry.status is None),
            repairing=frozenset(entry.number for entry in self._repositories if _is_repairing(entry, now)),
            archive_lag_s=lag_s,
            member_problems=problems,
            claim_problems={entry.number: entry.claim_problem for entry in self._repositories if entry.claim_problem},
            problem=self._problem,
            new_for_s={entry.number: wall_s - since[str(entry.number)] for entry in statuses if since[str(entry.number)]},
            job=next((job for job in self._jobs().open if job.subject == name), None),
        )
        status, sentence = assess(evidence)
        read_wall_s = min((entry.read_wall_s for entry in self._repositories if entry.read_wall_s is not None), default=0.0)
        result = BackupStatus(
            name, self._tool.name, host.node, read_wall_s, status.value, sentence, evidence.repositories, lag_s, evidence.rpo_s
        )
        return result, since


def _is_repairing(repository: _Repository, now: Instant) -> bool:
    since = repository.broken_since
    return since is not None and not repository.is_beyond_repair and observer_elapsed_s(since, now) < REPAIR_GRACE_S
