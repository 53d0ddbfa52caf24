"""Breaks the connections and logins to real servers, and checks whom the preconditions blame."""

import asyncio
import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from agent.configuration.loader import parse
from agent.decision.group import Candidacy
from agent.decision.preconditions import PreconditionReport
from agent.decision.view import Intent, IntentKind, ServiceState
from agent.preconditions import testing
from agent.preconditions.catalogue import all_preconditions
from agent.preconditions.definition import Context, RunningAgent
from tests.polling import WAIT_LIMIT_S
from tests.servers.postgres import PASSWORDS, PostgresServer, oldest_and_newest
from tests.servers.postgres_member import new_server
from tests.servers.redis import RedisServer
from tests.unit.agent.reporting.samples import NOW, ManualClock, at, leading_view

PASSED = [("passed", "")]
UNKNOWN = [("unknown", "")]
UNFIT = [("failed", "pg2")]
OWN_FAULT = [("failed", "")]
"""The result on a witness, which cannot reach the leader of these tests either."""


class Node:
    """One node's test of pg2, whose heartbeat says that it is a streaming standby."""

    def __init__(self, name: str, node: str, engine: str, section: Mapping[str, object], api_port: int = 2, local_port: int = 1) -> None:
        ports = {"pg1": 1, "pg2": api_port, "edge1": 3}
        members = {"pg1": {"port": local_port, "data_dir": "/none/1"} if engine != "service" else {}, "pg2": {}}
        durability = "sync" if engine == "postgres" else "async"
        document = {
            "coordination": {"local": {"path": "/none/store.db"}},
            "nodes": {name: {"api": f"127.0.0.1:{port}"} for name, port in ports.items()},
            "groups": {
                "pg-main": {"engine": engine, "members": members, "witnesses": ["edge1"], "durability": durability, engine: section}
            },
        }
        view = leading_view()
        self.loop = SimpleNamespace(view=replace(view, group=replace(view.group, engine=engine)))
        agent = cast("RunningAgent", SimpleNamespace(parts=SimpleNamespace(groups={"pg-main": self.loop})))
        (definition,) = (entry for entry in all_preconditions() if entry.name == name)
        context = Context(parse(json.dumps(document), "f", {}), node, ManualClock(), "pg-main", agent)
        self.tester = testing.Tester(definition, context)

    def hears(self, **heartbeat: Any) -> None:
        view = self.loop.view
        self.loop.view = replace(view, members={**view.members, "pg2": replace(view.members["pg2"], **heartbeat)})

    async def result(self, runs: int = 1) -> list[tuple[str, str]]:
        """Return the state and the unfit member after the runs, or after the first that has not passed."""
        for _ in range(runs):
            await self.tester.run(counts_at_once=True)
            found = [(result.state, result.member) for result in self.tester.results if result.subject == "pg2"]
            if found != PASSED:
                break
        return found


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """No server hangs in these tests, so a timeout would only show that the machine is busy."""
    monkeypatch.setattr("agent.preconditions.reachability.TIMEOUT_S", WAIT_LIMIT_S)
    monkeypatch.setattr("agent.preconditions.definitions.redis_logins.TIMEOUT_S", WAIT_LIMIT_S)
    monkeypatch.setattr("agent.engines.postgres.probe.LOGIN_TIMEOUT_S", WAIT_LIMIT_S)
    monkeypatch.setattr(testing, "TIMEOUT_S", WAIT_LIMIT_S)


@pytest.fixture
def postgres() -> Iterator[PostgresServer]:
    with new_server(oldest_and_newest()[-1]) as server:
        server.start()
        yield server


def postgres_node(server: PostgresServer, node: str, **keys: object) -> Node:
    roles = {"monitor": "quorate", "replication": "replicator", "rewind": "quorate_rewind"}
    logins = {key: {"user": user, "password": PASSWORDS[user]} for key, user in roles.items()}
    section = {"data_dir": "/none/2", "socket_dir": "/none", "port": server.port, **logins, **keys}
    return Node("postgres_logins", node, "postgres", section)


@pytest.mark.slow
@pytest.mark.extended
async def test_each_postgres_login_is_tested_in_turn_and_before_a_switchover(postgres: PostgresServer) -> None:
    leader = postgres_node(postgres, "pg1")
    witness = postgres_node(postgres, "edge1")
    assert (await leader.result(), await witness.result()) == (PASSED, PASSED)
    for role, on_witness in (("replicator", PASSED), ("quorate_rewind", PASSED), ("quorate", OWN_FAULT)):
        postgres.psql(f"ALTER ROLE {role} NOLOGIN")
        assert (await leader.result(6), await witness.result(6)) == (UNFIT, on_witness)
        postgres.psql(f"ALTER ROLE {role} LOGIN")
        assert (await leader.result(), await witness.result()) == (PASSED, PASSED)
    postgres.psql("ALTER ROLE quorate NOLOGIN")
    leader.loop.view = replace(leader.loop.view, intents=(Intent("id", 1, IntentKind.SWITCHOVER, None, 3, "", "", NOW),))
    assert await leader.result() == UNFIT


@pytest.mark.slow
@pytest.mark.extended
async def test_postgres_that_listens_on_another_address_is_unfit(postgres: PostgresServer) -> None:
    leader = postgres_node(postgres, "pg1")
    for addresses, expected in (("127.0.0.2", UNFIT), ("127.0.0.1", PASSED)):
        postgres.psql(f"ALTER SYSTEM SET listen_addresses = '{addresses}'")
        postgres.stop()
        postgres.start()
        assert await leader.result() == expected


@pytest.mark.slow
@pytest.mark.extended
async def test_slot_synchronisation_needs_a_login_to_the_database(postgres: PostgresServer) -> None:
    plain = postgres_node(postgres, "pg1")
    with_slots = postgres_node(postgres, "pg1", logical_slots="failover")
    rules_file = Path(postgres.psql("SHOW hba_file"))
    rules = rules_file.read_text()
    for method, expected in (("reject", UNFIT), ("scram-sha-256", PASSED)):
        rules_file.write_text(f"host all replicator all {method}\n{rules}")
        postgres.stop()
        postgres.start()
        assert (await plain.result(), await with_slots.result()) == (PASSED, expected)


def unreachable_redis() -> Node:
    return Node("redis_logins", "pg1", "redis", {"data_dir": "/none/2", "config_file": "/none/redis.conf", "port": 2})


@pytest.mark.parametrize(
    "heartbeat",
    [
        {"state": ServiceState.DOWN},
        {"state": ServiceState.STARTING},
        {"heartbeat_at": at(90)},
        {"is_shutting_down": True},
        {"receiving": False},
    ],
)
async def test_a_refused_connection_proves_nothing_unless_the_server_is_known_to_run(heartbeat: dict[str, Any]) -> None:
    node = unreachable_redis()
    node.hears(**heartbeat)
    assert await node.result() == UNKNOWN


async def test_a_member_stays_unfit_when_its_primary_dies() -> None:
    node = unreachable_redis()
    assert await node.result() == UNFIT
    node.hears(receiving=False)
    assert await node.result() == UNFIT


async def test_a_refused_connection_proves_nothing_in_a_pause() -> None:
    node = unreachable_redis()
    lease = node.loop.view.lease
    node.loop.view = replace(node.loop.view, lease=replace(lease, record=replace(lease.record, paused=True)))
    assert await node.result() == UNKNOWN


@pytest.mark.parametrize(("candidacy", "expected"), [(Candidacy(nofailover=True), []), (Candidacy(is_in_standby_site=True), ["warning"])])
async def test_only_a_candidate_is_critical(candidacy: Candidacy, expected: list[str]) -> None:
    node = unreachable_redis()
    view = node.loop.view
    node.loop.view = replace(view, group=replace(view.group, members={**view.group.members, "pg2": candidacy}))
    await node.result()
    assert [result.severity for result in node.tester.results if result.state == "failed"] == expected


async def test_redis_logins_and_their_permissions_are_tested(redis_binary: Path) -> None:
    with RedisServer(redis_binary) as server:
        server.start()
        server.do("ACL", "SETUSER", "monitor", "on", ">monitor-secret", "+info")
        server.do("ACL", "SETUSER", "replica", "on", ">replica-secret", "+psync", "+sync", "+replconf", "+ping")
        logins = {key: {"user": user, "password": f"{user}-secret"} for key, user in (("monitor", "monitor"), ("replication", "replica"))}
        node = Node("redis_logins", "pg1", "redis", {"data_dir": "/none/2", "config_file": "/none/r.conf", "port": server.port, **logins})
        assert await node.result() == PASSED
        for user, fault, repair in (("monitor", "off", "on"), ("replica", "off", "on"), ("replica", "-replconf", "+replconf")):
            server.do("ACL", "SETUSER", user, fault)
            assert await node.result(2) == UNFIT
            server.do("ACL", "SETUSER", user, repair)
            assert await node.result() == PASSED


async def test_a_service_member_whose_agent_is_unreachable_is_unfit() -> None:
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0) as api:
        port = api.sockets[0].getsockname()[1]
        node = Node("service_probe", "pg1", "service", {"runs": "everywhere"}, port)
        node.hears(preconditions=PreconditionReport())
        assert await node.result() == PASSED
    assert await node.result() == UNFIT
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", port):
        assert await node.result() == PASSED


async def test_a_node_that_cannot_reach_the_primary_either_makes_no_member_unfit() -> None:
    witness = Node("redis_logins", "edge1", "redis", {"data_dir": "/none/2", "config_file": "/none/redis.conf", "port": 2})
    witness.loop.view = replace(witness.loop.view, node="edge1")
    assert await witness.result() == OWN_FAULT


async def test_without_a_configured_password_the_local_masterauth_is_tested(redis_binary: Path) -> None:
    with RedisServer(redis_binary) as local, RedisServer(redis_binary) as other:
        other.start()
        other.do("ACL", "SETUSER", "replica", "on", ">replica-secret", "+psync", "+sync", "+replconf", "+ping")
        other.do("ACL", "SETUSER", "default", "-psync", "-sync", "-replconf")
        section = {"data_dir": "/none/2", "config_file": "/none/r.conf", "port": other.port}
        node = Node("redis_logins", "pg1", "redis", section, local_port=local.port)
        assert await node.result() == UNKNOWN
        local.start()
        assert await node.result() == UNFIT
        local.do("CONFIG", "SET", "masteruser", "replica", "masterauth", "replica-secret")
        assert await node.result() == PASSED
