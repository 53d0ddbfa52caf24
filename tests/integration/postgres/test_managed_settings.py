"""`postgres.parameters` and `postgres.pg_hba` on a real server: a change that locks clients out is refused or undone."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, field

import pytest

from actions.base import ActionError, Guard
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.engines.postgres.adapter import PostgresAdapter, postgres_service
from tests.servers.postgres import PASSWORDS, PostgresServer, oldest_and_newest
from tests.servers.postgres_member import new_server

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@dataclass
class Node:
    """A server, and the adapters that its agents have had."""

    server: PostgresServer
    adapters: list[PostgresAdapter] = field(default_factory=list)

    def configuration(self, parameters: dict[str, str], rules: tuple[str, ...] = ()) -> Configuration:
        server = self.server
        roles = {"monitor": "quorate", "replication": "replicator", "rewind": "quorate_rewind"}
        postgres = {
            **{key: str(getattr(server, key)) for key in ("data_dir", "socket_dir", "config_file", "bin_dir")},
            **{key: {"user": user, "password": PASSWORDS[user]} for key, user in roles.items()},
            "port": server.port,
            "os_user": server.os_user,
            "parameters": parameters,
            "pg_hba": rules,
        }
        tree = {
            "coordination": {"local": {"path": "/unused"}},
            "nodes": {"a": {"address": server.host}},
            "groups": {"main": {"engine": "postgres", "members": {"a": {}}, "postgres": postgres}},
        }
        return parse(json.dumps(tree), "quorate.yaml", {})

    def new_agent(self, parameters: dict[str, str], rules: tuple[str, ...] = ()) -> PostgresAdapter:
        self.adapters.append(postgres_service(self.configuration(parameters, rules), "main", "a"))
        return self.adapters[-1]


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


async def test_server_that_has_run_without_parameters_falls_back_to_none(node: Node) -> None:
    agent = node.new_agent({})
    await agent.start(Guard())
    await agent.stop(Guard())
    agent = node.new_agent({"work_mem": "5MB", "shared_preload_libraries": "no_such_library"})
    await agent.start(Guard())
    assert (node.server.psql("SHOW work_mem"), "no_such_library" in await agent.start_failure()) == ("4MB", True)
