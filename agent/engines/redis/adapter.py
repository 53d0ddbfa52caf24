"""The Redis adapter: implements engines/contract.py with the status reader and the actions in actions/redis."""

from __future__ import annotations

import asyncio
import contextlib
import math
import shutil
import ssl
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from actions.base import ActionAbandoned, ActionError, CancellableWait, Guard
from actions.redis import files
from actions.redis.diverged_files import keep_files
from actions.redis.files import Line
from actions.redis.instance import LOOPBACK, NOBODY, Address, RedisInstance, Upstream
from actions.redis.lifecycle import DoesNotStart, Fence, Seal, Start, StartAnew, Stop
from actions.redis.process import find_server, noted_process, program_in
from actions.redis.replication import Copy, Follow, Promote, StopReceiving, ask_timeline, needs_restart_to_copy, remember, require_primary
from actions.redis.session import connected
from agent.configuration.engine_section import redis_of
from agent.configuration.model import Configuration
from agent.configuration.redis_tls import redis_context
from agent.decision.command import RejoinMode
from agent.decision.lease import Position, Promotion
from agent.decision.view import Inventory, RebuildProgress, ServiceState, ServiceView
from agent.engines.instances import log_of, login_of, upstream_of
from agent.engines.redis.inventory import read_inventory
from agent.engines.redis.reader import RedisReader, server_of
from agent.toolkit.background_poller import BackgroundPoller
from agent.toolkit.clock import SystemClock
from agent.watchdog.deadline import Kind
from checks.network import ProbeFailed, Reason
from checks.redis.asking import Server, ask
from checks.redis.facts import LinkFacts, RedisFacts, Role, parse_info

SHORTEST_LAG_S = 2
"""The lowest min-replicas-max-lag. Redis counts whole seconds, and replicas acknowledge once a second."""
LEARN_S = 0.5
"""How long to wait for another member's server to report the timeline of its replication ID."""
LOOK_S = 0.5
"""How often the leader is polled during a full synchronisation."""
GONE = frozenset({Reason.REFUSED, Reason.UNREACHABLE, Reason.NO_ROUTE, Reason.TIMEOUT})
"""Connection failures that mean that the server will send no more data."""


class Copied(NamedTuple):
    """The leader's timeline when this replica began to replicate from it, with the replica's process and replication ID then."""

    life: tuple[int, int] | None
    own_id: str
    upstream: Upstream
    line: Line

    def line_of(self, replication_id: str, link: LinkFacts, life: tuple[int, int] | None) -> Line | None:
        """Return the leader's timeline for the replication ID that came with its data.

        Return None if the ID is still the previous one, the upstream is another server, or this server has restarted since.
        """
        is_its = (link.host, link.port) in (self.upstream[1:], NOBODY) and replication_id != self.own_id and life == self.life
        return self.line._replace(replication_id=replication_id) if is_its else None


class RedisAdapter:
    """Controls the local Redis instance.

    `upstreams` are the other members, and `monitor_addresses` are the same servers with the `monitor` login.
    """

    guarded_as = Kind.NOTED

    def __init__(
        self,
        instance: RedisInstance,
        upstreams: Mapping[str, Upstream],
        observed: Mapping[str, Address],
        fence_budget_s: float,
        peer_key_file: Path | None = None,
    ) -> None:
        self._instance = instance
        self.data_dir = instance.data_dir
        self._upstreams = upstreams
        self._observed = {(address.host, address.port): address for address in observed.values()}
        self._fence_budget_s = fence_budget_s
        self._is_promoting = False
        self._copied: Copied | None = None
        self._copying: Copy | None = None
        nodes = {(upstream.host, upstream.port): name for name, upstream in upstreams.items()}
        self._reader = RedisReader(instance, nodes, self._learn)
        self._peer_key_file = peer_key_file
        self._inventory: Inventory | None = None
        self._survey = BackgroundPoller((self._read_inventory,), SystemClock())

    @property
    def owner_uid(self) -> int:
        return self._instance.owner_uid

    # ------------------------------------------------------------------ status

    async def read(self, timeout_s: float) -> ServiceView:
        seen = await self._reader.read(timeout_s)
        if seen.state is ServiceState.STANDBY and not self._is_promoting:
            self._note_stranger()
        if seen.state in (ServiceState.PRIMARY, ServiceState.STANDBY):
            self._survey.finding()
            seen = replace(seen, inventory=self._inventory)
        return seen if self._copying is None else replace(seen, rebuild=RebuildProgress(*self._copying.progress))

    async def _read_inventory(self) -> str:
        self._inventory = await read_inventory(self._instance.local, self._peer_key_file)
        return ""

    def _note_stranger(self) -> None:
        """Record the role of a replica that the agent did not start, so that the watchdog knows that it is a replica.

        This does not await, because no promotion may happen in between.
        """
        life = find_server(self.data_dir)
        if life is not None and life != noted_process(self.data_dir):
            with contextlib.suppress(OSError):
                files.note_role(self.data_dir, files.STANDBY, life)

    def main_pid(self) -> int | None:
        life = find_server(self.data_dir)
        return None if life is None else life.pid

    async def _learn(self, facts: RedisFacts) -> Line | None:
        """Return the timeline of the server's replication ID, from the local history file or else from the master.

        The master may be this server or another member's.
        """
        lines = {line.replication_id: line for line in await asyncio.to_thread(files.read_history, self.data_dir)}
        line = lines.get(facts.replication_id) or await self._ask_master(facts)
        if line is None and self._copied is not None and facts.link is not None:
            line = self._copied.line_of(facts.replication_id, facts.link, find_server(self.data_dir))  # the leader died just after the sync
        if line is not None and line.replication_id not in lines:
            await remember(self.data_dir, line)
        return line

    async def _ask_master(self, facts: RedisFacts) -> Line | None:
        address = self._who_knows(facts)
        with contextlib.suppress(ActionError):
            said = None if address is None else await ask_timeline(address, LEARN_S)
            return said if said is not None and said.replication_id == facts.replication_id else None
        return None

    def _who_knows(self, facts: RedisFacts) -> Address | None:
        if facts.role is Role.MASTER:
            return self._instance.local
        return None if facts.link is None or not facts.link.is_up else self._observed.get((facts.link.host, facts.link.port))

    # ------------------------------------------------------------------ actions

    async def start(self, guard: Guard) -> None:
        try:
            await Start(self._instance).apply(guard)
        except DoesNotStart as failed:
            self._reader.fault = str(failed)
            raise

    async def stop(self, guard: Guard) -> Position | None:
        return await self._stop(Stop(self._instance, self._observed.values()), guard)

    async def save_and_stop(self, guard: Guard) -> Position | None:
        return await self._stop(Stop(self._instance, self._observed.values(), must_save=True), guard)

    async def _stop(self, action: Stop, guard: Guard) -> Position | None:
        seen = await self.read(self._instance.query_timeout_s)
        before = seen.position
        offset = await action.apply(guard)
        ended_at = self._reader.ended_at = None if offset is None or before is None else replace(before, lsn=max(before.lsn, offset))
        if ended_at is not None and ended_at.timeline and seen.state is ServiceState.PRIMARY and not seen.is_reloaded:
            await self._reader.note_end(ended_at)
        return ended_at

    async def fence(self, guard: Guard) -> None:
        await Fence(self._instance, self._fence_budget_s).apply(guard)

    async def stop_receiving(self, guard: Guard) -> Position:
        offset = await StopReceiving(self._instance).apply(guard)
        seen = (await self.read(self._instance.query_timeout_s)).position
        return seen or Position(0, offset)

    async def follow(self, leader: str, guard: Guard) -> None:
        await self._receive(Follow(self._instance, upstream_of(self._upstreams, leader)), guard)

    async def keep_files(self) -> Path | None:
        return await asyncio.to_thread(keep_files, self._instance)

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        del mode  # every mode is a full synchronisation
        self._copying = Copy(self._instance, upstream_of(self._upstreams, leader))
        try:
            has_restarted = await self._stop_for_copy(self._copying.upstream, guard)
            if find_server(self.data_dir) is None:
                await StartAnew(self._instance).apply(guard)
            await self._copy(self._copying, guard)
            if has_restarted:  # its old files were set aside until the copy was complete
                await asyncio.to_thread(shutil.rmtree, self.data_dir / files.UNLOADABLE, ignore_errors=True)
        finally:
            self._copying = None

    async def _stop_for_copy(self, leader: Upstream, guard: Guard) -> bool:
        """Stop a replica that would not accept a full synchronisation without a restart. Return whether it was stopped."""
        address = self._observed[leader[1:]]
        if find_server(self.data_dir) is None or not await needs_restart_to_copy(self._instance, address):
            return False
        await require_primary(self._instance, leader.node, address)
        try:
            await Stop(self._instance, must_save=True).apply(guard)
        except ActionError:  # it does not respond, or cannot save
            await self.fence(guard)
        return True

    async def _copy(self, action: Copy, guard: Guard) -> None:
        patience = CancellableWait()
        looks = asyncio.create_task(self._end_in_vain(action.upstream, patience), name=f"the copy of {action.upstream.node}")
        try:
            await self._receive(action, replace(guard, patience=patience))
        except ActionAbandoned as left:
            raise ActionError(f"the full synchronisation was abandoned: {left}") from None
        finally:
            looks.cancel()

    async def _end_in_vain(self, leader: Upstream, patience: CancellableWait) -> None:
        """Cancel the wait for a full synchronisation when the leader is gone.

        Redis itself would keep retrying, and this replica cannot be promoted until the synchronisation ends.
        """
        server = server_of(self._observed[leader[1:]])
        while not (why := await _why_gone(server, leader.node, self._instance.follow_timeout_s)):  # noqa: ASYNC110 (another host)
            await asyncio.sleep(LOOK_S)
        patience.end(why)

    async def _receive(self, action: Follow, guard: Guard) -> None:
        """Start to replicate. The leader's timeline is queried first, because the leader may die right after it has sent its data."""
        address = self._observed[action.upstream[1:]]
        with contextlib.suppress(ActionError, ProbeFailed, ValueError, KeyError):
            said = await ask_timeline(address, LEARN_S)
            life = find_server(self.data_dir)
            own = parse_info(await self._reader.info(LEARN_S)).replication_id
            self._copied = None if said is None else Copied(life, own, action.upstream, said)
        await action.apply(guard)

    async def promote(self, sync_names: tuple[str, ...] | None, known: tuple[Promotion, ...], guard: Guard) -> None:
        del sync_names  # always empty: Redis acknowledges a write before any replica has it
        before = (await self.read(self._instance.query_timeout_s)).position or Position(0, 0)
        action = Promote(self._instance, max([before.timeline, *(p.timeline for p in known)]) + 1)
        self._is_promoting = True
        try:
            await action.apply(guard)
        finally:
            self._is_promoting = False

    async def disconnect_clients(self, older_than_s: float) -> int:
        """Disconnect all normal clients, because CLIENT KILL can select by age only from Redis 7.4 on. Subscribers and replicas stay."""
        del older_than_s
        try:
            async with asyncio.timeout(self._instance.query_timeout_s), connected(self._instance.local) as session:
                return int(str(await session.do("CLIENT", "KILL", "TYPE", "normal")))
        except TimeoutError:
            raise ActionError("timed out disconnecting the clients of Redis") from None

    async def seal(self, guard: Guard) -> None:
        await Seal(self._instance).apply(guard)

    async def unseal(self, guard: Guard) -> None:
        """Do nothing. This is never called, because Redis does not keep all of its data in a crash."""

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        del guard
        if names:
            raise ActionError("Redis does not support synchronous replication: it acknowledges a write before any replica has it")

    async def close(self) -> None:
        await self._survey.close()
        await self._reader.close()


async def _why_gone(server: Server, name: str, timeout_s: float) -> str:
    """Return why this server can no longer be replicated from, or "" if it can or that is unknown (it may be at maxclients)."""
    try:
        role = parse_info(await ask(server, timeout_s, "INFO")).role
    except ProbeFailed as failed:
        return failed.failure.sentence if failed.failure.reason in GONE else ""
    except (ValueError, KeyError):
        return ""
    return "" if role is Role.MASTER else f"{name} is no longer the primary"


def redis_service(configuration: Configuration, group: str, node: str) -> RedisAdapter:
    """Build the adapter of the instance that `node` runs for `group`."""
    section = configuration.groups[group]
    instance = redis_instance(configuration, group, node)
    upstreams = {}
    observed = {}
    for name in section.members:
        if name != node:
            observed[name] = address_of(configuration, group, name, instance.local.tls)
            upstreams[name] = Upstream(name, observed[name].host, observed[name].port)
    return RedisAdapter(instance, upstreams, observed, section.lease.fence_budget, configuration.api.peer_key_file)


def redis_instance(configuration: Configuration, group: str, node: str) -> RedisInstance:
    section = configuration.groups[group]
    own = redis_of(section, node)
    return RedisInstance(
        node=node,
        data_dir=own.data_dir,
        config_file=own.config_file,
        local=Address(LOOPBACK, own.port, login_of(own.admin), own.socket, redis_context(own)),
        log_file=log_of(own.data_dir),
        program=program_in(own.bin_dir, own.control),
        os_user=own.os_user,
        replication=login_of(own.replication),
        min_replicas=own.min_replicas_to_write,
        min_replicas_max_lag_s=max(SHORTEST_LAG_S, math.ceil(section.lease.ttl)),
        start_timeout_s=own.start_timeout,
        stop_timeout_s=own.stop_timeout,
        rejoin_timeout_s=own.rejoin_timeout,
    )


def address_of(configuration: Configuration, group: str, name: str, tls: ssl.SSLContext | None) -> Address:
    """Return a member's network address with the `monitor` login."""
    member = redis_of(configuration.groups[group], name)
    return Address(configuration.nodes[name].address, member.port, login_of(member.monitor), None, tls)
