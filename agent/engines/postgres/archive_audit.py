"""Runs actions/postgres/archive_gaps.py in the background on a primary, once for each timeline and until nothing is missing."""

from __future__ import annotations

import asyncio
from functools import partial

import psycopg
import structlog

from actions.base import ActionError
from actions.postgres.archive_gaps import Gaps, close_gaps
from actions.postgres.instance import PostgresInstance
from actions.postgres.session import PostgresSession, error_summary
from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import cancel_and_wait

log = structlog.get_logger()

FIRST_DELAY_S = 0.25
MAX_DELAY_S = 30.0


class ArchiveAudit:
    """Audits the WAL archive of one instance for gaps."""

    def __init__(self, instance: PostgresInstance) -> None:
        self._instance = instance
        self._timeline: int | None = None
        self._task: asyncio.Task[None] | None = None
        self._gap = ""
        self.is_enabled = True
        """False while the backup check repairs the archive."""

    def gap(self, service: ServiceView) -> str:
        """Describe the gap that needs a new base backup, or return "" if none is known.

        This starts or stops the audit as the role changes, and never waits.
        """
        if service.state in (ServiceState.HUNG, ServiceState.UNKNOWN):
            return self._gap
        is_due = self.is_enabled and service.state is ServiceState.PRIMARY
        timeline = service.position.timeline if is_due and service.position is not None else None
        if timeline != self._timeline:
            if self._task is not None:
                self._task.cancel()
            self._timeline = timeline
            self._gap = ""
            self._task = None if timeline is None else start_loop(partial(self._run, timeline), "audit the WAL archive")
        return self._gap

    async def _run(self, timeline: int) -> None:
        delay_s = FIRST_DELAY_S
        while True:
            await asyncio.sleep(delay_s)  # let the first writes after a promotion go first
            gaps = await self._audit(timeline)
            if gaps is not None:
                self._gap = _describe(gaps)
                if not gaps.pending and not gaps.lost:
                    return
            delay_s = min(MAX_DELAY_S, 2 * delay_s)

    async def _audit(self, timeline: int) -> Gaps | None:
        try:
            async with PostgresSession(self._instance) as session:
                return await close_gaps(self._instance, session, timeline)
        except (ActionError, psycopg.Error) as error:
            log.warning("archive.audit_failed", reason=error_summary(error))
            return None

    async def close(self) -> None:
        await cancel_and_wait(self._task)


def _describe(gaps: Gaps) -> str:
    if not gaps.lost:
        return ""
    return f"{gaps.lost} could not be archived, so a restore from an older backup may stop there. Take a new base backup of the primary"
