"""The Redis adapter: implements engines/contract.py with the status reader and the actions in actions/redis."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import structlog

from actions.base import ActionAbandoned, ActionError, CancellableWait, Guard
from actions.instance_process import runs_old_binary
from actions.redis import files
from actions.redis.append_only import fill_gaps
from actions.redis.certificates import CertificateRenewal
from actions.redis.demotion import Demote, Successor, stay_ready
from actions.redis.diverged_files import keep_files
from actions.redis.files import HistoryEntry
from actions.redis.hold.control import CannotHold, HolderControl
from actions.redis.instance import NO_UPSTREAM, Address, RedisInstance, Upstream
from actions.redis.lifecycle import Fence, Seal, Start, StartAnew, StartFailed, Stop
from actions.redis.process import find_server
from actions.redis.replication import (
    Copy,
    Follow,
    Promote,
    StopReceiving,
    needs_restart_to_copy,
    query_timeline,
    require_primary,
    try_record_entry,
)
from actions.redis.session import SpareSession, connected
from agent.decision.command import RejoinMode
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord, Position, Promotion
from agent.decision.view import Inventory, RebuildProgress, ServiceState, ServiceView
from agent.engines.contract import RuntimeChanges
from agent.engines.instances import upstream_of
from agent.engines.redis.held_replies import HeldReplies
from agent.engines.redis.inventory import DisabledByRun, read_inventory
from agent.engines.redis.reader import RedisReader, server_of
from agent.engines.redis.runtime_changes import read_changes, read_edits, reapply, record_start
from agent.engines.redis.sync_upkeep import SyncUpkeep
from agent.toolkit.polling import Polling
from agent.toolkit.reloading_files import FileSignature, signature_of
from agent.toolkit.restarting import repeat
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait
from agent.watchdog.deadline import TargetKind
from checks.network import ProbeFailed, Reason
from checks.redis.commands import Server, execute_once
from checks.redis.facts import LinkFacts, RedisFacts, Role, parse_info

log = structlog.get_logger()

TIMELINE_QUERY_TIMEOUT_S = 0.5
"""How long to wait for another member's server to report the timeline of its replication ID."""
LEADER_POLL_S = 0.5
"""How often the leader is polled during a full synchronisation."""
FILE_POLL_S = 1.0
DOWN_REASONS = frozenset({Reason.REFUSED, Reason.UNREACHABLE, Reason.NO_ROUTE, Reason.TIMEOUT})
"""Connection failures that mean that the server will send no more data."""


class SyncSource(NamedTuple):
    """The leader's timeline when this replica began to replicate from it, with the replica's process and replication ID then."""

    process: tuple[int, int] | None
    previous_id: str
    upstream: Upstream
    entry: HistoryEntry

    def entry_for(self, replication_id: str, link: LinkFacts, process: tuple[int, int] | None) -> HistoryEntry | None:
        """Return the history entry that assigns the leader's timeline to `replication_id`, if this replica got that ID from the leader.

        Return None if the replica still has its previous ID, replicates from another server, or has restarted since.
        """
        is_from_leader = (
            (link.host, link.port) in (self.upstream[1:], NO_UPSTREAM) and replication_id != self.previous_id and process == self.process
        )
        return self.entry._replace(replication_id=replication_id) if is_from_leader else None


class RedisAdapter:
    """Controls the local Redis instance.

    `upstreams` are the other members, and `monitor_addresses` are the same servers with the `monitor` login.
    """

    guarded_as = TargetKind.NOTED

    def __init__(
        self,
        instance: RedisInstance,
        upstreams: Mapping[str, Upstream],
        monitor_addresses: Mapping[str, Address],
        fence_budget_s: float,
        peer_key_file: Path | None = None,
        holder: HolderControl | None = None,
    ) -> None:
        self._instance = instance
        self._upstreams = upstreams
        self._monitor_addresses = {(address.host, address.port): address for address in monitor_addresses.values()}
        self._fence_budget_s = fence_budget_s
        self._sync_source: SyncSource | None = None
        self._copying: Copy | None = None
        nodes = {(upstream.host, upstream.port): name for name, upstream in upstreams.items()}
        self._spare = SpareSession(instance.local)
        self._held = HeldReplies(holder, self._spare)
        self._sync_upkeep = SyncUpkeep(instance)
        self._reader = RedisReader(instance, nodes, self._resolve_timeline, self._held)
        self._peer_key_file = peer_key_file
        self._inventory: Inventory | None = None
        self._disabled_commands: DisabledByRun = {}
        self._certificates = CertificateRenewal(instance)
        self._inventory_due = asyncio.Event()
        self._config_files: tuple[Path, ...] = (instance.config_file,)
        self._config_signature: FileSignature | None = None
        self._is_responding = False
        self._loops: list[asyncio.Task[None]] = []

    @property
    def data_dir(self) -> Path:
        return self._reader.files.real_data_dir

    @property
    def owner_uid(self) -> int:
        return self._instance.owner_uid

    # ------------------------------------------------------------------ status

    async def read(self, timeout_s: float) -> ServiceView:
        view = self._sync_upkeep.applied_to(await self._reader.read(timeout_s))
        is_responding = view.state in (ServiceState.PRIMARY, ServiceState.STANDBY)
        if is_responding != self._is_responding:
            self._is_responding = is_responding
            self._inventory_due.set()
        if is_responding:
            view = replace(view, inventory=self._inventory)
        elif view.state is ServiceState.DOWN:
            self._inventory = None
        return view if self._copying is None else replace(view, rebuild=RebuildProgress(*self._copying.progress))

    def start_upkeep(self) -> None:
        self._loops = [
            repeat(self._examine, "examine Redis", self._inventory_due),
            repeat(self._watch_files, "watch the files of Redis", interval_s=FILE_POLL_S),
            repeat(self._held.prepare, "start the holder of replies", interval_s=FILE_POLL_S),
            repeat(self._sync_upkeep.keep_append_only, "turn on the append-only file", interval_s=FILE_POLL_S),
        ]

    def set_group(self, group: GroupSpec, record: LeaseRecord | None) -> None:
        self._held.set_group(group)
        self._sync_upkeep.set_group(group, record)

    def crash_indicator_pid(self) -> int | None:
        """Return the holder's pid, because the next poll replaces a holder that has exited."""
        return self._held.holder_pid

    async def _examine(self) -> None:
        if self._is_responding:
            await stay_ready(self._instance, self._spare)
            await self.read_inventory()
            await self._sync_upkeep.look_for_unix_clients()
            await self._held.cover_new_ports()

    async def read_inventory(self) -> Inventory | None:
        inventory = await read_inventory(self._instance.local, self._peer_key_file, self._disabled_commands)
        has_old_binary = await in_thread(runs_old_binary, self.main_pid(), self._instance.program)
        if inventory is not None:
            edits = await read_edits(self._instance)
            self._config_files = edits.files
            problem = "" if edits.is_unknown and has_old_binary else edits.problem  # it is restarted in any case
            inventory = replace(inventory, pending_restart=edits.pending, edits_problem=problem)
            if self._instance.min_replicas is not None:
                inventory = replace(inventory, min_replicas=self._instance.min_replicas)
        self._inventory = None if inventory is None else replace(inventory, has_old_binary=has_old_binary)
        await self._certificates.reload_if_changed()
        return self._inventory

    async def _watch_files(self) -> None:
        """Read the inventory again after an edit, because `restart --pending` may follow at once."""
        signature = await in_thread(signature_of, self._config_files)
        if signature != self._config_signature:
            self._config_signature = signature
            self._inventory_due.set()

    def main_pid(self) -> int | None:
        return self._reader.server.main_pid()

    async def _resolve_timeline(self, facts: RedisFacts) -> HistoryEntry | None:
        """Return the timeline of the server's replication ID, from the local history file or else from the master.

        The master may be this server or another member's.
        """
        entries = {entry.replication_id: entry for entry in await in_thread(files.read_history, self._instance.data_dir)}
        entry = entries.get(facts.replication_id) or await self._query_timeline(facts)
        if entry is None and self._sync_source is not None and facts.link is not None:
            entry = self._sync_source.entry_for(
                facts.replication_id, facts.link, self._reader.server.main
            )  # the leader died just after the sync
        if entry is not None and entry.replication_id not in entries:
            await try_record_entry(self._instance.data_dir, entry)
        return entry

    async def _query_timeline(self, facts: RedisFacts) -> HistoryEntry | None:
        address = self._timeline_source(facts)
        with contextlib.suppress(ActionError):
            entry = None if address is None else await query_timeline(address, TIMELINE_QUERY_TIMEOUT_S)
            return entry if entry is not None and entry.replication_id == facts.replication_id else None
        return None

    def _timeline_source(self, facts: RedisFacts) -> Address | None:
        if facts.role is Role.MASTER:
            return self._instance.local
        return None if facts.link is None or not facts.link.is_up else self._monitor_addresses.get((facts.link.host, facts.link.port))

    # ------------------------------------------------------------------ actions

    async def start(self, guard: Guard) -> None:
        try:
            await self._start(Start(self._instance), guard)
        except StartFailed as error:
            with contextlib.suppress(ActionError, OSError):
                if "append only file" in str(error) and await in_thread(fill_gaps, self._instance):
                    log.warning(
                        "service.repaired", node=self._instance.node, reason="filled the gaps that a full disk left in the append-only file"
                    )
                    return await self.start(guard)
            self._reader.start_error = str(error)
            raise
        return None

    async def _start(self, action: Start, guard: Guard) -> None:
        was_running = await in_thread(find_server, self._instance.data_dir) is not None
        await action.apply(guard)
        if not was_running:
            await record_start(self._instance)
            self._inventory_due.set()

    async def runtime_changes(self) -> RuntimeChanges:
        await self.read_inventory()
        return await read_changes(self._instance)

    async def reapply(self, changes: RuntimeChanges) -> tuple[str, ...]:
        lost = await reapply(self._instance, changes)
        await self.read_inventory()
        return lost

    async def stop(self, guard: Guard) -> Position | None:
        return await self._stop(Stop(self._instance, self._monitor_addresses.values()), guard)

    async def save_and_stop(self, guard: Guard) -> Position | None:
        return await self._stop(Stop(self._instance, self._monitor_addresses.values(), must_save=True), guard)

    async def hand_over(self, successor: str, withdraw: Callable[[], Awaitable[None]], guard: Guard) -> Position | None:
        address = self._monitor_addresses[upstream_of(self._upstreams, successor)[1:]]
        before = (await self.read(self._instance.query_timeout_s)).position

        async def settle_and_withdraw() -> None:
            await self._held.settle()
            await withdraw()

        async with self._held.changing(), self._held.leaving_the_pause():
            offset = await Demote(self._instance, self._spare, Successor(successor, address), settle_and_withdraw).apply(guard)
            await self._held.end_after_demotion()
        self._reader.final_position = None if before is None else replace(before, lsn=max(before.lsn, offset))
        return self._reader.final_position

    async def _stop(self, action: Stop, guard: Guard) -> Position | None:
        view = await self.read(self._instance.query_timeout_s)
        before = view.position
        async with self._held.leaving_the_pause():
            offset = await action.apply(guard)
        final_position = self._reader.final_position = (
            None if offset is None or before is None else replace(before, lsn=max(before.lsn, offset))
        )
        if final_position is not None and final_position.timeline and view.state is ServiceState.PRIMARY and not view.is_reloaded:
            await self._reader.record_stop(final_position)
        return final_position

    async def suspend(self) -> None:
        await self._reader.server.suspend(self._fence_budget_s)

    async def fence(self, guard: Guard) -> None:
        await Fence(self._instance, self._fence_budget_s).apply(guard)

    async def stop_receiving(self, guard: Guard) -> Position:
        offset = await StopReceiving(self._instance).apply(guard)
        return await self._position() or Position(0, offset)

    async def _position(self) -> Position | None:
        view = await self.read(self._instance.query_timeout_s)
        if view.is_waiting_for_disk:
            raise ActionError(view.sentence)
        return view.position

    async def follow(self, leader: str, guard: Guard) -> None:
        await self._replicate(Follow(self._instance, upstream_of(self._upstreams, leader)), guard)

    async def keep_files(self) -> Path | None:
        return await in_thread(keep_files, self._instance)

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        del mode  # every mode is a full synchronisation
        self._copying = Copy(self._instance, upstream_of(self._upstreams, leader))
        try:
            has_restarted = await self._stop_for_copy(self._copying.upstream, guard)
            if await in_thread(find_server, self._instance.data_dir) is None:
                await self._start(StartAnew(self._instance), guard)
            await self._copy(self._copying, guard)
            if has_restarted:  # its old files were set aside until the copy was complete
                await in_thread(shutil.rmtree, self._instance.data_dir / files.UNLOADABLE_DIRECTORY, ignore_errors=True)
        finally:
            self._copying = None

    async def _stop_for_copy(self, leader: Upstream, guard: Guard) -> bool:
        """Stop a replica that would not accept a full synchronisation without a restart. Return whether it was stopped."""
        address = self._monitor_addresses[leader[1:]]
        if await in_thread(find_server, self._instance.data_dir) is None or not await needs_restart_to_copy(self._instance, address):
            return False
        await require_primary(self._instance, leader.node, address)
        try:
            await Stop(self._instance, must_save=True).apply(guard)
        except ActionError:  # it does not respond, or cannot save
            await self.fence(guard)
        return True

    async def _copy(self, action: Copy, guard: Guard) -> None:
        wait = CancellableWait()
        watcher = asyncio.create_task(self._abort_when_leader_is_gone(action.upstream, wait), name=f"the copy of {action.upstream.node}")
        try:
            await self._replicate(action, replace(guard, wait=wait))
        except ActionAbandoned as error:
            raise ActionError(f"the full synchronisation was abandoned: {error}") from None
        finally:
            watcher.cancel()

    async def _abort_when_leader_is_gone(self, leader: Upstream, wait: CancellableWait) -> None:
        """Cancel the wait for a full synchronisation when the leader is gone.

        Redis itself would keep retrying, and this replica cannot be promoted until the synchronisation ends.
        """
        server = server_of(self._monitor_addresses[leader[1:]])
        async for _ in Polling(None, LEADER_POLL_S):
            if reason := await _gone_reason(server, leader.node, self._instance.follow_timeout_s):
                break
        wait.cancel(reason)

    async def _replicate(self, action: Follow, guard: Guard) -> None:
        """Start to replicate. The leader's timeline is queried first, because the leader may die right after it has sent its data."""
        address = self._monitor_addresses[action.upstream[1:]]
        with contextlib.suppress(ActionError, ProbeFailed, ValueError, KeyError):
            entry = await query_timeline(address, TIMELINE_QUERY_TIMEOUT_S)
            process = await in_thread(find_server, self._instance.data_dir)
            previous_id = parse_info(await self._reader.info(TIMELINE_QUERY_TIMEOUT_S)).replication_id
            self._sync_source = None if entry is None else SyncSource(process, previous_id, action.upstream, entry)
        await action.apply(guard)

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        before = await self._position() or Position(0, 0)
        action = Promote(self._instance, max([before.timeline, *(promotion.timeline for promotion in promotions)]) + 1)
        async with self._held.changing():
            try:
                await self._held.wait_for(sync_names or ())
            except CannotHold:
                if not may_start_alone:
                    raise
                await self._held.wait_for(())
            await action.apply(guard)

    async def disconnect_clients(self, older_than_s: float) -> int:
        """Disconnect all normal clients, because CLIENT KILL can select by age only from Redis 7.4 on. Subscribers and replicas stay."""
        del older_than_s
        try:
            async with asyncio.timeout(self._instance.query_timeout_s), connected(self._instance.local) as session:
                return int(str(await session.execute("CLIENT", "KILL", "TYPE", "normal")))
        except TimeoutError:
            raise ActionError("timed out disconnecting the clients of Redis") from None

    async def seal(self, guard: Guard) -> None:
        await Seal(self._instance).apply(guard)

    async def unseal(self, guard: Guard) -> None:
        """Do nothing. This is never called, because Redis does not keep all of its data in a crash."""

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        await guard.step("set_sync_names")
        async with self._held.changing():
            guard.permit()
            await self._held.wait_for(names)

    async def close(self) -> None:
        await cancel_and_wait(*self._loops)
        self._held.close()
        await self._spare.close()
        await self._reader.close()


async def _gone_reason(server: Server, name: str, timeout_s: float) -> str:
    """Return why this server can no longer be replicated from, or "" if it can or that is unknown (it may be at maxclients)."""
    try:
        role = parse_info(await execute_once(server, timeout_s, "INFO")).role
    except ProbeFailed as error:
        return error.failure.sentence if error.failure.reason in DOWN_REASONS else ""
    except ValueError, KeyError:
        return ""
    return "" if role is Role.MASTER else f"{name} is no longer the primary"
