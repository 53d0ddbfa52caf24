"""Read the status of the local Redis for the decision core, from one INFO on a persistent connection and from its processes.

A position is the group's timeline and the offset in the stream of its replication ID. Each ID is mapped to a timeline once. An unknown ID
(a server started without its history) is timeline 0, which is not part of the group's history. A server that loaded its append-only file
has the position recorded for that file. /proc shows whether the server is running, and the server itself reports its role. The memory of a
killed server is lost, so a stopped service has a position only after a clean shutdown. A replica whose files cannot be read in time is
UNKNOWN, so outdated files never permit a promotion. A primary serves from memory, and stays one. A server that is too busy to
respond in time is UNKNOWN too, while it responds late (engines/overload.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from pydantic import SecretStr

from actions.base import ActionError
from actions.instance_process import Process, is_exiting
from actions.redis.aof_position import last_position, record_position
from actions.redis.files import HistoryEntry, is_sealed, record_replica
from actions.redis.instance import Address, RedisInstance
from actions.redis.persistence import read_persistence
from actions.redis.process import find_server, require_no_hidden_redis
from actions.redis.session import SpareSession
from agent.decision.findings import Source, fault
from agent.decision.lease import Position
from agent.decision.view import Branch, Replica, ServiceState, ServiceView
from agent.engines.local_server import DiskPoll, DiskStalled, LocalServer, Processes
from agent.engines.overload import RESPONSE_LIMIT_S, SignsOfWork
from agent.engines.redis.aof_position import AofTracker
from agent.engines.redis.eligibility import AclProbe, FullSyncTracker, write_refusal
from agent.engines.redis.held_replies import HeldReplies, run_of
from agent.engines.redis.last_write import LastWrite
from agent.engines.redis.replica_connections import ReplicaConnections
from agent.toolkit.clients.redis_client import load_redis
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.resolver import UnresolvedName, is_address
from agent.toolkit.threads import in_thread
from agent.watchdog.process import is_runnable
from agent.watchdog.process_access import NoProcessAccess
from checks.network import INCONCLUSIVE, LAST_KNOWN, ProbeFailed, Reason
from checks.redis import client as redis_client
from checks.redis.client import Refused, Target, network_target
from checks.redis.commands import PooledConnection, Server
from checks.redis.facts import RedisFacts, Role, parse_info

STARTUP_GRACE_S = 1.0
UNKNOWN_UPSTREAM = "an unknown server"
NO_UPSTREAM_PORT = 0
TRANSIENT_REASONS = frozenset({Reason.STARTING, Reason.REFUSED, Reason.UNREACHABLE, Reason.NO_ROUTE, Reason.LOCAL})
"""Connection failures of a server that is starting or stopping; a missing socket counts as LOCAL. None of them makes it HUNG."""
MAXCLIENTS_REASONS = frozenset({Reason.FULL, Reason.CLOSED})
"""A server at maxclients sends an error and disconnects, often before it has read the command. It still serves its other clients."""
SPARED = (
    "If that lasts, quorate kills it, unless no other member can be the primary. "
    "It then waits until you give up the unsaved writes with `kill -KILL {pid}`"
)
AT_MAXCLIENTS = fault(Source.SERVER, "maxclients", "Redis refuses new connections. Raise maxclients, or close idle connections")


@dataclass(frozen=True, slots=True)
class RedisFiles:
    """Everything that one poll needs from the files of the instance."""

    real_data_dir: Path
    is_sealed: bool
    is_append_only: bool
    entry: HistoryEntry | None = None
    """The timeline of the server's replication ID, if it has one."""
    is_reloaded: bool = False
    reloaded_position: Position | None = None


class RedisReader:
    """Reads the status of the local instance.

    `nodes` maps addresses to members, and `resolve_timeline` a replication ID to its timeline.
    """

    def __init__(
        self,
        instance: RedisInstance,
        nodes: Mapping[tuple[str, int], str],
        resolve_timeline: Callable[[RedisFacts], Awaitable[HistoryEntry | None]],
        held: HeldReplies | None = None,
    ) -> None:
        self._instance = instance
        self._held = held or HeldReplies(None, SpareSession(instance.local))
        self._sync_names: tuple[str, ...] = ()
        self._is_cache = False
        self._nodes = nodes
        self._resolve_timeline = resolve_timeline
        self._clock = SystemClock()
        self._signs = SignsOfWork(self._clock)
        self._connection = PooledConnection(partial(server_of, instance.local), RESPONSE_LIMIT_S, self._signs.note_late_response)
        self._acl_probe = AclProbe(self._connection.execute, instance.local.login.user)
        paths = (instance.config_file, instance.data_dir)
        self._aof = AofTracker(partial(record_position, *paths), partial(last_position, *paths), self._clock)
        self._responded_process: tuple[int, int] | None = None
        """The last server process (pid, start time) that responded."""
        self._history_entry: HistoryEntry | None = None
        """The timeline of the replication ID that was seen last."""
        self.final_position: Position | None = None
        """The position at which the server was stopped cleanly. It is cleared when the server runs again."""
        self.start_error = ""
        """Why the server failed to start. It is cleared when the server responds."""
        self._is_refusing = False
        self._was_primary = False
        self._full_syncs = FullSyncTracker()
        self._last_write = LastWrite()
        self._replica_connections = ReplicaConnections(self._connection.execute)
        self.server = LocalServer(
            instance, partial(find_server, instance.data_dir), partial(require_no_hidden_redis, instance), self._clock
        )
        self._disk = DiskPoll(self._clock)
        self.files = RedisFiles(instance.data_dir.resolve(), is_sealed=False, is_append_only=False)
        """The files as they were last read in time."""
        self._primary_id = ""
        """The replication ID at that time, if the server was the primary."""
        self._last_received: tuple[Process, float] | None = None

    async def record_stop(self, position: Position) -> None:
        """Record where a primary was stopped cleanly, if it has an append-only file."""
        write_record = partial(
            record_position, self._instance.config_file, self._instance.data_dir, position.timeline, position.lsn, 0, is_final=True
        )
        await self._aof.record_stop(write_record)

    async def read(self, timeout_s: float) -> ServiceView:
        """Return the current status of the server."""
        await load_redis()  # even if the server is down, so that its start and promotion do not wait for the import
        view = await self._read_with_hold(timeout_s)
        if view.state is ServiceState.PRIMARY and self._sync_names and not view.sync_names:
            view = await self._read_with_hold(timeout_s)  # it may have been demoted since INFO, which is no bypass of the sync set
        self._sync_names = view.sync_names if view.state is ServiceState.PRIMARY else self._sync_names
        findings = (*self._disk.findings, *view.findings)
        return replace(view, is_append_only=self.files.is_append_only, is_cache=self._is_cache, findings=findings)

    async def _read_with_hold(self, timeout_s: float) -> ServiceView:
        changes = self._held.changes
        try:
            view = await self._read(timeout_s, changes)
        except NoProcessAccess as error:
            view = ServiceView(ServiceState.UNKNOWN, sentence=str(error), unhealthy_reason=str(error))
        except DiskStalled as error:
            view = ServiceView(ServiceState.UNKNOWN, sentence=str(error), is_waiting_for_disk=True)
        return view if view.state in (ServiceState.PRIMARY, ServiceState.STANDBY) else await self._held.applied_to(view, changes)

    async def _read(self, timeout_s: float, changes: int) -> ServiceView:
        processes = await self.server.processes(timeout_s)
        if (process := processes.main) is None:
            return await self._read_stopped(processes, timeout_s)
        if process != self._responded_process:
            await self._poll_files(process, None, timeout_s)
        self.final_position = None
        asked_at = self._clock.now()
        try:
            facts = parse_info(await self.info(timeout_s))
        except ProbeFailed as error:
            return self._unresponsive_view(process, error)
        except ValueError, KeyError:
            return ServiceView(ServiceState.UNKNOWN, sentence="the server did not send a valid Redis response to INFO")
        info_s = observer_elapsed_s(asked_at, self._clock.now())
        await self._held.begin_poll(is_primary=facts.role is Role.MASTER)
        self._responded_process = process
        self._was_primary = facts.role is Role.MASTER
        self._signs.note_response()
        self.start_error = ""
        sync_problem = self._full_syncs.observe(facts.link if _has_upstream(facts) else None, self._clock.now())
        if facts.is_loading and facts.role is Role.REPLICA:
            remaining = "" if facts.loading_left_s is None else f" (about {facts.loading_left_s:g} s left)"
            loading = f"Redis is loading its dataset and cannot serve requests yet{remaining}"
            return ServiceView(ServiceState.STARTING, sentence=loading, error=loading)
        if facts.is_stopping and facts.role is Role.REPLICA:
            return ServiceView(ServiceState.STARTING, sentence="Redis is shutting down", is_stopping=True)
        await self._poll_files(process, facts, timeout_s)
        files = self.files
        entry = files.entry
        try:
            if entry is None and facts.role is Role.MASTER:
                await self.info(timeout_s)  # it may have died since; a leader with an unknown history would force full syncs
        except ProbeFailed as error:
            return self._unresponsive_view(process, error)
        if entry is not None:
            self._aof.record_position(facts, entry.timeline)
        members = await members_at((replica.address for replica in facts.replicas), self._nodes)
        view = self._view_of(facts, files, members)
        peers = await self._replica_connections.peers(facts, timeout_s)
        unhealthy_reason = await self._acl_probe.denied_command(process, timeout_s) or sync_problem
        self._is_cache = facts.memory.limit_bytes > 0 and facts.memory.policy != "noeviction"
        view = replace(
            view,
            replica_peers=peers,
            last_write_wall_s=self._last_received_wall_s(process, facts),
            unhealthy_reason=unhealthy_reason,
            run_id=run_of(facts.run_id, is_continuous=facts.has_backlog or facts.role is Role.MASTER),
        )
        return await self._with_write_refusal(await self._held.applied_to(view, changes), facts, timeout_s, info_s)

    async def _with_write_refusal(self, view: ServiceView, facts: RedisFacts, timeout_s: float, info_s: float) -> ServiceView:
        """The holder's pause is no refusal: the decision core reports the standby that it waits for."""
        if self._held.is_waiting:
            return view
        cause, refusal = await write_refusal(self._connection.execute, facts, timeout_s, was_refusing=self._is_refusing, info_s=info_s)
        self._is_refusing = bool(refusal) and not await self._held.is_pausing_writes()
        return replace(view, write_refusal=refusal, refusal_cause=cause) if self._is_refusing else view

    def _last_received_wall_s(self, process: Process, facts: RedisFacts) -> float | None:
        """Return when this replica last received data from its primary, in whole seconds. Redis reports that only while the link is up."""
        if facts.link is None or (self._last_received is not None and self._last_received[0] != process):
            self._last_received = None
        if facts.link is not None and facts.link.silent_s is not None:
            self._last_received = process, (self._clock.wall_s() - facts.link.silent_s) // 1
        return None if self._last_received is None else self._last_received[1]

    async def _read_stopped(self, processes: Processes, timeout_s: float) -> ServiceView:
        """Return the status when there is no server process. Its forked children may still be running."""
        if processes.are_blocked:
            blocked = "Redis was killed, and is waiting for the disk before it can exit"
            return ServiceView(ServiceState.DOWN, sentence=blocked, error=blocked, sealed=True, is_waiting_for_disk=True)
        self._aof.record_exit()
        if processes.oldest_s is None:
            view = ServiceView(ServiceState.DOWN, sentence="Redis is not running")
            try:
                await self._poll_files(None, None, timeout_s)
            except DiskStalled as error:
                view = replace(view, error=str(error), is_waiting_for_disk=True)
            return replace(view, position=self.final_position, sealed=self.files.is_sealed, unhealthy_reason=self.start_error)
        if processes.oldest_s < STARTUP_GRACE_S:
            return ServiceView(ServiceState.STARTING, sentence="Redis has just been started")
        return ServiceView(ServiceState.CRASHED, sentence="the Redis server has exited, but its child processes remain")

    def _unresponsive_view(self, process: tuple[int, int], error: ProbeFailed) -> ServiceView:
        reason = error.failure.reason
        sentence = error.failure.sentence
        if reason in MAXCLIENTS_REASONS or (reason in INCONCLUSIVE and reason not in TRANSIENT_REASONS):
            return ServiceView(ServiceState.UNKNOWN, sentence=sentence)
        is_busy_reply = isinstance(error, Refused) and error.code == "BUSY"  # only after busy-reply-threshold, and only in a script
        if is_busy_reply or (self._responded_process == process and reason not in TRANSIENT_REASONS):
            is_busy = is_busy_reply or is_runnable(process[0])
            if is_busy and not is_busy_reply:
                self._signs.ask_patiently(self._responds)
            view = self._signs.view_after_timeout(sentence, is_busy=is_busy, was_primary=self._was_primary)
            return replace(view, error=f"{sentence}. {SPARED.format(pid=process[0])}") if view.state is ServiceState.HUNG else view
        return ServiceView(ServiceState.STARTING, sentence=sentence, is_stopping=is_exiting(process[0]))

    async def _responds(self, timeout_s: float) -> bool:
        try:
            await self.info(timeout_s)
        except ProbeFailed:
            return False
        return True

    async def _timeline_of(self, facts: RedisFacts) -> HistoryEntry | None:
        if self._history_entry is None or self._history_entry.replication_id != facts.replication_id:
            self._history_entry = await self._resolve_timeline(facts)
        return self._history_entry

    def _view_of(self, facts: RedisFacts, files: RedisFiles, members: Mapping[str, str]) -> ServiceView:
        entry = files.entry
        link = facts.link
        has_upstream = _has_upstream(facts)
        is_empty = entry is None and not facts.has_keys
        return ServiceView(
            state=ServiceState.PRIMARY if facts.role is Role.MASTER else ServiceState.STANDBY,
            sentence=_describe(facts),
            is_reloaded=files.is_reloaded,
            is_position_final=files.is_reloaded and self._aof.is_final,
            position=files.reloaded_position
            or Position(0 if entry is None else entry.timeline, 0 if is_empty else max(1, facts.history_bytes)),
            history=() if entry is None else (Branch(entry.parent, entry.switch),),
            upstream=self._nodes.get((link.host, link.port), UNKNOWN_UPSTREAM) if link is not None and has_upstream else None,
            receiving=link is not None and has_upstream and link.is_up,
            is_copying=link is not None and has_upstream and link.is_syncing,
            is_stopping=facts.is_stopping,
            sealed=files.is_sealed,
            findings=(AT_MAXCLIENTS,) if facts.is_at_maxclients else (),
            replication_id="" if is_empty else facts.replication_id,
            replicas=tuple(
                Replica(members[replica.address], replica.is_online, replica.offset_bytes, is_sync=False)
                for replica in facts.replicas
                if replica.address in members
            ),
            unknown_replicas=unexpected_replicas((replica.address for replica in facts.replicas), members),
            committed_lsn=self._last_write.observe(facts.replication_id, facts.history_bytes) if facts.role is Role.MASTER else None,
        )

    # ------------------------------------------------------------------ queries and files

    async def info(self, timeout_s: float) -> str:
        """Return the reply to INFO. Raises ProbeFailed."""
        return await self._connection.execute(timeout_s, "INFO")

    async def _poll_files(self, process: Process | None, facts: RedisFacts | None, timeout_s: float) -> None:
        """Update `files`. During a stall, a primary that remains one keeps the last ones, and any other state raises DiskStalled."""
        primary_id = facts.replication_id if facts is not None and facts.role is Role.MASTER else ""
        try:
            self.files = await self._disk.read(partial(self._read_files, process, facts), timeout_s)
        except DiskStalled:
            if not primary_id or primary_id != self._primary_id:
                raise
        self._primary_id = primary_id

    async def _read_files(self, process: Process | None, facts: RedisFacts | None) -> RedisFiles:
        files = await in_thread(self._read_configuration, process, facts)
        if process is None or facts is None:
            return files
        entry = await self._timeline_of(facts)
        if entry is None and facts.has_keys and facts.unappended_bytes is not None:
            return replace(files, is_reloaded=True, reloaded_position=await self._aof.position(process, facts))
        return replace(files, entry=entry)

    def _read_configuration(self, process: Process | None, facts: RedisFacts | None) -> RedisFiles:
        instance = self._instance
        if process is not None and facts is not None and facts.role is Role.REPLICA:
            record_replica(instance.data_dir, process)
        has_seal = False
        is_append_only = self.files.is_append_only if facts is None else facts.aof_buffer_bytes is not None
        with contextlib.suppress(ActionError):
            has_seal = is_sealed(instance.config_file)
            if facts is None:
                is_append_only = read_persistence(instance).is_append_only
        return RedisFiles(Path(os.path.realpath(instance.data_dir)), has_seal, is_append_only)

    async def close(self) -> None:
        await self._signs.close()
        await self._disk.close()
        await self._connection.close()


def server_of(address: Address) -> Server:
    """Convert an action's address into the form that the Redis check's client takes."""
    target = replace(network_target(address.host, address.port, tls=address.tls is not None, db=0), source=address.source)
    if address.socket is not None:
        target = Target(str(address), "", socket=str(address.socket))
    password = address.login.password
    return Server(target, redis_client.Login(address.login.user, None if password is None else SecretStr(password)), address.tls)


def _has_upstream(facts: RedisFacts) -> bool:
    return facts.link is not None and facts.link.port != NO_UPSTREAM_PORT


def _describe(facts: RedisFacts) -> str:
    """Describe the server's role, followed by each of its problems."""
    memory = facts.memory
    notes = [f"{file_kind} could not be written to disk, so Redis may reject writes (MISCONF)" for file_kind in facts.failed_saves]
    if memory.limit_bytes and not memory.evicts and memory.used_bytes >= memory.limit_bytes:
        notes.append("Redis has reached maxmemory and rejects commands that need more memory")
    if facts.link is not None and facts.link.is_syncing:
        notes.append("a full synchronisation from the upstream is in progress")
    elif facts.link is not None and facts.link.is_up and facts.earlier_id:
        notes.append("replication continued with a partial resync")
    role_text = "running read-only" if facts.role is Role.REPLICA else "accepts writes"
    return "; ".join((role_text, *notes))


# ------------------------------------------------------------------ replicas
#
# Map the replicas of a Redis primary to members by address, which is the only identity that Redis reports. Redis shows a numeric address
# and the replica's own listening port, whatever name the configuration uses.

LOOKUP_TIMEOUT_S = 0.2
"""The deadline for all lookups together. A hung name service must not delay the poll of a healthy server."""


async def members_at(addresses: Iterable[str], nodes: Mapping[tuple[str, int], str]) -> dict[str, str]:
    """Return the member at each `host:port` in `addresses`, leaving out non-members. `nodes` maps addresses to members."""
    members = {address: nodes.get(_split_address(address)) for address in addresses}
    if None in members.values():
        by_ip = await _members_by_ip(nodes)
        members = {address: name or by_ip.get(_split_address(address)) for address, name in members.items()}
    return {address: name for address, name in members.items() if name is not None}


def unexpected_replicas(addresses: Iterable[str], members: Mapping[str, str]) -> tuple[str, ...]:
    """Return the addresses that are not members, for display. A client that only fetches a snapshot, such as a backup, has port 0."""
    return tuple(sorted(address.removesuffix(":0") for address in addresses if address not in members))


def _split_address(address: str) -> tuple[str, int]:
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


async def _members_by_ip(nodes: Mapping[tuple[str, int], str]) -> dict[tuple[str, int], str]:
    """Return `nodes` keyed by IP address, for the host names that resolve now or did before."""
    by_ip: dict[tuple[str, int], str] = {}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LOOKUP_TIMEOUT_S):
            for (host, port), name in nodes.items():
                if not is_address(host):
                    with contextlib.suppress(UnresolvedName):
                        by_ip |= {(ip, port): name for ip in await LAST_KNOWN.resolve(host)}
    return by_ip
