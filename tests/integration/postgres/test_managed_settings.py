"""`postgres.parameters` and `postgres.pg_hba` on a real server: a change that locks clients out is refused or undone."""

import asyncio
import contextlib
import json
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import pytest
import trustme

from actions.base import ActionError, Guard
from actions.postgres.managed_files import parameters_text
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.decision.preconditions import LoginFailure
from agent.decision.view import ServiceState
from agent.engines.contract import LoginResults, SettingsRefused
from agent.engines.postgres.adapter import PostgresAdapter, postgres_service
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import PASSWORDS, PostgresServer, initdb_with_tls, oldest_and_newest
from tests.servers.postgres_member import new_server

pytestmark = [pytest.mark.slow, pytest.mark.extended]
WORKING = {"work_mem": "5MB"}
RULE = "host all plain 192.0.2.0/24 scram-sha-256"
MISSPELT = {"work_mem": "6MB", "session_preload_libraries": "auto_explian"}
DYING_AGENT = """
import asyncio, os, sys
from agent.configuration.loader import parse
from agent.engines.postgres import managed_settings
from agent.engines.postgres.adapter import postgres_service

async def no_other_node():
    return {}

def reload_and_die(data_dir, reload=managed_settings.request_reload):
    reload(data_dir)
    os._exit(9)

configuration = parse(sys.argv[1], "quorate.yaml", {})
managed_settings.request_reload = reload_and_die
adapter = postgres_service(configuration, "main", "a")
adapter.ask_other_nodes = no_other_node
asyncio.run(adapter.apply_settings(configuration))
"""


@dataclass
class Node:
    """A server, and the adapters that its agents have had."""

    server: PostgresServer
    adapters: list[PostgresAdapter] = field(default_factory=list)

    def configuration(self, parameters: dict[str, str], rules: tuple[str, ...] = ()) -> Configuration:
        return parse(self.text(parameters, rules), "quorate.yaml", {})

    def text(self, parameters: dict[str, str], rules: tuple[str, ...]) -> str:
        server = self.server
        roles = {"monitor": "quorate", "replication": "replicator", "rewind": "quorate_rewind"}
        postgres = {
            **{key: str(getattr(server, key)) for key in ("data_dir", "socket_dir", "config_file", "bin_dir")},
            **{key: {"user": user, "password": PASSWORDS[user]} for key, user in roles.items()},
            "port": server.port,
            **({"os_user": server.os_user} if server.os_user else {}),
            "parameters": parameters,
            "pg_hba": rules,
        }
        tree = {
            "coordination": {"local": {"path": "/unused"}},
            "nodes": {"a": {"address": server.host}, "witness": {"api": "127.0.0.1:2"}},
            "groups": {"main": {"engine": "postgres", "members": {"a": {}}, "witnesses": ["witness"], "postgres": postgres}},
        }
        return json.dumps(tree)

    def new_agent(self, parameters: dict[str, str], rules: tuple[str, ...] = ()) -> PostgresAdapter:
        adapter = postgres_service(self.configuration(parameters, rules), "main", "a")
        adapter.ask_other_nodes = self.no_other_node
        self.adapters.append(adapter)
        adapter.start_upkeep()
        return adapter

    async def no_other_node(self) -> LoginResults:
        return {}

    async def running_agent(self) -> PostgresAdapter:
        agent = self.new_agent(WORKING, (RULE,))
        await agent.start(Guard())
        await agent.apply_settings(self.configuration(WORKING, (RULE,)))
        return agent

    def files(self) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in self.server.config_dir.glob("*.conf")}

    def client_sees(self) -> str:
        """Return the work_mem of a new client on the network, or "" if it is locked out."""
        command = (self.server.bin_dir / "psql", "-XAtc", "SHOW work_mem", self.server.dsn("plain"))
        environment = {"PGPASSWORD": PASSWORDS["plain"]}
        return subprocess.run(command, capture_output=True, text=True, env=environment, timeout=WAIT_LIMIT_S, check=False).stdout.strip()

    def write_behind_the_agent(self, parameters: dict[str, str]) -> None:
        (self.server.config_dir / "postgresql.quorate.conf").write_text(parameters_text(parameters))
        self.server.signal_postmaster(signal.SIGHUP)


@pytest.fixture(params=oldest_and_newest())
async def node(request: pytest.FixtureRequest) -> AsyncIterator[Node]:
    with new_server(request.param) as server:
        node = Node(server)
        yield node
        for adapter in node.adapters:
            await adapter.close()


async def test_new_data_directory_never_starts_without_its_parameters(node: Node) -> None:
    """As after a major upgrade, when the new version lacks one of them."""
    agent = node.new_agent({"work_mem": "5MB", "checkpoint_segments": "8"})
    for _ in range(2):
        with pytest.raises(ActionError):
            await agent.start(Guard())
    assert (node.server.pid(), await agent.start_failure()) == (None, "")
    await agent.apply_settings(node.configuration({"work_mem": "5MB"}))
    await agent.start(Guard())
    assert node.server.psql("SHOW work_mem") == "5MB"


async def test_nodes_are_admitted_to_a_running_server_as_they_join_and_leave(node: Node) -> None:
    def configuration(address: str) -> Configuration:
        tree = json.loads(node.text({}, ()))
        tree["groups"]["main"]["postgres"]["admit_nodes"] = True
        tree["nodes"]["witness"]["address"] = address
        return parse(json.dumps(tree), "quorate.yaml", {})

    admitted = "SELECT string_agg(address, ' ') FROM pg_hba_file_rules WHERE address LIKE '192.%' AND user_name = '{quorate}'"
    node.server.start()
    agent = postgres_service(configuration("192.0.2.13"), "main", "a")
    agent.ask_other_nodes = node.no_other_node
    node.adapters.append(agent)
    agent.start_upkeep()

    async def is_admitted() -> bool:
        await agent.read(WAIT_LIMIT_S)
        return node.server.psql(admitted) == "192.0.2.13"

    await eventually_async(is_admitted)
    await agent.apply_settings(configuration("192.0.2.14"))
    assert node.server.psql(admitted) == "192.0.2.14"


async def test_server_that_has_run_without_parameters_falls_back_to_none(node: Node) -> None:
    agent = node.new_agent({})
    await agent.start(Guard())
    await agent.stop(Guard())
    agent = node.new_agent({"work_mem": "5MB", "shared_preload_libraries": "no_such_library"})
    await agent.start(Guard())
    assert (node.server.psql("SHOW work_mem"), "no_such_library" in await agent.start_failure()) == ("4MB", True)


async def test_reload_that_locks_clients_out_leaves_nothing_in_effect(node: Node) -> None:
    agent = await node.running_agent()
    files = node.files()
    pid = node.server.pid()
    accepted = []
    for name, value in (
        ("session_preload_libraries", "auto_explian"),
        ("local_preload_libraries", "auto_explian"),
        ("client_encoding", "MULE_INTERNAL"),
        ("default_transaction_isolation", "serializable"),
        ("statement_timeout", "1ms"),
        ("idle_in_transaction_session_timeout", "30"),
        ("listen_addresses", ""),
        ("ssl", "on"),
    ):
        with contextlib.suppress(SettingsRefused):
            await agent.apply_settings(node.configuration({"work_mem": "6MB", name: value}))
            accepted.append(name)
        assert (name, accepted, node.client_sees(), node.files(), node.server.pid()) == (name, [], "5MB", files, pid)


async def test_reload_that_only_another_node_notices_is_undone(node: Node) -> None:
    """That node has a role of its own here, in place of an address. A node that failed before, or is no longer configured, has no say."""
    agent = await node.running_agent()
    files = node.files()
    always = (LoginFailure("pg_rewind login", "rejected"),)

    async def ask_other_nodes() -> LoginResults:
        failures = () if node.client_sees() else (LoginFailure("monitor login", "rejected"),)
        return {"witness": always + failures, "removed": () if node.client_sees() == "5MB" else always}

    agent.ask_other_nodes = ask_other_nodes
    with pytest.raises(SettingsRefused):
        await agent.apply_settings(node.configuration(WORKING, ("host all plain all reject",)))
    assert (node.client_sees(), node.files()) == ("5MB", files)
    await agent.apply_settings(node.configuration({"work_mem": "6MB"}))
    assert node.client_sees() == "6MB"


async def test_reload_reports_what_a_new_session_has(node: Node) -> None:
    agent = await node.running_agent()
    node.server.psql("ALTER SYSTEM SET temp_buffers = '9MB'")
    parameters = {"statement_timeout": "60000", "shared_buffers": "24MB", "temp_buffers": "7MB", "archive_command": "PASSWORD=hunter2 true"}
    notes = await agent.apply_settings(node.configuration(parameters))
    assert notes[:5] == (
        "archive_command is in effect",
        "shared_buffers remains 16MB until a restart",
        "statement_timeout is 1min",
        f"temp_buffers is 9MB, because {node.server.data_dir}/postgresql.auto.conf overrides it",
        "work_mem is 4MB",
    )
    assert await agent.apply_settings(node.configuration(parameters)) == (notes[1], notes[3])


@pytest.mark.parametrize("log", ["quorate's", "its own", "silent"])
async def test_tls_settings_that_postgres_ignores_are_refused(log: str) -> None:
    """Postgres only logs that it keeps its previous TLS settings, and would not start again."""
    with PostgresServer() as server:
        initdb_with_tls(server, trustme.CA())
        mistakes = {"ssl_key_file": "missing.key", "ssl_ciphers": "NONE"}
        if log != "quorate's":
            (server.data_dir / "standby.signal").touch()
            server.start()
        if log == "silent":
            server.psql("ALTER SYSTEM SET log_min_messages = panic")
            del mistakes["ssl_ciphers"]
        node = Node(server)
        agent = await node.running_agent()
        try:
            for name, value in mistakes.items():
                before = server.psql(f"SHOW {name}")
                with pytest.raises(SettingsRefused) as refusal:
                    await agent.apply_settings(node.configuration({name: value}))
                assert (refusal.value.problems[0].path[-1], server.psql(f"SHOW {name}")) == (name, before)
            await agent.apply_settings(node.configuration({"ssl_min_protocol_version": "TLSv1.3"}))
            assert (server.psql("SHOW ssl_min_protocol_version"), node.client_sees()) == ("TLSv1.3", "4MB")
        finally:
            await agent.close()


async def test_corrected_file_ends_a_lockout_that_is_in_effect(node: Node) -> None:
    """As release 0.3.0 leaves it: without a record of working files."""
    agent = node.new_agent(WORKING)
    await agent.start(Guard())
    node.write_behind_the_agent(MISSPELT)
    assert (node.client_sees(), (await agent.read(WAIT_LIMIT_S)).state) == ("", ServiceState.UNKNOWN)
    await agent.close()
    await node.new_agent(MISSPELT).apply_settings(node.configuration({"work_mem": "7MB"}))
    assert node.client_sees() == "7MB"


async def test_next_agent_undoes_a_change_during_which_the_agent_died(node: Node) -> None:
    await (await node.running_agent()).close()
    files = node.files()

    async def die_while_applying(parameters: dict[str, str], rules: tuple[str, ...]) -> PostgresAdapter:
        process = await asyncio.create_subprocess_exec(sys.executable, "-c", DYING_AGENT, node.text(parameters, rules))
        assert (await process.wait(), node.files() == files) == (9, False)
        return node.new_agent(parameters, rules)

    agent = await die_while_applying(MISSPELT, ())
    assert node.client_sees() == ""

    async def warning() -> str:
        inventory = (await agent.read(WAIT_LIMIT_S)).inventory
        return "" if inventory is None else inventory.settings_warning

    assert "auto_explian" in await eventually_async(warning)
    assert (node.client_sees(), node.files()) == ("5MB", files)
    await agent.close()

    agent = await die_while_applying(WORKING, ("host all plain 192.0.2.0/33 md5",))  # with which no server starts
    await agent.stop(Guard())
    await agent.start(Guard())
    assert (node.client_sees(), node.files()) == ("5MB", files)


@pytest.mark.parametrize(
    "parameters",
    [MISSPELT, {"max_connections": "50", "superuser_reserved_connections": "49"}, {"listen_addresses": "127.0.0.2"}],
    ids=lambda parameters: list(parameters)[-1],
)
async def test_start_that_locks_clients_out_falls_back(node: Node, parameters: dict[str, str]) -> None:
    agent = await node.running_agent()
    await agent.stop(Guard())
    await agent.close()
    node.write_behind_the_agent(parameters)
    agent = node.new_agent(parameters)
    await agent.start(Guard())
    assert (node.client_sees(), bool(await agent.start_failure())) == ("5MB", True)
