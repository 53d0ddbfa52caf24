"""The backup check of one group on one node. Every node follows the leader's report, and a member also does its share of the work."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import replace

import structlog

from actions.base import ActionError
from agent.decision.event_kind import EventKind
from agent.engines.backup_tool import BackupTool, backup_tool_of
from agent.engines.contract import SupportsBackups
from agent.jobs.backups.reports import FileRequest, MemberReport, ReportStore
from agent.jobs.backups.repository_monitor import Survey
from agent.jobs.control import JobControl
from agent.jobs.host import Host
from agent.reporting.backup_status import BackupStatus
from agent.reporting.job_status import JobsStatus
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.restarting import keep_running
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait
from checks.base import Status

log = structlog.get_logger()

POLL_S = 0.5
INSPECT_INTERVAL_S = 60.0
INSPECT_RETRY_S = 5.0
"""The interval between inspections while this member is not set up correctly, or its server does not respond."""
READ_TEST_INTERVAL_S = 900.0
WRITE_TEST_INTERVAL_S = 300.0
"""A test that has failed is repeated at each inspection instead."""
RESTART_DELAY_S = 60.0
STOP_TIMEOUT_S = 1.0


class BackupCheck:
    """The check `GROUP-backup`. `start` may be called again after a reload."""

    def __init__(self, host: Host, group: str, control: Callable[[], Awaitable[JobControl]], jobs: Callable[[], JobsStatus]) -> None:
        self._host = host
        self._group = group
        self._control = control
        self._jobs = jobs
        self._report_store = ReportStore(group, host.groups.coordinator_of(group), host.clock)
        self._report = MemberReport()
        self._problem: str | None = None
        self._tested_repositories: list[int] = []
        self._logged_status = Status.UNKNOWN.value
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def status(self) -> BackupStatus:
        """Return the status from the leader's latest report, without any I/O."""
        report = self._report_store.leader
        if report is None:
            group = self._host.group(self._group)
            sentence = "no leader has read the repositories yet"
            if group is not None and group.leader is None:
                sentence += f". If the group's data was lost, restore it with: quorate create {self._group} --from-backup"
            return BackupStatus(self._group, "", "", 0.0, Status.UNKNOWN.value, sentence)
        if not self._report_store.is_stale:
            return report.status
        sentence = f"{report.status.node} no longer reports; the group has no primary, or the coordinator is unreachable"
        return replace(report.status, status=Status.UNKNOWN.value, sentence=sentence, archive_lag_s=None)

    @property
    def member_problem(self) -> str | None:
        """Why this member could not archive or back up as the leader: empty if it could, and None if that is not known.

        A standby tests only the repositories that the leader has read. The leader uses them.
        """
        return self._problem if self._problem or self._tested_repositories or self.status.node == self._host.node else None

    async def start(self) -> None:
        await self._cancel()
        host = self._host
        loops: list[Callable[[], Coroutine[None, None, None]]] = [
            self._report_store.watch if host.groups.active_site(self._group) is None else self._watch_active_site
        ]
        if host.node in host.configuration.groups[self._group].members:
            tool = await in_thread(backup_tool_of, host.configuration, self._group, host.node)
            loops += [lambda: self._survey_while_primary(tool), lambda: self._inspect(tool), lambda: self._serve_requests(tool)]
        name = f"backup check of {self._group}"
        self._tasks = [asyncio.create_task(keep_running(loop, RESTART_DELAY_S, "jobs.internal_error"), name=name) for loop in loops]

    async def stop(self) -> None:
        await self._cancel()
        self._update_service(None)

    async def _cancel(self) -> None:
        tasks = self._tasks
        self._tasks = []
        await cancel_and_wait(*tasks, timeout_s=STOP_TIMEOUT_S)

    async def _watch_active_site(self) -> None:
        """Watch the backup reports in the active site's coordinator, and restart the watch when the group moves to the other site.

        A watch on the former site's coordinator would see no further changes.
        """
        while True:
            site = self._host.groups.active_site(self._group)
            task = asyncio.create_task(self._report_store.watch())
            try:
                while self._host.groups.active_site(self._group) == site:
                    if (await asyncio.wait({task}, timeout=POLL_S))[0]:
                        return task.result()
            finally:
                await cancel_and_wait(task, timeout_s=STOP_TIMEOUT_S)

    def _update_service(self, newest_timeline: int | None) -> None:
        service = self._host.loops[self._group].context.service
        if isinstance(service, SupportsBackups):
            service.use_backups(newest_timeline)

    async def _survey_while_primary(self, tool: BackupTool) -> None:
        """Run a survey while this node is the primary."""
        while True:
            await asyncio.sleep(POLL_S)
            self._apply_status()
            if not self._host.groups.is_primary_here(self._group):
                continue
            survey = Survey(self._host, tool, self._report_store, self._control, self._jobs)
            task = asyncio.create_task(survey.run(), name=f"survey the backups of {self._group}")
            try:
                await self._supervise_survey(survey, task)
            finally:
                await cancel_and_wait(task, timeout_s=STOP_TIMEOUT_S)

    async def _supervise_survey(self, survey: Survey, task: asyncio.Task[None]) -> None:
        """Pass finished jobs and new member reports on to the survey, until this node is no longer the primary."""
        ended = self._ended_jobs()
        members = self._report_store.members
        while self._host.groups.is_primary_here(self._group, or_unresponsive=True):
            if (await asyncio.wait({task}, timeout=POLL_S))[0]:
                return task.result()
            self._apply_status()
            if ended != (ended := self._ended_jobs()):
                survey.refresh()
            if members != (members := self._report_store.members):
                survey.publish_soon()
        return None

    def _ended_jobs(self) -> list[str]:
        return [kind.last.identity for kind in self._jobs().kinds if kind.subject == self._group and kind.last is not None]

    def _apply_status(self) -> None:
        status = self.status
        audit = self._host.audit
        timelines = (repository.newest_timeline for repository in status.repositories if not (repository.problem and repository.is_broken))
        self._update_service(max(timelines, default=0))
        if status.status != self._logged_status:
            self._logged_status = status.status
            log_event = audit.note if status.status == Status.HEALTHY else audit.warn
            log_event(
                EventKind.CHECK_CHANGED, None, None, f"{status.check_name} is {status.status}: {status.sentence}", check=status.check_name
            )

    async def _inspect(self, tool: BackupTool) -> None:
        read_at: dict[int, Instant] = {}
        written_at: dict[int, Instant] = {}
        while True:
            delay_s = INSPECT_RETRY_S
            repositories = self._leaders_repositories()
            with contextlib.suppress(ActionError):
                unmet = await tool.unmet_requirements()
                problem = f"{unmet[0].problem} (see: quorate backup setup {self._group})" if unmet else ""
                problem = problem or await self._access_problem(tool, read_at)
                self._problem = problem or await self._write_problem(tool, written_at)
                self._tested_repositories = repositories
                delay_s = INSPECT_RETRY_S if problem else INSPECT_INTERVAL_S
            await asyncio.sleep(INSPECT_RETRY_S)
            polling = Polling(delay_s - INSPECT_RETRY_S, INSPECT_RETRY_S)
            await polling.until(lambda: not self._tested_repositories and bool(self._leaders_repositories()))

    def _leaders_repositories(self) -> list[int]:
        """Return the numbers of the repositories that the leader can read, unless this node is the leader."""
        status = self.status
        return [repository.number for repository in status.repositories if not repository.problem and status.node != self._host.node]

    def _due(self, passed_at: dict[int, Instant], interval_s: float) -> list[int]:
        """Return the leader's repositories that have not passed a test within `interval_s`, or all of them while there is a problem."""
        now = self._host.clock.now()
        recent = {number for number, at in passed_at.items() if observer_elapsed_s(at, now) < interval_s and not self._problem}
        return [number for number in self._leaders_repositories() if number not in recent]

    async def _access_problem(self, tool: BackupTool, read_at: dict[int, Instant]) -> str:
        """Read each repository that is due according to `read_at`, and return the first problem or an empty string."""
        for number in self._due(read_at, READ_TEST_INTERVAL_S):
            if problem := await tool.access_problem(number):
                return f"cannot use repository {number}: {problem}"
            read_at[number] = self._host.clock.now()
        return ""

    async def _write_problem(self, tool: BackupTool, written_at: dict[int, Instant]) -> str:
        """Write to each repository that is due according to `written_at`, and return the first problem or an empty string."""
        for number in self._due(written_at, WRITE_TEST_INTERVAL_S):
            problem = await tool.write_problem(number)
            if problem and not self._problem:  # a single failed request raises no alarm
                await asyncio.sleep(INSPECT_RETRY_S)
                problem = await tool.write_problem(number)
            if problem:
                return f"cannot write to repository {number}: {problem}"
            written_at[number] = self._host.clock.now()
        return ""

    async def _serve_requests(self, tool: BackupTool) -> None:
        """Answer the leader's requests, and keep this member's report in the coordinator."""
        host = self._host
        last_write = None
        while True:
            request = self._pending_request()
            if request is not None and request.identity != self._report.answered:
                self._report = replace(self._report, answered=request.identity, supplied=await self._supply(tool, request))
            if self._problem is not None:
                self._report = replace(self._report, problem=self._problem)
            is_recent = (
                last_write is not None
                and last_write[0] == self._report
                and observer_elapsed_s(last_write[1], host.clock.now()) < INSPECT_RETRY_S
            )
            if self._report_store.members.get(host.node) != self._report and not is_recent:
                last_write = self._report, host.clock.now()
                await self._report_store.write_member(host.node, self._report)
            await asyncio.sleep(POLL_S)

    def _pending_request(self) -> FileRequest | None:
        request = None if self._report_store.leader is None or self._report_store.is_stale else self._report_store.leader.request
        return request if request is not None and request.node == self._host.node else None

    async def _supply(self, tool: BackupTool, request: FileRequest) -> int:
        """Archive the WAL files that the leader has requested, and return how many were archived.

        Stop early if the leader withdraws the request, because the leader then asks another member.
        """
        task = asyncio.create_task(tool.supply(request.files))
        try:
            while self._pending_request() == request:
                if (await asyncio.wait({task}, timeout=POLL_S))[0]:
                    return task.result()
        except ActionError as error:
            log.warning("archive.audit_failed", group=self._group, reason=str(error))
        finally:
            await cancel_and_wait(task, timeout_s=STOP_TIMEOUT_S)
        return 0
