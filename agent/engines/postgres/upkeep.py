"""Background work on the local Postgres that keeps failovers and rejoins short. No command waits for it, and its failures are harmless."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import Callable, Mapping

import psycopg

from actions.base import ActionError
from actions.postgres.certificates import CertificateRenewal
from actions.postgres.instance import PostgresInstance, Upstream
from actions.postgres.member_slots import drop_oversized_slots, reserve_wal
from actions.postgres.replication import drop_abandoned_slots
from actions.postgres.session import PostgresSession
from actions.postgres.slots import limit_slots
from actions.postgres.sync_names import CommitWaits
from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.restarting import repeat
from agent.toolkit.threads import in_thread

RELOAD_TIMEOUT_S = 1.0
FOLLOW_GRACE_S = 2.0
"""How long the other members have to follow a new primary before one of them is assumed to need a rewind."""
_NEEDS_CHECKPOINT_QUERY = "SELECT current_setting('server_version_num')::int < 160000 AND timeline_id < %s FROM pg_control_checkpoint()"


class Upkeep:
    """The background work of one instance. `data_bytes` returns the size of its databases, or None if that is not known yet."""

    def __init__(
        self,
        instance: PostgresInstance,
        upstreams: Mapping[str, Upstream],
        commit_waits: CommitWaits,
        data_bytes: Callable[[], int | None],
        clock: Clock,
    ) -> None:
        self._instance = instance
        self._upstreams = upstreams
        self._commit_waits = commit_waits
        self._data_bytes = data_bytes
        self._clock = clock
        self.session = PostgresSession(instance)
        self._certificates = CertificateRenewal(instance)
        self._due = asyncio.Event()
        self._view = ServiceView(ServiceState.UNKNOWN)
        self._timeline_seen: tuple[int, Instant] | None = None
        """The primary's timeline, and when it was first seen."""
        self._checkpointed_timeline = 0
        self.keeps_member_slots = False
        """Whether this standby is prepared for a promotion."""

    def start(self) -> asyncio.Task[None]:
        return repeat(self._run, "maintain Postgres", self._due)

    def observe(self, view: ServiceView) -> None:
        """Record a poll of the server, and wake the loop if there is new work."""
        has_changed = (view.state, view.upstream, view.receiving) != (self._view.state, self._view.upstream, self._view.receiving)
        self._view = view
        if has_changed or self._timeline_to_checkpoint():
            self._due.set()

    def _timeline_to_checkpoint(self) -> int:
        """Return the new primary's timeline if an absent member may be waiting for a checkpoint on it, or else 0.

        Before Postgres 16, pg_rewind needs that checkpoint, and the rewind role may not request it. It is not requested while commits wait
        for an absent standby that may yet be given up, because a busy checkpointer would not release them.
        """
        view = self._view
        if view.state is not ServiceState.PRIMARY or view.position is None or view.position.timeline == self._checkpointed_timeline:
            return 0
        now = self._clock.now()
        if self._timeline_seen is None or self._timeline_seen[0] != view.position.timeline:
            self._timeline_seen = (view.position.timeline, now)
        connected = {replica.name for replica in view.replicas}
        is_member_absent = not connected.issuperset(self._upstreams) and observer_elapsed_s(self._timeline_seen[1], now) >= FOLLOW_GRACE_S
        may_occupy_checkpointer = self._instance.is_strict or connected.issuperset(view.sync_names)
        return view.position.timeline if is_member_absent and may_occupy_checkpointer else 0

    async def _run(self) -> None:
        with contextlib.suppress(ActionError, psycopg.Error, OSError):
            if self._view.state is ServiceState.PRIMARY:
                await self._maintain_primary()
            elif self._view.receiving:
                await self._maintain_standby()

    async def _maintain_primary(self) -> None:
        await self.session.disconnect()  # which drops the temporary slot that it had as a standby
        try:
            if timeline := self._timeline_to_checkpoint():
                needs_checkpoint = (await self.session.rows(_NEEDS_CHECKPOINT_QUERY, (timeline,)))[0][0]
                self._checkpointed_timeline = timeline
                if needs_checkpoint:
                    await self._request_checkpoint()
            await self._renew_certificates()
            free_bytes = await self._free_wal_bytes()
            await limit_slots(self.session, free_bytes)
            if await drop_oversized_slots(self.session, free_bytes, self._data_bytes() or free_bytes):
                await self._request_checkpoint()  # which frees the space
        finally:
            await self.session.disconnect()

    async def _renew_certificates(self) -> None:
        with contextlib.suppress(psycopg.Error):
            await self._certificates.reload_if_changed(self.session)

    async def _request_checkpoint(self) -> None:
        """Start an immediate checkpoint. It continues when the statement times out."""
        with contextlib.suppress(ActionError, psycopg.Error):
            await self.session.rows("CHECKPOINT", once=True)

    async def _maintain_standby(self) -> None:
        await self._renew_certificates()
        if not self.keeps_member_slots:
            await drop_abandoned_slots(self.session)
        upstream = self._upstreams.get(self._view.upstream or "")
        others = [node for node in self._upstreams if node != self._view.upstream]
        free_bytes = await self._free_wal_bytes()
        await limit_slots(self.session, free_bytes)
        if upstream is not None and others:
            await reserve_wal(self._instance, self.session, upstream, others, free_bytes)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RELOAD_TIMEOUT_S):
                await self._commit_waits.wait_until_enabled(self.session)
        if not others:
            await self.session.disconnect()

    async def _free_wal_bytes(self) -> int:
        return (await in_thread(shutil.disk_usage, self._instance.data_dir / "pg_wal")).free

    async def close(self) -> None:
        await self.session.disconnect()
