"""Tests with real Redis servers and Sentinels of what the agents' loops observe and where they route clients.

The VIP is a fake that records which node holds it and when. test_sentinel_vip.py tests the same with a real VIP between hosts.
"""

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
from agent.engines.sentinel import watch
from agent.engines.sentinel.loop import SentinelLoop
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import StateDirectory, Writer
from agent.reporting.events import EventLog
from agent.routing.hooks import HookSpec
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationRefused
from tests.polling import WAIT_LIMIT_S, eventually_async, holds_async
from tests.servers.redis import RedisServer
from tests.servers.sentinel import MASTER, SentinelGroup

pytestmark = pytest.mark.slow

CONFIG = """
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
class FakeNetwork:
    """The shared state of a fake VIP. A node that assigns it holds it until it removes it or its lifetime expires."""

    until_s: dict[str, float] = field(default_factory=dict)
    assignments: list[tuple[str, float]] = field(default_factory=list)

    @property
    def holders(self) -> list[str]:
        return [node for node, until_s in self.until_s.items() if until_s > time.monotonic()]


@dataclass
class FakeVip:
    """One node's handle on the fake VIP."""

    network: FakeNetwork
    node: str
    name: str = "wire"
    address: str | None = None

    async def is_present(self) -> bool:
        return self.node in self.network.holders

    async def probe_conflict(self) -> str | None:
        return next((node for node in self.network.holders if node != self.node), None)

    async def assign(self, guard: Guard, lifetime: Lifetime) -> None:
        guard.permit()
        self.network.assignments.append((self.node, time.monotonic()))
        await self.renew(lifetime)

    async def renew(self, lifetime: Lifetime) -> bool:
        remaining_s = lifetime()
        assert remaining_s is not None, "the VIP must expire by itself"
        self.network.until_s[self.node] = time.monotonic() + remaining_s
        return True

    async def remove(self) -> None:
        self.network.until_s.pop(self.node, None)

    async def announce(self) -> None:
        """Do nothing, because the fake network has no ARP caches."""


@dataclass
class Environment:
    """Redis servers, Sentinels, and one loop for each node."""

    redis: SentinelGroup
    network: FakeNetwork
    loops: dict[str, SentinelLoop]
    audits: dict[str, EventLog]

    def logged(self, kind: EventKind) -> list[str]:
        return [event.sentence for audit in self.audits.values() for event in audit.recent() if event.kind is kind]

    @property
    def leader(self) -> str:
        return f"n{self.redis.servers.index(self.redis.master)}"

    async def wait_for_situation(self, situation: SentinelSituation, node: str = "n0") -> None:
        loop = self.loops[node]
        await eventually_async(lambda: loop.verdict.situation is situation, 20, f"{situation.value}; {loop.verdict.sentence}")

    async def wait_for_leader(self, leader: str) -> None:
        """Wait until all nodes follow this leader. Each node queries Sentinel itself, so they switch in any order."""
        await eventually_async(lambda: {loop.status().leader for loop in self.loops.values()} == {leader}, 20, f"all follow {leader}")


@pytest.fixture(autouse=True)
def long_sentinel_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Raise the timeout so that a slow Sentinel does not count as unreachable. Four nodes share this process on a busy machine."""
    monkeypatch.setattr(watch, "TIMEOUT_S", WAIT_LIMIT_S)


@pytest.fixture(scope="session")
def server_binary() -> Path:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    return require_part("Redis")


@asynccontextmanager
async def running_environment(
    server_binary: Path, directory: Path, *, sentinels: int = 3, hooks: tuple[HookSpec, ...] = (), config: str = CONFIG
) -> AsyncIterator[Environment]:
    """Yield a settled environment: all Sentinels know each other, and the master holds the VIP."""
    with SentinelGroup(server_binary, sentinels=sentinels) as redis:
        await asyncio.to_thread(redis.start)
        names = [f"127.0.0.1:{sentinel.port}" for sentinel in redis.sentinels]
        configuration = parse(config.format(*(server.port for server in redis.servers), sentinels=names), "f.yaml", {})
        network = FakeNetwork()
        clock = SystemClock()
        env = Environment(redis, network, {}, {})
        async with AsyncExitStack() as stack:
            for node in configuration.nodes:
                states = StateDirectory.open(directory / node, Writer("boot", "machine", "life"))
                stack.callback(states.close)
                audit = env.audits[node] = EventLog(clock, structlog.get_logger())
                vips = (FakeVip(network, node),) if node != "eye" else ()
                persistent_state = PersistentGroupState(states, "cache")
                loop = env.loops[node] = SentinelLoop(configuration, "cache", node, clock, audit, persistent_state, hooks, vips)
                await loop.start()
                stack.push_async_callback(loop.stop)
            await eventually_async(lambda: network.holders == ["n0"], 20, "the master holds the VIP")
            await env.wait_for_leader("n0")
            yield env
            assert [loop.task_error for loop in env.loops.values()] == [None] * 4


async def test_vip_moves_to_the_new_master_after_a_crash(server_binary: Path, tmp_path: Path) -> None:
    async with running_environment(server_binary, tmp_path) as env:
        await env.wait_for_situation(SentinelSituation.AGREED, "eye")
        assert env.loops["n0"].explain().heirs in (("n1", "n2"), ("n2", "n1"))
        assert env.loops["n0"].serves().leader
        assert env.loops["n1"].serves().replica
        env.redis.servers[0].kill()
        await eventually_async(lambda: env.network.holders not in ([], ["n0"]), 20, "the VIP moves")
        assert env.network.holders == [env.leader]
        await env.wait_for_leader(env.leader)
        status = env.loops["eye"].status()
        epoch = max(sentinel.epoch for sentinel in env.redis.sentinels)
        assert (status.leader, status.engine, status.epoch) == (env.leader, "sentinel", epoch)
        assert epoch > 0
        await eventually_async(lambda: len(env.logged(EventKind.LEADER_FOLLOWED)) == 2)
        assert env.logged(EventKind.LEADER_FOLLOWED)[-1].endswith("s after +switch-master") or env.leader == "n0"


@pytest.mark.extended
async def test_members_configured_by_host_name_match_sentinels_ip_addresses(server_binary: Path, tmp_path: Path) -> None:
    config = CONFIG.replace("{{port:", "{{address: localhost, port:")
    async with running_environment(server_binary, tmp_path, config=config) as env:
        await env.wait_for_situation(SentinelSituation.AGREED)
        assert sorted(env.loops["n0"].explain().heirs) == ["n1", "n2"]


@pytest.mark.extended
async def test_switchover_is_delegated_to_sentinel_and_runs_the_hooks(server_binary: Path, tmp_path: Path, program_dir: Path) -> None:
    hook_log = tmp_path / "said"
    script = program_dir / "hook"
    script.write_text(f'#!/bin/sh\necho "$QUORATE_NODE $QUORATE_ROLE $QUORATE_EPOCH" >> {hook_log}\n')
    script.chmod(0o755)
    hooks = tuple(HookSpec(role, (str(script),), 5.0) for role in (HookRole.ELECTED, HookRole.DEFEATED))
    async with running_environment(server_binary, tmp_path, hooks=hooks) as env:
        witness = env.loops["eye"]
        await env.wait_for_situation(SentinelSituation.AGREED, "eye")
        await eventually_async(lambda: hook_log.exists() and "n0 elected 0" in hook_log.read_text())
        for refused in (witness.submit(IntentKind.PAUSE, None, "me", "x"), witness.submit(IntentKind.SWITCHOVER, "n1", "me", "x")):
            with pytest.raises(CoordinationRefused, match="Sentinel"):
                await refused
        identity = await witness.submit(IntentKind.SWITCHOVER, None, "me", "kernel update")
        intent = await eventually_async(
            lambda: (current := witness.intent(identity)) is not None and current.outcome is not None and current, 30
        )
        assert intent
        assert (intent.outcome, intent.who) == (IntentOutcome.DONE, "me")  # type: ignore[attr-defined]  # the result of eventually_async
        new_leader = env.leader
        await eventually_async(lambda: env.network.holders == [new_leader], 5, "the VIP moves")
        expected = {"n0 elected 0", "n0 defeated 0", f"{new_leader} elected 1"}
        await eventually_async(lambda: set(hook_log.read_text().splitlines()) == expected, 10, "each node's hooks report its new role")


@pytest.mark.extended
async def test_stopped_sentinels_keep_the_vip_in_place_but_prevent_a_switchover(server_binary: Path, tmp_path: Path) -> None:
    """Their hosts refuse connections, so there is no partition behind which they could have elected another master."""
    async with running_environment(server_binary, tmp_path) as env:
        await env.wait_for_situation(SentinelSituation.AGREED, "eye")
        for sentinel in env.redis.sentinels[1:]:
            sentinel.kill()
        await env.wait_for_situation(SentinelSituation.UNHEARD, "eye")
        await holds_async(lambda: env.network.holders == ["n0"], 6, "longer than `hold`")
        assert "no replica" not in str(env.loops["eye"].status().blocking)
        assert not env.loops["eye"].status().failover_possible
        await eventually_async(lambda: "NOQUORUM" in (env.redis.sentinels[0].raw_reply("SENTINEL", "CKQUORUM", MASTER) or ""))
        refusals = "refused the failover: NOQUORUM|master is unknown"  # the second message applies once `hold` has passed
        with pytest.raises(CoordinationRefused, match=refusals):
            await env.loops["eye"].submit(IntentKind.SWITCHOVER, None, "me", "")
        env.redis.sentinels[1].start()
        await env.wait_for_situation(SentinelSituation.AGREED, "eye")


@pytest.mark.extended
async def test_vip_expires_when_unreachable_sentinels_could_hide_a_failover(
    server_binary: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.undo()
    async with running_environment(server_binary, tmp_path) as env:
        await env.wait_for_situation(SentinelSituation.AGREED, "n0")
        for sentinel in env.redis.sentinels[1:]:
            sentinel.freeze()
        await eventually_async(lambda: env.network.holders == [], 10, "the VIP expires")
        await env.wait_for_situation(SentinelSituation.UNHEARD)
        assert not env.loops["n0"].serves().leader
        await eventually_async(lambda: env.loops["n0"].verdict.choice is None)
        for sentinel in env.redis.sentinels[1:]:
            sentinel.thaw()
        await eventually_async(lambda: env.network.holders == ["n0"], 10, "the VIP comes back")
        assert len(env.logged(EventKind.LEADER_CHANGED)) == len(env.loops), "each node logged the unchanged master once"


@pytest.mark.extended
async def test_sentinel_that_names_another_master_is_reported_and_outvoted(server_binary: Path, tmp_path: Path) -> None:
    async with running_environment(server_binary, tmp_path) as env:
        await env.wait_for_situation(SentinelSituation.AGREED, "eye")
        with RedisServer(server_binary) as other_master:
            other_master.start()
            outlier = env.redis.sentinels[2]
            outlier.do("SENTINEL", "REMOVE", MASTER)
            outlier.do("SENTINEL", "MONITOR", MASTER, "127.0.0.1", str(other_master.port), "1")
            await env.wait_for_situation(SentinelSituation.DISAGREED, "eye")
            assert env.network.holders == ["n0"]
            (disagreeing,) = [sentinel for sentinel in env.loops["eye"].status().sentinels if not sentinel.agrees]
            assert disagreeing.master == f"127.0.0.1:{other_master.port}"


@pytest.mark.extended
async def test_even_number_of_sentinels_is_reported(server_binary: Path, tmp_path: Path) -> None:
    async with running_environment(server_binary, tmp_path, sentinels=2) as env:
        await env.wait_for_situation(SentinelSituation.EVEN, "eye")
        assert env.network.holders == ["n0"]
