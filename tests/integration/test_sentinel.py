"""Tests with real Redis servers and Sentinels of what the agents' loops observe and where they route clients.

The VIP is a fake that records which node holds it and when. test_sentinel_vip.py tests the same with a real VIP between hosts.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import structlog

from actions.base import Guard, Lifetime
from agent.configuration.loader import parse
from agent.decision.command import HookRole, IntentOutcome
from agent.decision.event_kind import EventKind
from agent.decision.situation import SentinelSituation
from agent.decision.view import IntentKind
from agent.engines.parts import build_sentinel_loop
from agent.engines.sentinel import watch
from agent.engines.sentinel.loop import SentinelLoop
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import StateDirectory, Writer
from agent.reporting.events import EventLog
from agent.routing.hooks import HookSpec
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationRefused
from tests.polling import PATIENCE_S, eventually_async, holds_async
from tests.servers.redis import RedisServer
from tests.servers.sentinel import MASTER, SentinelGroup

pytestmark = pytest.mark.slow

FILE = """
coordination: {{local: {{path: /nowhere}}}}
nodes: {{n0: {{api: "127.0.0.1:1"}}, n1: {{api: "127.0.0.1:2"}}, n2: {{api: "127.0.0.1:3"}}, eye: {{api: "127.0.0.1:4"}}}}
groups:
  cache:
    engine: sentinel
    members: {{n0: {{port: {0}}}, n1: {{port: {1}}}, n2: {{port: {2}}}}}
    witnesses: [eye]
    sentinel: {{sentinels: {sentinels}, every: 500ms, hold: 5s}}
"""


@dataclass
class Wire:
    """The shared state of a fake VIP. A node that assigns it holds it until it removes it or its lifetime expires."""

    until_s: dict[str, float] = field(default_factory=dict)
    raised: list[tuple[str, float]] = field(default_factory=list)

    @property
    def holders(self) -> list[str]:
        return [node for node, until_s in self.until_s.items() if until_s > time.monotonic()]


@dataclass
class Pointer:
    """One node's handle on the fake VIP."""

    wire: Wire
    node: str
    name: str = "wire"
    address: str | None = None

    async def is_present(self) -> bool:
        return self.node in self.wire.holders

    async def probe_conflict(self) -> str | None:
        return next((node for node in self.wire.holders if node != self.node), None)

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        guard.permit()
        self.wire.raised.append((self.node, time.monotonic()))
        await self.renew(lifetime)

    async def renew(self, lifetime: Lifetime) -> bool:
        left_s = lifetime()
        assert left_s is not None, "the VIP must expire by itself"
        self.wire.until_s[self.node] = time.monotonic() + left_s
        return True

    async def remove(self) -> None:
        self.wire.until_s.pop(self.node, None)

    async def announce(self) -> None:
        """Do nothing, because the fake network has no ARP caches."""


@dataclass
class Scene:
    """Redis servers, Sentinels, and one loop for each node."""

    redis: SentinelGroup
    wire: Wire
    loops: dict[str, SentinelLoop]
    audits: dict[str, EventLog]

    def told(self, kind: EventKind) -> list[str]:
        return [event.sentence for audit in self.audits.values() for event in audit.recent() if event.kind is kind]

    @property
    def leader(self) -> str:
        return f"n{self.redis.servers.index(self.redis.master)}"

    async def is_in(self, situation: SentinelSituation, node: str = "n0") -> None:
        loop = self.loops[node]
        await eventually_async(lambda: loop.verdict.situation is situation, 20, f"{situation.value}; {loop.verdict.sentence}")

    async def all_follow(self, leader: str) -> None:
        """Wait until all nodes follow this leader. Each node queries Sentinel itself, so they switch in any order."""
        await eventually_async(lambda: {loop.status().leader for loop in self.loops.values()} == {leader}, 20, f"all follow {leader}")


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Raise the timeout so that a slow Sentinel does not count as unreachable. Four nodes share this process on a busy machine."""
    monkeypatch.setattr(watch, "TIMEOUT_S", PATIENCE_S)


@pytest.fixture(scope="session")
def binary() -> Path:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    return require_part("Redis")


@asynccontextmanager
async def played(
    binary: Path, folder: Path, *, sentinels: int = 3, hooks: tuple[HookSpec, ...] = (), file: str = FILE
) -> AsyncIterator[Scene]:
    """Yield a settled environment: all Sentinels know each other, and the master holds the VIP."""
    with SentinelGroup(binary, sentinels=sentinels) as redis:
        await asyncio.to_thread(redis.start)
        names = [f"127.0.0.1:{sentinel.port}" for sentinel in redis.sentinels]
        configuration = parse(file.format(*(server.port for server in redis.servers), sentinels=names), "f.yaml", {})
        wire = Wire()
        clock = SystemClock()
        scene = Scene(redis, wire, {}, {})
        async with AsyncExitStack() as stack:
            for node in configuration.nodes:
                states = StateDirectory.open(folder / node, Writer("boot", "machine", "life"))
                stack.callback(states.close)
                audit = scene.audits[node] = EventLog(clock, structlog.get_logger())
                routes = (Pointer(wire, node),) if node != "eye" else ()
                memory = PersistentGroupState(states, "cache")
                loop = scene.loops[node] = build_sentinel_loop(configuration, "cache", node, clock, audit, memory, hooks, routes)
                await loop.start()
                stack.push_async_callback(loop.stop)
            await eventually_async(lambda: wire.holders == ["n0"], 20, "the master holds the VIP")
            await scene.all_follow("n0")
            yield scene
            assert [loop.failed for loop in scene.loops.values()] == [None] * 4


async def test_the_wire_follows_a_master_that_dies(binary: Path, tmp_path: Path) -> None:
    async with played(binary, tmp_path) as scene:
        await scene.is_in(SentinelSituation.AGREED, "eye")
        assert scene.loops["n0"].explain().heirs in (("n1", "n2"), ("n2", "n1"))
        assert scene.loops["n0"].serves().leader
        assert scene.loops["n1"].serves().replica
        scene.redis.servers[0].kill()
        await eventually_async(lambda: scene.wire.holders not in ([], ["n0"]), 20, "the VIP moves")
        assert scene.wire.holders == [scene.leader]
        await scene.all_follow(scene.leader)
        status = scene.loops["eye"].status()
        epoch = max(sentinel.epoch for sentinel in scene.redis.sentinels)
        assert (status.leader, status.engine, status.epoch) == (scene.leader, "sentinel", epoch)
        assert epoch > 0
        await eventually_async(lambda: len(scene.told(EventKind.LEADER_FOLLOWED)) == 2)
        assert scene.told(EventKind.LEADER_FOLLOWED)[-1].endswith("s after +switch-master") or scene.leader == "n0"


async def test_members_that_the_file_names_are_those_that_sentinel_numbers(binary: Path, tmp_path: Path) -> None:
    file = FILE.replace("{{port:", "{{address: localhost, port:")
    async with played(binary, tmp_path, file=file) as scene:
        await scene.is_in(SentinelSituation.AGREED)
        assert sorted(scene.loops["n0"].explain().heirs) == ["n1", "n2"]


async def test_an_operators_switchover_is_handed_to_sentinel_and_hooks_are_told(binary: Path, tmp_path: Path) -> None:
    said = tmp_path / "said"
    script = tmp_path / "hook"
    script.write_text(f'#!/bin/sh\necho "$QUORATE_NODE $QUORATE_ROLE $QUORATE_EPOCH" >> {said}\n')
    script.chmod(0o755)
    hooks = tuple(HookSpec(role, (str(script),), 5.0) for role in (HookRole.ELECTED, HookRole.DEFEATED))
    async with played(binary, tmp_path, hooks=hooks) as scene:
        eye = scene.loops["eye"]
        await scene.is_in(SentinelSituation.AGREED, "eye")
        await eventually_async(lambda: said.exists() and "n0 elected 0" in said.read_text())
        for refused in (eye.submit(IntentKind.PAUSE, None, "me", "x"), eye.submit(IntentKind.SWITCHOVER, "n1", "me", "x")):
            with pytest.raises(CoordinationRefused, match="Sentinel"):
                await refused
        identity = await eye.submit(IntentKind.SWITCHOVER, None, "me", "kernel update")
        ended = await eventually_async(lambda: (found := eye.intent(identity)) is not None and found.outcome is not None and found, 30)
        assert ended
        assert (ended.outcome, ended.who) == (IntentOutcome.DONE, "me")  # type: ignore[attr-defined]  # the result of eventually_async
        heir = scene.leader
        await eventually_async(lambda: scene.wire.holders == [heir], 5, "the VIP moves")
        wanted = {"n0 elected 0", "n0 defeated 0", f"{heir} elected 1"}
        await eventually_async(lambda: set(said.read_text().splitlines()) == wanted, 10, "each node's hooks report its new role")


async def test_sentinels_that_are_gone_take_nothing_away_and_refuse_a_switchover(binary: Path, tmp_path: Path) -> None:
    """Their hosts refuse connections, so there is no partition behind which they could have elected another master."""
    async with played(binary, tmp_path) as scene:
        await scene.is_in(SentinelSituation.AGREED, "eye")
        for sentinel in scene.redis.sentinels[1:]:
            sentinel.kill()
        await scene.is_in(SentinelSituation.UNHEARD, "eye")
        await holds_async(lambda: scene.wire.holders == ["n0"], 6, "longer than `hold`")
        assert "no replica" not in str(scene.loops["eye"].status().blocking)
        assert not scene.loops["eye"].status().failover_possible
        await eventually_async(lambda: "NOQUORUM" in (scene.redis.sentinels[0].said("SENTINEL", "CKQUORUM", MASTER) or ""))
        refusals = "refused the failover: NOQUORUM|master is unknown"  # the second message applies once `hold` has passed
        with pytest.raises(CoordinationRefused, match=refusals):
            await scene.loops["eye"].submit(IntentKind.SWITCHOVER, None, "me", "")
        scene.redis.sentinels[1].start()
        await scene.is_in(SentinelSituation.AGREED, "eye")


async def test_behind_a_silence_that_could_hide_a_failover_the_wire_falls(
    binary: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.undo()
    async with played(binary, tmp_path) as scene:
        await scene.is_in(SentinelSituation.AGREED, "n0")
        for sentinel in scene.redis.sentinels[1:]:
            sentinel.freeze()
        await eventually_async(lambda: scene.wire.holders == [], 10, "the VIP expires")
        await scene.is_in(SentinelSituation.UNHEARD)
        assert not scene.loops["n0"].serves().leader
        await eventually_async(lambda: scene.loops["n0"].verdict.choice is None)
        for sentinel in scene.redis.sentinels[1:]:
            sentinel.thaw()
        await eventually_async(lambda: scene.wire.holders == ["n0"], 10, "the VIP comes back")
        assert len(scene.told(EventKind.LEADER_CHANGED)) == len(scene.loops), "each node logged the unchanged master once"


async def test_a_sentinel_that_names_another_master_is_told_of_and_outvoted(binary: Path, tmp_path: Path) -> None:
    async with played(binary, tmp_path) as scene:
        await scene.is_in(SentinelSituation.AGREED, "eye")
        with RedisServer(binary) as stranger:
            stranger.start()
            odd = scene.redis.sentinels[2]
            odd.do("SENTINEL", "REMOVE", MASTER)
            odd.do("SENTINEL", "MONITOR", MASTER, "127.0.0.1", str(stranger.port), "1")
            await scene.is_in(SentinelSituation.DISAGREED, "eye")
            assert scene.wire.holders == ["n0"]
            (differs,) = [sentinel for sentinel in scene.loops["eye"].status().sentinels if not sentinel.agrees]
            assert differs.master == f"127.0.0.1:{stranger.port}"


async def test_an_even_number_is_told_of(binary: Path, tmp_path: Path) -> None:
    async with played(binary, tmp_path, sentinels=2) as scene:
        await scene.is_in(SentinelSituation.EVEN, "eye")
        assert scene.wire.holders == ["n0"]
