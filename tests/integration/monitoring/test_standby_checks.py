"""Tests the health check of a service that runs only on the leader, as a standby reports it."""

import json
import os
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from agent.demo.client import fetch_status
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.reporting.check_verdicts import check_problems
from agent.watchdog.process import kill_tree
from tests.polling import eventually_async

pytestmark = [pytest.mark.slow, pytest.mark.extended]


async def test_refused_connection_is_a_problem_only_where_the_service_should_run(tmp_path: Path) -> None:
    api = {name: f"127.0.0.1:{free_port()}" for name in ("a", "b")}
    for name in api:
        (tmp_path / name).mkdir()
    closed = {"type": "http", "url": f"http://127.0.0.1:{free_port()}/", "every": "200ms", "timeout": "150ms"}
    service = {"runs": "leader", "program": ["/bin/sleep", "600"], "health": ["app"], "failover_after": "1h"}
    members = {name: {"directory": str(tmp_path / name)} for name in api}
    tree = {
        "state_dir": str(tmp_path / "state"),
        "coordination": {"local": {"path": str(tmp_path / "store.sqlite")}},
        "nodes": {name: {"api": address} for name, address in api.items()},
        "checks": {"app": closed, "other": closed},
        "groups": {"app": {"engine": "service", "members": members, "fence": [], "lease": {"ttl": "60s"}, "service": service}},
    }
    (tmp_path / "quorate.yaml").write_text(json.dumps(tree))

    async def statuses_by_role() -> dict[bool, list[str]] | None:
        documents = {name: await fetch_status(address) for name, address in api.items()}
        if not all(document and document.groups[0].leader and document.checks[1].status == "unhealthy" for document in documents.values()):
            return None
        found = {document.groups[0].leader == name: [check.status for check in document.checks] for name, document in documents.items()}
        standby = next(document for name, document in documents.items() if document.groups[0].leader != name)
        assert "app" not in check_problems(replace(standby, others=()))
        return found if found.get(True) == ["unhealthy", "unhealthy"] else None

    supervisor = Supervisor()
    try:
        for name in api:
            command = [sys.executable, "-m", "agent", "agent", "--config", str(tmp_path / "quorate.yaml"), "--node", name]
            supervisor.start(Program(name, command, tmp_path / f"{name}.log"))
        assert await eventually_async(statuses_by_role) == {True: ["unhealthy", "unhealthy"], False: ["unknown", "unhealthy"]}
    finally:
        await supervisor.close()
        for name in api:
            kill_tree(str(tmp_path / name), os.getuid(), 5)
