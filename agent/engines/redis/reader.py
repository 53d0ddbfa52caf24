"""Read the status of the local Redis for the decision core, from one INFO on a persistent connection and from its processes.

A position is the group's timeline and the offset in the stream of its replication ID. Each ID is mapped to a timeline once. An unknown ID
(a server started without its history) is timeline 0, which is not part of the group's history. A server that loaded its append-only file
has the position recorded for that file. /proc shows whether the server is running, and the server itself reports its role. The memory of a
killed server is lost, so a stopped service has a position only after a clean shutdown.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial

from pydantic import SecretStr

from actions.base import ActionError
from actions.instance_process import Process, any_is_runnable, oldest_s
from actions.redis.aof_position import last_date, note_date
from actions.redis.files import Line, is_sealed
from actions.redis.instance import Address, RedisInstance
from actions.redis.persistence import persistence_of
from actions.redis.process import find_server
from agent.decision.lease import Position
from agent.decision.view import Branch, Replica, ServiceState, ServiceView
from agent.engines.redis.aof_position import AofTracker
from agent.engines.redis.eligibility import AclProbe, FullSyncTracker, refused_writes
from agent.engines.redis.streams import members_at, strangers
from agent.toolkit.clock import SystemClock
from agent.watchdog.process import members_of
from checks.network import OURS, ProbeFailed, Reason
from checks.redis import client as redis_client
from checks.redis.asking import PooledConnection, Server
from checks.redis.client import Refused, Target, network_target
from checks.redis.facts import RedisFacts, Role, parse_info

YOUNG_S = 1.0
STRANGER = "an unknown server"
NOBODYS_PORT = 0
QUIET = frozenset({Reason.STARTING, Reason.REFUSED, Reason.UNREACHABLE, Reason.NO_ROUTE, Reason.LOCAL})
"""Connection failures of a server that is starting or stopping; a missing socket counts as LOCAL. None of them makes it HUNG."""
FULL = frozenset({Reason.FULL, Reason.CLOSED})
"""A server at maxclients sends an error and disconnects, often before it has read the command. It still serves its other clients."""


class RedisReader:
    """Reads the status of the local instance.

    `nodes` maps addresses to members, and `resolve_timeline` a replication ID to its timeline.
    """

    def __init__(
        self,
        instance: RedisInstance,
        nodes: Mapping[tuple[str, int], str],
        learn: Callable[[RedisFacts], Awaitable[Line | None]],
    ) -> None:
        self._instance = instance
        self._nodes = nodes
        self._learn = learn
        self._clock = SystemClock()
        self._connection = PooledConnection(partial(server_of, instance.local))
        self._rights = AclProbe(self._connection.ask, instance.local.login.user)
        places = (instance.config_file, instance.data_dir)
        self._dates = AofTracker(partial(note_date, *places), partial(last_date, *places), self._clock)
        self._answered: tuple[int, int] | None = None
        """The last server process (pid, start time) that responded."""
        self._known: Line | None = None
        """The timeline of the replication ID that was seen last."""
        self.ended_at: Position | None = None
        """The position at which the server was stopped cleanly. It is cleared when the server runs again."""
        self.fault = ""
        """Why the server failed to start. It is cleared when the server responds."""
        self._copies = FullSyncTracker()
        self._is_append_only: bool | None = None
        self._received: tuple[Process, float] | None = None

    async def note_end(self, position: Position) -> None:
        """Record where a primary was stopped cleanly, if it has an append-only file."""
        note = partial(note_date, self._instance.config_file, self._instance.data_dir, position.timeline, position.lsn, 0, is_final=True)
        await self._dates.end(note)

    async def read(self, timeout_s: float) -> ServiceView:
        """Return the current status of the server."""
        seen = await self._read(timeout_s)
        if self._is_append_only is None or seen.state is ServiceState.DOWN:
            self._is_append_only = await asyncio.to_thread(self._is_configured_append_only)
        return replace(seen, is_append_only=self._is_append_only)

    def _is_configured_append_only(self) -> bool:
        try:
            return persistence_of(self._instance).is_append_only
        except ActionError:
            return bool(self._is_append_only)

    async def _read(self, timeout_s: float) -> ServiceView:
        life = await asyncio.to_thread(self._life)
        if life is None:
            return await self._read_stopped()
        self.ended_at = None
        try:
            facts = parse_info(await self.info(timeout_s))
        except ProbeFailed as failed:
            return self._silent(life, failed)
        except (ValueError, KeyError):
            return ServiceView(ServiceState.UNKNOWN, sentence="the server did not send a valid Redis response to INFO")
        self._answered = life
        self.fault = ""
        self._is_append_only = facts.aof_buffer_bytes is not None
        in_vain = self._copies.hear(facts.link if _follows(facts) else None, self._clock.now())
        if facts.is_loading and facts.role is Role.REPLICA:
            left = "" if facts.loading_left_s is None else f" (about {facts.loading_left_s:g} s left)"
            loading = f"Redis is loading its dataset and cannot serve requests yet{left}"
            return ServiceView(ServiceState.STARTING, sentence=loading, error=loading)
        try:
            known = await self._timeline_of(facts)
            if known is None and facts.role is Role.MASTER:
                await self.info(timeout_s)  # it may have died since; a leader with an unknown history would force full syncs
        except ProbeFailed as failed:
            return self._silent(life, failed)
        if known is not None:
            self._dates.keep(facts, known.timeline)
        members = await members_at((each.address for each in facts.replicas), self._nodes)
        seen = self._view_of(facts, known, members)
        is_reloaded = known is None and facts.has_keys and facts.unappended_bytes is not None
        position = (await self._dates.position(life, facts) if is_reloaded else None) or seen.position
        seen = replace(seen, is_position_final=is_reloaded and self._dates.is_final)
        unwell = await self._rights.refusal(life, timeout_s) or in_vain
        cause, refuses = await refused_writes(self._connection.ask, facts, timeout_s)
        seen = replace(seen, last_write_wall_s=self._last_received_wall_s(life, facts))
        return replace(seen, position=position, is_reloaded=is_reloaded, unwell=unwell, refuses_writes=refuses, refusal_cause=cause)

    def _last_received_wall_s(self, life: Process, facts: RedisFacts) -> float | None:
        """Return when this replica last received data from its primary, in whole seconds. Redis reports that only while the link is up."""
        if facts.link is None or (self._received is not None and self._received[0] != life):
            self._received = None
        if facts.link is not None and facts.link.silent_s is not None:
            self._received = life, (self._clock.wall_s() - facts.link.silent_s) // 1
        return None if self._received is None else self._received[1]

    async def _read_stopped(self) -> ServiceView:
        """Return the status when there is no server process. Its forked children may still be running."""
        self._dates.note_exit()
        oldest_s = await asyncio.to_thread(self._oldest_s)
        if oldest_s is None:
            sentence = "Redis is not running"
            sealed = self._is_sealed()
            return ServiceView(ServiceState.DOWN, sentence=sentence, position=self.ended_at, sealed=sealed, unwell=self.fault)
        if oldest_s < YOUNG_S:
            return ServiceView(ServiceState.STARTING, sentence="Redis has just been started")
        return ServiceView(ServiceState.CRASHED, sentence="the Redis server has exited, but its child processes remain")

    def _silent(self, life: tuple[int, int], failed: ProbeFailed) -> ServiceView:
        reason = failed.failure.reason
        sentence = failed.failure.sentence
        if reason in FULL or (reason in OURS and reason not in QUIET):
            return ServiceView(ServiceState.UNKNOWN, sentence=sentence)
        says_busy = isinstance(failed, Refused) and failed.code == "BUSY"  # only after busy-reply-threshold, and only in a script
        if says_busy or (self._answered == life and reason not in QUIET):
            return ServiceView(ServiceState.HUNG, sentence=sentence, is_busy=says_busy or any_is_runnable(life[:1]))
        return ServiceView(ServiceState.STARTING, sentence=sentence)

    async def _timeline_of(self, facts: RedisFacts) -> Line | None:
        if self._known is None or self._known.replication_id != facts.replication_id:
            self._known = await self._learn(facts)
        return self._known

    def _view_of(self, facts: RedisFacts, known: Line | None, members: Mapping[str, str]) -> ServiceView:
        link = facts.link
        follows = _follows(facts)
        is_empty = known is None and not facts.has_keys
        return ServiceView(
            state=ServiceState.PRIMARY if facts.role is Role.MASTER else ServiceState.STANDBY,
            sentence=_sentence(facts),
            position=Position(0 if known is None else known.timeline, 0 if is_empty else max(1, facts.history_bytes)),
            history=() if known is None else (Branch(known.parent, known.switch),),
            upstream=self._nodes.get((link.host, link.port), STRANGER) if link is not None and follows else None,
            receiving=link is not None and follows and (link.is_up or link.is_syncing),
            sealed=self._is_sealed(),
            replication_id="" if is_empty else facts.replication_id,
            replicas=tuple(
                Replica(members[each.address], each.is_online, each.offset_bytes, is_sync=False)
                for each in facts.replicas
                if each.address in members
            ),
            strangers=strangers((each.address for each in facts.replicas), members),
        )

    # ------------------------------------------------------------------ queries and processes

    async def info(self, timeout_s: float) -> str:
        """Return the reply to INFO. Raises ProbeFailed."""
        return await self._connection.ask(timeout_s, "INFO")

    def _life(self) -> Process | None:
        return find_server(self._instance.data_dir)

    def _oldest_s(self) -> float | None:
        return oldest_s(members_of(str(self._instance.data_dir), self._instance.owner_uid))

    def _is_sealed(self) -> bool:
        with contextlib.suppress(ActionError):
            return is_sealed(self._instance.config_file)
        return False

    async def close(self) -> None:
        await self._connection.close()


def server_of(address: Address) -> Server:
    """Convert an action's address into the form that the Redis check's client takes."""
    target = network_target(address.host, address.port, tls=address.tls is not None, db=0)
    if address.socket is not None:
        target = Target(str(address), "", socket=str(address.socket))
    password = address.login.password
    return Server(target, redis_client.Login(address.login.user, None if password is None else SecretStr(password)), address.tls)


def _follows(facts: RedisFacts) -> bool:
    return facts.link is not None and facts.link.port != NOBODYS_PORT


def _sentence(facts: RedisFacts) -> str:
    """Describe the server's role, followed by each of its problems."""
    memory = facts.memory
    notes = [f"{way} could not be written to disk, so Redis may reject writes (MISCONF)" for way in facts.failed_saves]
    if memory.limit_bytes and not memory.evicts and memory.used_bytes >= memory.limit_bytes:
        notes.append("Redis has reached maxmemory and rejects commands that need more memory")
    if facts.link is not None and facts.link.is_syncing:
        notes.append("a full synchronisation from the upstream is in progress")
    elif facts.link is not None and facts.link.is_up and facts.earlier_id:
        notes.append("replication continued with a partial resync")
    standing = "running read-only" if facts.role is Role.REPLICA else "accepts writes"
    return "; ".join((standing, *notes))
