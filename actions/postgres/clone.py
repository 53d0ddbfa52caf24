"""Gives a member without data a copy from the backup repository, so that the primary only has to send its newest WAL."""

from __future__ import annotations

import contextlib

import psycopg
import structlog

from actions.base import ActionError
from actions.postgres import external_directories, install
from actions.postgres.archive_history import History
from actions.postgres.instance import Upstream
from actions.postgres.pgbackrest import Stanza
from actions.postgres.rejoin import Copy
from actions.postgres.replication import UpstreamFacts, has_wal_from, query_upstream
from actions.postgres.restore_source import Search, find_source
from actions.postgres.restore_target import Target
from actions.postgres.session import PostgresSession, error_summary, fetch, upstream_connection, with_deadline
from actions.postgres.stage import Stage, Supervision
from agent.toolkit.threads import in_thread

log = structlog.get_logger()


class Clone(Copy):
    """Like Copy, but from the newest backup and the WAL archive. On any error it takes a base backup instead."""

    def __init__(self, stanza: Stanza, session: PostgresSession, upstream: Upstream) -> None:
        super().__init__(stanza.instance, session, upstream)
        self._stanza = stanza
        self._last_progress: tuple[str, float | None] = ("", None)

    async def _fetch(self) -> None:
        data_dir = self.instance.data_dir
        stage = Stage(self._stanza, data_dir.with_name(f"{data_dir.name}.quorate-clone"), Supervision(self._note_progress))
        try:
            await self._restore(stage)
        except (ActionError, OSError, psycopg.Error) as error:
            log.warning("clone.failed", reason=f"{error_summary(error)}; taking a base backup from {self.upstream.node} instead")
        else:
            return
        finally:
            with contextlib.suppress(ActionError, OSError):
                await stage.discard()
        await super()._fetch()

    async def _restore(self, stage: Stage) -> None:
        self._begin_phase("restoring")
        if (await self._external_directories())[0]:
            raise ActionError("the cluster has tablespaces")
        await self._require_archiving()
        facts = await query_upstream(self.instance, self.upstream)
        history = History(facts.timeline, facts.history)
        source = await find_source(self._stanza, Search(timeline=history, system_identifier=facts.system_identifier))
        replayed = await stage.restore(source, Target(lsn=max(source.backup.stop_lsn, source.last_segment * source.segment_bytes)))
        if replayed.is_promoted or await in_thread(external_directories.has_tablespaces, stage.instance.data_dir):
            raise ActionError("the restored copy cannot continue as a standby")
        await self._require_wal(facts, (source.last_segment + 1) * source.segment_bytes)  # the copy has all of the last segment
        await stage.stop()
        await in_thread(install.move_to_staging, self.instance, stage.instance.data_dir)
        log.info("clone.restored", backup=source.backup.label, repository=source.repository)

    async def _require_archiving(self) -> None:
        """Raise ActionError unless the upstream archives its WAL.

        This matters in a group that was created from another group's backup. The member would otherwise copy the original group's
        configuration, and archive into the original group's stanza.
        """
        async with upstream_connection(self.instance, self.upstream, self.instance.replication, replication=True) as connection:
            ((mode,),) = await with_deadline(connection, fetch(connection, "SHOW archive_mode"), self.instance.query_timeout_s)
        if mode in ("off", b"off"):
            raise ActionError(f"{self.upstream.node} does not archive")

    async def _require_wal(self, facts: UpstreamFacts, lsn: int) -> None:
        timeline = next((number for number, switch_lsn in facts.history if lsn < switch_lsn), facts.timeline)
        async with upstream_connection(self.instance, self.upstream, self.instance.replication, replication=True) as connection:
            if not await has_wal_from(connection, timeline, lsn):
                raise ActionError(f"{self.upstream.node} no longer has the WAL that follows the archive; raise wal_keep_size")

    def _note_progress(self, text: str, fraction: float | None) -> None:
        if (text, fraction) != self._last_progress:
            self._last_progress = text, fraction
            self.extend_deadline()
