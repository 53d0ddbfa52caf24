"""Promote a Redis replica, and set or remove its upstream.

Promote is the only code in quorate that makes Redis accept writes: REPLICAOF NO ONE, in memory only, after the file has been sealed.
Follow writes the upstream to the file, so that a restarted replica continues to replicate. Neither runs CONFIG REWRITE, which would write
the primary role to disk, and undo the edits that wait for a restart.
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
from actions.instance_process import POLL_S
from actions.redis import files
from actions.redis.action import RedisAction
from actions.redis.aof_position import last_position
from actions.redis.files import HistoryEntry
from actions.redis.instance import NO_UPSTREAM, Address, RedisInstance, Upstream
from actions.redis.process import find_server
from actions.redis.session import RedisSession, connected
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread

TITLE_SETTING = "proc-title-template"
PLAIN_TITLE = "{title} {listen-addr} {server-mode}"
UNDO_BUDGET_S = 1.0
RECORD_TIMEOUT_S = 0.5
_TITLE_TIMELINE = re.compile(r" timeline=(\d+) from=(\d+)/(\d+)$")


async def publish_timeline(session: RedisSession, entry: HistoryEntry) -> None:
    """Publish a primary's timeline in its process title.

    The replication ID is left out, because Redis changes it with the first replica.
    """
    await session.execute("CONFIG", "SET", TITLE_SETTING, f"{PLAIN_TITLE} timeline={entry.timeline} from={entry.parent}/{entry.switch}")


async def try_record_entry(data_dir: Path, entry: HistoryEntry) -> None:
    """Record the history entry if the disk responds in time. Failure is harmless: the next status poll records it instead."""
    with contextlib.suppress(OSError, TimeoutError):
        async with asyncio.timeout(RECORD_TIMEOUT_S):
            await in_thread(files.record_history_entry, data_dir, entry)


async def read_setting(session: RedisSession, name: str) -> str:
    """Return a setting of the running server, or an empty string if it is not set or may not be read."""
    reply = await session.execute("CONFIG", "GET", name)
    return str(reply[1]) if isinstance(reply, list) and len(reply) > 1 else ""


async def read_published_timeline(session: RedisSession) -> HistoryEntry | None:
    """Return the server's current replication ID with its published timeline, or None if it is not a primary or has published none."""
    match = _TITLE_TIMELINE.search(await read_setting(session, TITLE_SETTING))
    info = await session.info()
    if match is None or info["role"] != "master":
        return None
    return HistoryEntry(info["master_replid"], int(match[1]), int(match[2]), int(match[3]))


async def query_timeline(address: Address, timeout_s: float) -> HistoryEntry | None:
    """Like `read_published_timeline`, for another member's server. Raises ActionError."""
    try:
        async with asyncio.timeout(timeout_s), connected(address) as session:
            return await read_published_timeline(session)
    except TimeoutError:
        raise ActionTimeout(f"{address} did not respond within {timeout_s:g} s") from None


async def _record_standby_role(instance: RedisInstance) -> None:
    server = await in_thread(find_server, instance.data_dir)
    if server is not None:
        await in_thread(files.record_role, instance.data_dir, files.STANDBY, server)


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
            await session.execute("CONFIG", "SET", "replica-read-only", "yes")
            await session.execute("REPLICAOF", *NO_UPSTREAM)
            await _record_standby_role(self.instance)
            return int((await session.info())["master_repl_offset"])


class Follow(RedisAction[None]):
    """Replicate from `upstream`. Done when the link is up, or a full synchronisation is in progress, which Redis completes by itself."""

    waits_for_full_sync = False

    def __init__(self, instance: RedisInstance, upstream: Upstream) -> None:
        super().__init__(instance)
        self.upstream = upstream
        self.timeout_s = instance.follow_timeout_s

    async def is_done(self) -> bool:
        async with connected(self.instance.local) as session:
            return self._is_replicating(await session.info())

    def _is_replicating(self, info: dict[str, str]) -> bool:
        has_upstream = info["role"] == "slave" and (info["master_host"], int(info["master_port"])) == self.upstream[1:]
        is_copying = info.get("master_sync_read_bytes", "0") != "0" or info["loading"] != "0"
        return has_upstream and (info["master_link_status"] == "up" or (is_copying and not self.waits_for_full_sync))

    async def _apply(self, guard: Guard) -> None:
        instance = self.instance
        async with connected(instance.local) as session:
            info = await session.info()
            if info["role"] != "slave":
                raise ActionError(f"cannot follow {self.upstream.node}: the local Redis is a primary")
            if not self._is_replicating(info):
                await guard.step("follow")
                await session.execute(
                    "REPLICAOF", *NO_UPSTREAM
                )  # changing the credentials during a handshake would hang it for repl-timeout
                if instance.replication.password is not None:
                    login = ("masteruser", instance.replication.user, "masterauth", instance.replication.password)
                    await session.execute("CONFIG", "SET", *login)
                # Otherwise it is unresponsive while it discards a large data set for a full synchronisation.
                lazy_flush = ("replica-lazy-flush", "yes")
                await session.execute("CONFIG", "SET", "replica-read-only", "yes", TITLE_SETTING, PLAIN_TITLE, *lazy_flush)
                await session.execute("REPLICAOF", self.upstream.host, self.upstream.port)
            await _record_standby_role(instance)
            async with guard.wait.scope():
                await Polling(None, POLL_S).until(self.is_done)
        with contextlib.suppress(ActionError, OSError):  # the file is sealed either way
            await in_thread(files.save_upstream, instance.config_file, self.upstream.host, self.upstream.port, instance.replication)

    def timeout_reason(self) -> str:
        return f"the replication link to {self.upstream.node} is still down. See the Redis log"


class Copy(Follow):
    """Follow for a diverged replica: its data is replaced by the upstream's. Done when that data is loaded."""

    waits_for_full_sync = True

    def __init__(self, instance: RedisInstance, upstream: Upstream) -> None:
        super().__init__(instance, upstream)
        self.timeout_s = instance.rejoin_timeout_s
        self.progress = ("preparing", 0, 0)
        """The current phase, with the bytes that are done and their total (0 if unknown)."""
        self._most_bytes: dict[str, int] = {}

    def _is_replicating(self, info: dict[str, str]) -> bool:
        if "loading_loaded_bytes" in info:
            self.progress = "loading", int(info["loading_loaded_bytes"]), int(info["loading_total_bytes"])
        elif info.get("master_sync_in_progress") == "1":
            self.progress = "copying", int(info.get("master_sync_read_bytes", 0)), max(0, int(info.get("master_sync_total_bytes", 0)))
        phase, done_bytes, _ = self.progress
        if done_bytes > self._most_bytes.get(phase, 0):  # a transfer that keeps restarting is no progress
            self._most_bytes[phase] = done_bytes
            self.extend_deadline()
        return super()._is_replicating(info)


async def needs_restart_to_copy(instance: RedisInstance, upstream: Address) -> bool:
    """Return whether a running replica would keep its data after REPLICAOF `upstream`, or does not respond at all.

    Redis has no command that requests a full synchronisation. It does one only if it cannot continue its own history.
    """
    local = await _info_of(instance.local, instance.query_timeout_s)
    if local is None:
        return True
    if local["role"] != "slave" or local["master_sync_in_progress"] != "0":
        return False
    is_connected = local["master_link_status"] == "up" and (local["master_host"], int(local["master_port"])) == (
        upstream.host,
        upstream.port,
    )
    if is_connected or local["loading"] != "0":
        return True
    leader = await _info_of(upstream, instance.query_timeout_s)
    if leader is None:
        return False
    has_previous_id = local["master_replid"] == leader["master_replid2"]
    is_before_switch = has_previous_id and int(local["master_repl_offset"]) < int(leader["second_repl_offset"])
    return is_before_switch or local["master_replid"] == leader["master_replid"]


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


class Promote(RedisAction[HistoryEntry]):
    """Promote the server and seal it, on the group's next timeline. On a primary, only the missing steps are completed.

    Everything that a disk can delay happens before it accepts writes, because a late promotion kills the server and loses its unsaved data.
    """

    def __init__(self, instance: RedisInstance, timeline: int) -> None:
        super().__init__(instance)
        self.timeout_s = instance.promote_timeout_s
        self._timeline = timeline
        self._is_requested = False

    async def apply(self, guard: Guard) -> HistoryEntry:
        """Promote the server, and kill it if the action fails after the promotion was requested. Nothing else would correct that."""
        try:
            return await super().apply(guard)
        except ActionError:
            if self._is_requested:
                await self._kill(UNDO_BUDGET_S)
            raise

    async def _apply(self, guard: Guard) -> HistoryEntry:
        instance = self.instance
        await guard.step("seal")
        await in_thread(files.seal, instance.config_file)  # this also removes any former leader from the file
        async with connected(instance.local) as session:
            info = await session.info()
            entry = await read_published_timeline(session)
            if info["role"] != "master":
                await guard.step("promote")
                entry = await self._promote(session, info, guard)
            if entry is None:  # it was promoted without publishing a timeline
                entry = await self._begin_timeline(session, info["master_replid2"], int(info["second_repl_offset"]) - 1)
            entry = await self._record_replication_id(session, entry)
        guard.permit()
        return entry

    async def _promote(self, session: RedisSession, info: dict[str, str], guard: Guard) -> HistoryEntry:
        server = await in_thread(find_server, self.instance.data_dir)
        if server is None or server.pid != int(info["process_id"]):
            raise ActionError(f"cannot promote Redis: the server that responds is not the one running in {self.instance.data_dir}")
        if info["loading"] != "0" or (info["master_host"], int(info["master_port"])) != NO_UPSTREAM:
            raise ActionError("cannot promote Redis: it is still replicating or loading its dataset")
        min_replicas = self.instance.min_replicas
        lag_s = self.instance.min_replicas_max_lag_s
        min_replicas_settings = () if min_replicas is None else ("min-replicas-to-write", min_replicas, "min-replicas-max-lag", lag_s)
        await session.execute("CONFIG", "SET", *min_replicas_settings, "repl-backlog-ttl", 0)
        # Without persistence, a restart would load an old snapshot as if it were current.
        if info["aof_enabled"] == "0" and not await read_setting(session, "save"):
            await in_thread(files.set_snapshot_aside, self.instance.data_dir / await read_setting(session, "dbfilename"))
        entry = await self._begin_timeline(session, info["master_replid"], int(info["master_repl_offset"]))
        await in_thread(files.record_role, self.instance.data_dir, files.LEADER, server)
        guard.permit()
        self._is_requested = True
        await session.execute("REPLICAOF", "NO", "ONE")
        guard.permit()
        self.extend_deadline()  # It now accepts writes. The remaining steps have their own limits and must not make the action time out.
        return entry

    async def _begin_timeline(self, session: RedisSession, parent_id: str, switch_offset: int) -> HistoryEntry:
        """Publish the timeline that the server will write as primary. The title is ignored while it is still a replica."""
        instance = self.instance
        timelines = {
            known_entry.replication_id: known_entry.timeline for known_entry in await in_thread(files.read_history, instance.data_dir)
        }
        parent = timelines.get(parent_id, 0)
        if not parent and (position := await in_thread(last_position, instance.config_file, instance.data_dir)) is not None:
            parent = position.timeline
            switch_offset = position.offset
        entry = HistoryEntry("", self._timeline, parent, max(1, switch_offset))
        await publish_timeline(session, entry)
        return entry

    async def _record_replication_id(self, session: RedisSession, entry: HistoryEntry) -> HistoryEntry:
        """Return the entry with the replication ID that Redis chose, and record it.

        If the server does not respond in time, the entry is returned unchanged; the next status poll reads the ID.
        """
        with contextlib.suppress(ActionError, TimeoutError):
            async with asyncio.timeout(RECORD_TIMEOUT_S):
                entry = entry._replace(replication_id=(await session.info())["master_replid"])
            await try_record_entry(self.instance.data_dir, entry)
        return entry
