"""Promote a Redis replica, and set or remove its upstream.

Promote is the only code in quorate that makes Redis accept writes: REPLICAOF NO ONE, in memory only, after the file has been sealed. It
never runs CONFIG REWRITE, which would write the primary role to disk. Follow does, so that a restarted replica continues to replicate.
Redis itself chooses between a partial resync and a full synchronisation.

A replication ID is random. The leader publishes its timeline in its process title (visible in `ps`, and over the network with CONFIG GET).
The title belongs to one run of the server, touches no data, and can be read without an agent.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from dataclasses import replace
from pathlib import Path

from actions.base import ActionError, ActionTimeout, Guard
from actions.instance_process import until
from actions.redis import files
from actions.redis.action import RedisAction
from actions.redis.aof_position import last_date
from actions.redis.files import Line
from actions.redis.instance import NOBODY, Address, RedisInstance, Upstream
from actions.redis.process import find_server
from actions.redis.session import RedisRefused, RedisSession, connected

TITLE = "proc-title-template"
PLAIN_TITLE = "{title} {listen-addr} {server-mode}"
UNDO_BUDGET_S = 1.0
REMEMBER_S = 0.5
_SAID = re.compile(r" timeline=(\d+) from=(\d+)/(\d+)$")


async def publish(session: RedisSession, line: Line) -> None:
    """Publish a primary's timeline in its process title.

    The replication ID is left out, because Redis changes it with the first replica.
    """
    await session.do("CONFIG", "SET", TITLE, f"{PLAIN_TITLE} timeline={line.timeline} from={line.parent}/{line.switch}")


async def remember(data_dir: Path, line: Line) -> None:
    """Record the history entry if the disk responds in time. Failure is harmless: the next status poll records it instead."""
    with contextlib.suppress(OSError, TimeoutError):
        async with asyncio.timeout(REMEMBER_S):
            await asyncio.to_thread(files.note_line, data_dir, line)


async def setting(session: RedisSession, name: str) -> str:
    """Return a setting of the running server, or an empty string if it is not set or may not be read."""
    answer = await session.do("CONFIG", "GET", name)
    return str(answer[1]) if isinstance(answer, list) and len(answer) > 1 else ""


async def published(session: RedisSession) -> Line | None:
    """Return the server's current replication ID with its published timeline, or None if it is not a primary or has published none."""
    found = _SAID.search(await setting(session, TITLE))
    info = await session.info()
    if found is None or info["role"] != "master":
        return None
    return Line(info["master_replid"], int(found[1]), int(found[2]), int(found[3]))


async def ask_timeline(address: Address, timeout_s: float) -> Line | None:
    """Like `read_published_timeline`, for another member's server. Raises ActionError."""
    try:
        async with asyncio.timeout(timeout_s), connected(address) as session:
            return await published(session)
    except TimeoutError:
        raise ActionTimeout(f"{address} did not respond within {timeout_s:g} s") from None


async def _note_standby(instance: RedisInstance) -> None:
    server = find_server(instance.data_dir)
    if server is not None:
        await asyncio.to_thread(files.note_role, instance.data_dir, files.STANDBY, server)


class StopReceiving(RedisAction[int]):
    """Stop replication permanently and return this replica's replication offset in bytes."""

    def __init__(self, instance: RedisInstance) -> None:
        super().__init__(instance)
        self.timeout_s = 2 * instance.query_timeout_s

    async def _apply(self, guard: Guard) -> int:
        async with connected(self.instance.local) as session:
            if (await session.info())["role"] != "slave":
                raise ActionError("cannot stop replication: Redis is a primary")
            await guard.step("stop_receiving")
            await session.do("CONFIG", "SET", "replica-read-only", "yes")
            await session.do("REPLICAOF", *NOBODY)
            await _note_standby(self.instance)
            return int((await session.info())["master_repl_offset"])


class Follow(RedisAction[None]):
    """Replicate from `upstream`. Done when the link is up, or a full synchronisation is in progress, which Redis completes by itself."""

    ends_with_the_copy = False

    def __init__(self, instance: RedisInstance, upstream: Upstream) -> None:
        super().__init__(instance)
        self.upstream = upstream
        self.timeout_s = instance.follow_timeout_s

    async def is_done(self) -> bool:
        async with connected(self.instance.local) as session:
            return self._receives(await session.info())

    def _receives(self, info: dict[str, str]) -> bool:
        follows = info["role"] == "slave" and (info["master_host"], int(info["master_port"])) == self.upstream[1:]
        is_copying = info.get("master_sync_read_bytes", "0") != "0" or info["loading"] != "0"
        return follows and (info["master_link_status"] == "up" or (is_copying and not self.ends_with_the_copy))

    async def _apply(self, guard: Guard) -> None:
        instance = self.instance
        async with connected(instance.local) as session:
            info = await session.info()
            if info["role"] != "slave":
                raise ActionError(f"cannot follow {self.upstream.node}: the local Redis is a primary")
            if not self._receives(info):
                await guard.step("follow")
                await session.do("REPLICAOF", *NOBODY)  # changing the credentials during a handshake would hang it for repl-timeout
                if instance.replication.password is not None:
                    login = ("masteruser", instance.replication.user, "masterauth", instance.replication.password)
                    await session.do("CONFIG", "SET", *login)
                # Otherwise it is unresponsive while it discards a large data set for a full synchronisation.
                lazily = ("replica-lazy-flush", "yes")
                await session.do("CONFIG", "SET", "replica-read-only", "yes", TITLE, PLAIN_TITLE, *lazily)
                await session.do("REPLICAOF", self.upstream.host, self.upstream.port)
            await _note_standby(instance)
            async with guard.patience.lasts():
                await until(self.is_done)
            with contextlib.suppress(RedisRefused):  # It is loading, or only the agent may write the file. The file is sealed either way.
                await session.do("CONFIG", "REWRITE")

    def lateness(self) -> str:
        return f"the replication link to {self.upstream.node} is still down. See the Redis log"


class Copy(Follow):
    """Follow for a diverged replica: its data is replaced by the upstream's. Done when that data is loaded."""

    ends_with_the_copy = True

    def __init__(self, instance: RedisInstance, upstream: Upstream) -> None:
        super().__init__(instance, upstream)
        self.timeout_s = instance.rejoin_timeout_s
        self.progress = ("preparing", 0, 0)
        """The current phase, with the bytes that are done and their total (0 if unknown)."""

    def _receives(self, info: dict[str, str]) -> bool:
        if "loading_loaded_bytes" in info:
            self.progress = "loading", int(info["loading_loaded_bytes"]), int(info["loading_total_bytes"])
        elif info.get("master_sync_in_progress") == "1":
            self.progress = "copying", int(info.get("master_sync_read_bytes", 0)), max(0, int(info.get("master_sync_total_bytes", 0)))
        return super()._receives(info)


async def needs_restart_to_copy(instance: RedisInstance, upstream: Address) -> bool:
    """Return whether a running replica would keep its data after REPLICAOF `upstream`, or does not respond at all.

    Redis has no command that requests a full synchronisation. It does one only if it cannot continue its own history.
    """
    own = await _info_of(instance.local, instance.query_timeout_s)
    if own is None:
        return True
    if own["role"] != "slave" or own["master_sync_in_progress"] != "0":
        return False
    is_connected = own["master_link_status"] == "up" and (own["master_host"], int(own["master_port"])) == (upstream.host, upstream.port)
    if is_connected or own["loading"] != "0":
        return True
    leader = await _info_of(upstream, instance.query_timeout_s)
    if leader is None:
        return False
    has_previous_id = own["master_replid"] == leader["master_replid2"]
    is_before_switch = has_previous_id and int(own["master_repl_offset"]) < int(leader["second_repl_offset"])
    return is_before_switch or own["master_replid"] == leader["master_replid"]


async def require_primary(instance: RedisInstance, node: str, upstream: Address) -> None:
    """Raise ActionError unless `upstream` is a primary that accepts the replication login."""
    try:
        async with asyncio.timeout(instance.query_timeout_s):
            async with connected(upstream) as session:
                if (await session.info())["role"] != "master":
                    raise ActionError(f"{node} is not a primary, so the data of this member is kept")
            if instance.replication.password is not None:  # else the replica uses the login in its own configuration file
                async with connected(replace(upstream, login=instance.replication)):
                    return
    except TimeoutError:
        raise ActionTimeout(f"{upstream} did not respond within {instance.query_timeout_s:g} s") from None


async def _info_of(address: Address, timeout_s: float) -> dict[str, str] | None:
    with contextlib.suppress(ActionError, TimeoutError):
        async with asyncio.timeout(timeout_s), connected(address) as session:
            return await session.info()
    return None


class Promote(RedisAction[Line]):
    """Promote the server and seal it, on the group's next timeline. On a primary, only the missing steps are completed.

    Everything that a disk can delay happens before it accepts writes, because a late promotion kills the server and loses its unsaved data.
    """

    def __init__(self, instance: RedisInstance, timeline: int) -> None:
        super().__init__(instance)
        self.timeout_s = instance.promote_timeout_s
        self._timeline = timeline
        self._requested = False

    async def apply(self, guard: Guard) -> Line:
        """Promote the server, and kill it if the action fails after the promotion was requested. Nothing else would correct that."""
        try:
            return await super().apply(guard)
        except ActionError:
            if self._requested:
                await self._kill(UNDO_BUDGET_S)
            raise

    async def _apply(self, guard: Guard) -> Line:
        instance = self.instance
        await guard.step("seal")
        await asyncio.to_thread(files.seal, instance.config_file)  # this also removes any former leader from the file
        async with connected(instance.local) as session:
            info = await session.info()
            line = await published(session)
            if info["role"] != "master":
                await guard.step("promote")
                line = await self._promote(session, info, guard)
            if line is None:  # it was promoted without publishing a timeline
                line = await self._begin_timeline(session, info["master_replid2"], int(info["second_repl_offset"]) - 1)
            line = await self._note_id(session, line)
        guard.permit()
        return line

    async def _promote(self, session: RedisSession, info: dict[str, str], guard: Guard) -> Line:
        server = find_server(self.instance.data_dir)
        if server is None or server.pid != int(info["process_id"]):
            raise ActionError(f"cannot promote Redis: the server that responds is not the one running in {self.instance.data_dir}")
        if info["loading"] != "0" or (info["master_host"], int(info["master_port"])) != NOBODY:
            raise ActionError("cannot promote Redis: it is still replicating or loading its dataset")
        needed = self.instance.min_replicas
        lag_s = self.instance.min_replicas_max_lag_s
        own_fence = () if needed is None else ("min-replicas-to-write", needed, "min-replicas-max-lag", lag_s)
        await session.do("CONFIG", "SET", *own_fence, "repl-backlog-ttl", 0)
        # Without persistence, a restart would load an old snapshot as if it were current.
        if info["aof_enabled"] == "0" and not await setting(session, "save"):
            await asyncio.to_thread(files.put_aside, self.instance.data_dir / await setting(session, "dbfilename"))
        line = await self._begin_timeline(session, info["master_replid"], int(info["master_repl_offset"]))
        await asyncio.to_thread(files.note_role, self.instance.data_dir, files.LEADER, server)
        guard.permit()
        self._requested = True
        await session.do("REPLICAOF", "NO", "ONE")
        guard.permit()
        self.goes_on()  # It now accepts writes. The remaining steps have their own limits and must not make the action time out.
        return line

    async def _begin_timeline(self, session: RedisSession, parent_id: str, end: int) -> Line:
        """Publish the timeline that the server will write as primary. The title is ignored while it is still a replica."""
        instance = self.instance
        known = {each.replication_id: each.timeline for each in await asyncio.to_thread(files.read_history, instance.data_dir)}
        parent = known.get(parent_id, 0)
        if not parent and (date := await asyncio.to_thread(last_date, instance.config_file, instance.data_dir)) is not None:
            parent = date.timeline
            end = date.offset
        line = Line("", self._timeline, parent, max(1, end))
        await publish(session, line)
        return line

    async def _note_id(self, session: RedisSession, line: Line) -> Line:
        """Return the entry with the replication ID that Redis chose, and record it.

        If the server does not respond in time, the entry is returned unchanged; the next status poll reads the ID.
        """
        with contextlib.suppress(ActionError, TimeoutError):
            async with asyncio.timeout(REMEMBER_S):
                line = line._replace(replication_id=(await session.info())["master_replid"])
            await remember(self.instance.data_dir, line)
        return line
