"""Reads which logical replication slots would survive a failover, and keeps the settings for that current in the background."""

from __future__ import annotations

import asyncio
import contextlib

import psycopg

from actions.base import ActionError
from actions.postgres.instance import PostgresInstance, slot_name
from actions.postgres.logical_slots import remove_settings
from actions.postgres.session import PostgresSession
from actions.postgres.sync_names import CommitWaits
from agent.decision.view import LogicalSlots, ServiceState, ServiceView
from agent.engines.postgres.inventory import MAX_SLOTS
from agent.toolkit.restarting import repeat

MANAGED_INTERVAL_S = 2.0
"""A switchover waits for the result."""
SNAPSHOT_POLLS = 30
"""For this many polls after a change, the primary logs its running transactions. A standby's copy of a slot becomes usable only after such
a record, which Postgres writes every 15 s at most, and not at all when idle."""

_STATE_QUERY = """
SELECT ARRAY(
    SELECT slot_name::text FROM pg_replication_slots AS slot, to_jsonb(slot) AS its
    WHERE (its ->> 'failover')::bool AND NOT temporary AND its ->> 'invalidation_reason' IS NULL
      AND ((its ->> 'synced')::bool OR NOT pg_is_in_recovery())
    ORDER BY slot_name),
  current_setting('synchronized_standby_slots', true)
"""


class LogicalSlotKeeper:
    """The logical slots of one instance. `state` is None until they have been read since the last change of role."""

    def __init__(self, instance: PostgresInstance, commit_waits: CommitWaits) -> None:
        self._instance = instance
        self._commit_waits = commit_waits
        self.session = PostgresSession(instance)
        self._due = asyncio.Event()
        self._role = ServiceState.UNKNOWN
        self._replicas: frozenset[str] = frozenset()
        self._snapshots_left = 0
        self.state: LogicalSlots | None = None

    def start(self) -> asyncio.Task[None]:
        return repeat(self._run, "keep the logical slots", self._due, MANAGED_INTERVAL_S if self._instance.keeps_logical_slots else None)

    def observe(self, view: ServiceView) -> None:
        """Record a poll of the server, and wake the loop after a change of role."""
        replicas = frozenset(replica.name for replica in view.replicas)
        if view.state is not self._role and view.state in (ServiceState.PRIMARY, ServiceState.STANDBY, ServiceState.DOWN):
            self._role = view.state
            self.state = None
            self._due.set()
        if replicas != self._replicas:
            self._replicas = replicas
            self._snapshots_left = SNAPSHOT_POLLS

    async def _run(self) -> None:
        if self._role not in (ServiceState.PRIMARY, ServiceState.STANDBY):
            return
        with contextlib.suppress(ActionError, psycopg.Error, OSError):
            await self._read_state()
            if not self._instance.keeps_logical_slots:
                await remove_settings(self._instance, self.session)
                await self.session.disconnect()
                return
            await self._commit_waits.repair_logical_slot_settings(self.session)
            if self._role is ServiceState.PRIMARY and self._snapshots_left and self.state is not None and self.state.failover:
                self._snapshots_left -= 1
                await self.session.rows("SELECT pg_log_standby_snapshot()")

    async def _read_state(self) -> None:
        slots, setting = (await self.session.rows(_STATE_QUERY))[0]
        awaited_slots = {name.strip(' "') for name in (setting or "").split(",")}
        awaited = tuple(node for node in self._instance.other_members if slot_name(node) in awaited_slots)
        state = LogicalSlots(tuple(slots[:MAX_SLOTS]), awaited, self._instance.keeps_logical_slots)
        if self.state is None or state.failover != self.state.failover:
            self._snapshots_left = SNAPSHOT_POLLS
        self.state = state

    async def close(self) -> None:
        await self.session.disconnect()
