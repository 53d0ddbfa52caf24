"""A complete group on loopback for tests: the demo's cluster, with relays that can be cut and a sampler that detects split brain."""

import asyncio
import os
import signal
import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from agent.decision.lease import LeaseRecord, decode_record, lease_key
from agent.demo import client
from agent.demo import cluster as demo_cluster
from agent.demo.cluster import GROUP, MEMBERS
from agent.demo.throwaway_postgres import PostgresServer
from agent.reporting.status import GroupStatus, Role
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import PASSWORDS, copy_new_cluster, server_base_dir
from tests.servers.relay import Relay
from tests.servers.sampler import Sampler


@dataclass(slots=True)
class ClusterOptions:
    """The settings in which a test's cluster differs from the demo's."""

    bin_dir: Path
    lease: Mapping[str, str] = field(default_factory=lambda: {"ttl": "5s", "renew": "400ms", "fence_budget": "300ms"})
    """Longer than the demo's, so that a busy machine does not cause a failover."""
    group: Mapping[str, object] = field(default_factory=dict)
    """Additional configuration keys of the group."""
    postgres: Mapping[str, object] = field(default_factory=dict)
    """Additional keys of its `postgres` section."""
    coordination: Mapping[str, object] = field(default_factory=dict)
    """The coordinator, instead of the local file. The agents then have a peer key too."""
    notifications: Mapping[str, object] = field(default_factory=dict)
    environment: Mapping[str, str] = field(default_factory=dict)
    """Environment variables for the agents."""
    addresses: Mapping[str, str] = field(default_factory=dict)
    """The address at which the others reach a member's Postgres, if they do so through a relay. The port is the same."""
    adjust_server: Callable[[str, PostgresServer], None] = lambda _name, _server: None
    """Called for each member's stopped server, before the agents start."""
    adjust_configuration: Callable[[dict[str, Any]], None] = lambda _tree: None
    has_templates: bool = False
    """Keep template0 and template1, which makes the start slower."""


class Cluster(demo_cluster.Cluster):
    """The demo's cluster, adjusted by ClusterOptions."""

    def __init__(self, options: ClusterOptions) -> None:
        super().__init__(options.bin_dir, lambda _: None, server_base_dir())
        self.options = options
        self.environment = options.environment

    def _initialise_data(self, server: PostgresServer) -> None:
        if self.options.has_templates:
            super()._initialise_data(server)
        else:
            copy_new_cluster(server)

    def _configuration(self, secrets: Path) -> dict[str, Any]:
        tree: dict[str, Any] = super()._configuration(secrets)
        for name, address in self.options.addresses.items():
            tree["nodes"][name]["address"] = address
        tree["groups"][GROUP] |= {"lease": dict(self.options.lease), **self.options.group}
        tree["groups"][GROUP]["postgres"] |= self.options.postgres
        if self.options.coordination:
            (secrets / "peer").touch(0o600)
            (secrets / "peer").write_text("00112233445566778899aabbccddeeff")
            tree |= {"coordination": dict(self.options.coordination), "api": {"peer_key_file": str(secrets / "peer")}}
        self.options.adjust_configuration(tree)
        return tree | ({"notifications": dict(self.options.notifications)} if self.options.notifications else {})


@dataclass(slots=True)
class TestGroup:
    """A running group. `leader` is the node that led when the group first became healthy."""

    __test__ = False

    cluster: Cluster
    leader: str
    sampler: Sampler
    relays: Mapping[str, Relay] = field(default_factory=dict)
    name: str = GROUP

    @property
    def others(self) -> tuple[str, ...]:
        return tuple(name for name in MEMBERS if name != self.leader)

    def state_dir(self, name: str) -> Path:
        return self.cluster.directory / "state" / name

    def signal_agent(self, name: str, number: signal.Signals) -> None:
        assert self.cluster.supervisor.send_signal(f"agent {name}", number), f"the agent of {name} does not run"

    async def freeze_agent(self, name: str) -> None:
        """Freeze an agent, but not while it writes to the shared coordination file: it would keep the lock, and no node could lead."""

        def try_freeze() -> bool:
            self.signal_agent(name, signal.SIGSTOP)
            if self._is_store_writable():
                return True
            self.signal_agent(name, signal.SIGCONT)
            return False

        await eventually_async(lambda: asyncio.to_thread(try_freeze), 20, f"{name} is frozen while it writes nothing")

    def stored_values(self, pattern: str) -> list[bytes]:
        with closing(sqlite3.connect(self.cluster.coordination, timeout=WAIT_LIMIT_S)) as db:
            return [value for (value,) in db.execute("SELECT value FROM entries WHERE key GLOB ?", (pattern,))]

    def lease_record(self) -> LeaseRecord:
        (value,) = self.stored_values(lease_key(GROUP))
        return decode_record(value)

    def _is_store_writable(self) -> bool:
        with closing(sqlite3.connect(self.cluster.coordination, timeout=1, isolation_level=None)) as db:
            try:
                db.execute("BEGIN IMMEDIATE")
            except sqlite3.OperationalError:
                return False
            return True

    def signal_watchdog(self, name: str, number: signal.Signals) -> None:
        """Signal the watchdog that holds the lock, whether the supervisor or an agent started it."""
        os.kill(int((self.state_dir(name) / "watchdog.lock").read_text().split()[0]), number)

    async def status(self, name: str) -> GroupStatus | None:
        document = await client.fetch_status(self.cluster.api[name])
        return next((group for group in (document.groups if document else ()) if group.name == self.name), None)

    async def has_started(self) -> bool:
        """Return whether every agent responds. Fail if an agent or a watchdog keeps exiting."""
        assert not (reason := self.cluster.crash_reason()), reason
        return all([await client.fetch_status(api) for api in self.cluster.api.values()])

    async def wait_for_status(self, name: str) -> GroupStatus:
        """Repeat the request until it is answered. On a busy machine, one may time out."""
        status = await eventually_async(lambda: self.status(name), what=f"{name} returns its status")
        assert status is not None
        return status

    async def current_leader(self, *, other_than: str) -> str | None:
        """Return the leader if its server is the primary and it is not `other_than`, or else None."""
        for name in MEMBERS:
            status = None if name == other_than else await self.status(name)
            if status is None or status.leader in (None, other_than):
                continue
            leader = next((m for m in status.members if m.name == status.leader), None)
            if leader is not None and leader.role is Role.LEADER and leader.state.value == "primary":
                return status.leader
        return None

    async def new_leader(self, within_s: float = 20.0) -> str:
        """Wait until a node other than the first leader leads, and return its name."""

        async def other_leader() -> str | None:
            return await self.current_leader(other_than=self.leader)

        return str(await self.eventually(other_leader, f"a node other than {self.leader} leads", within_s))

    async def eventually(self, condition: Callable[[], object], what: str, within_s: float = WAIT_LIMIT_S) -> object:
        """Wait for a condition, and fail with the logs."""
        try:
            return await eventually_async(condition, within_s, what)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.logs()}") from None

    async def wait_healthy(self, within_s: float = WAIT_LIMIT_S) -> str:
        """Wait until there is one primary with two streaming standbys, and return the primary's name."""
        try:
            return await client.wait_for_group(self.cluster.api, within_s)
        except client.NotReady:
            raise AssertionError(f"the group is not healthy within {within_s} s\n{self.logs()}") from None

    def logs(self) -> str:
        """Return the last lines of every log, for failure messages."""
        directory = self.cluster.directory
        files = [
            file for name in MEMBERS for file in (directory / f"{name}.agent.log", directory / name / "data.quorate.log") if file.exists()
        ]
        return "\n".join(f"---- {f.parent.name}/{f.name}\n" + "\n".join(f.read_text(errors="replace").splitlines()[-40:]) for f in files)


@asynccontextmanager
async def running_group(
    options: ClusterOptions, *, cuttable: bool = False, set_up: Callable[[TestGroup], Awaitable[object]] | None = None
) -> AsyncIterator[TestGroup]:
    """Run a healthy group that is sampled from the start. With `cuttable`, members reach each other's Postgres only through relays.

    `set_up` is called once there is a primary, for a group that is not healthy without it.
    """
    if cuttable:
        options.addresses = {name: f"127.0.{number}.1" for number, name in enumerate(MEMBERS, start=77)}
    cluster = Cluster(options)
    relays: dict[str, Relay] = {}
    sampler: Sampler | None = None
    try:
        await cluster.prepare()
        for name, server in cluster.servers.items():
            options.adjust_server(name, server)
        if cuttable:
            for name in MEMBERS:
                relays[name] = Relay(options.addresses[name], cluster.servers[name].port)
                await relays[name].start()
        cluster.start()
        group = TestGroup(cluster, "", Sampler(_conninfos(cluster)), relays)
        await group.eventually(group.has_started, "every agent responds")
        if set_up is not None:
            group.leader = await group.new_leader(WAIT_LIMIT_S)
            await set_up(group)
        group.leader = await group.wait_healthy()
        await asyncio.to_thread(_make_sampler_table, cluster, group.leader)
        await group.wait_healthy()
        sampler = group.sampler
        sampler.start()
        await group.eventually(lambda: group.sampler.wrote() == (group.leader,), "the sampler sees the leader")
        yield group
    except Exception as error:
        if sampler is not None:  # a failover that the test did not expect explains many failures
            error.add_note(f"the members that accepted writes, in order: {', '.join(sampler.wrote())}")
        raise
    finally:
        if sampler is not None:
            await sampler.stop()
        await cluster.close_uninterruptibly()
        for relay in relays.values():
            await relay.close()


def _conninfos(cluster: Cluster) -> dict[str, str]:
    return {
        name: f"host=127.0.0.1 port={server.port} user=plain password={PASSWORDS['plain']} dbname=postgres connect_timeout=2"
        for name, server in cluster.servers.items()
    }


def _make_sampler_table(cluster: Cluster, leader: str) -> None:
    cluster.servers[leader].psql("CREATE TABLE quorate_sampler (n bigint)")
    cluster.servers[leader].psql("INSERT INTO quorate_sampler VALUES (0)")
    cluster.servers[leader].psql("GRANT SELECT, UPDATE ON quorate_sampler TO plain")
