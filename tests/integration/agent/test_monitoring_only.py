"""An agent that only monitors imports nothing of failover, routing or jobs."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.demo.throwaway_postgres import free_port
from tests.polling import WAIT_LIMIT_S, eventually

RESTRICTED = re.compile(r"agent\.(decision|engines|group|jobs|routing|watchdog)\b|actions\b")
SHARED = {
    # The vocabulary of events, preconditions and coordinators.
    *("agent.decision", "agent.decision.event_kind", "agent.decision.preconditions", "agent.decision.severity"),
    "agent.decision.transaction",
    # The types that the configuration, the API and the metrics name, and the types of their fields.
    *("agent.decision.blocker", "agent.decision.command", "agent.decision.group", "agent.decision.lease", "agent.decision.lease_record"),
    *("agent.decision.once", "agent.decision.operator", "agent.decision.operator.order", "agent.decision.promise"),
    *("agent.decision.situation", "agent.decision.view"),
    # The options in the configuration's schema.
    *("actions", "actions.dns", "actions.dns.options", "actions.loading", "actions.postgres", "actions.postgres.minimum_settings"),
    *("actions.proxies", "actions.proxies.options", "actions.vip", "actions.vip.options"),
    # The delivery of notifications.
    *("actions.base", "actions.command", "actions.http_exchange"),
}


class Agent:
    """An agent with an HTTP check and a webhook. With `-v`, Python logs each module, however it is imported."""

    def __init__(self, directory: Path) -> None:
        self._api = f"127.0.0.1:{free_port()}"
        self._config = directory / "quorate.yaml"
        self._log = directory / "agent.log"
        self._tree = {
            "state_dir": str(directory / "state"),
            "coordination": {"local": {"path": str(directory / "coordinator.sqlite")}},
            "nodes": {
                "one": {"address": "127.0.0.1", "api": self._api},
                "two": {"address": "127.0.0.1", "api": f"127.0.0.1:{free_port()}"},
            },
            "checks": {"self": {"type": "http", "url": f"http://{self._api}/livez"}},
            "notifications": {"ops": {"webhook": {"url": f"http://{self._api}/nowhere"}}},
        }
        self._config.write_text(json.dumps(self._tree))
        self._options = ("-c", str(self._config), "--node", "one")
        with self._log.open("w") as log:
            self.process = subprocess.Popen([sys.executable, "-v", "-m", "agent", "agent", *self._options], stdout=log, stderr=log)

    def get(self, path: str) -> str:
        """Return the body, or an empty string if the request fails."""
        try:
            with urllib.request.urlopen(f"http://{self._api}{path}", timeout=WAIT_LIMIT_S) as response:
                return response.read().decode()
        except urllib.error.HTTPError as error:
            error.close()
        except OSError:
            assert self.process.poll() is None, re.sub(r"(?m)^(#|import) .*\n", "", self._log.read_text())
        return ""

    def run(self, *args: str) -> None:
        subprocess.run([sys.executable, "-m", "agent", *args, *self._options], check=True, timeout=WAIT_LIMIT_S)

    def reload(self, **sections: object) -> None:
        self._config.write_text(json.dumps(self._tree | sections))
        self.run("config", "reload")

    def restricted_modules(self) -> set[str]:
        return set(filter(RESTRICTED.match, re.findall(r"import '([\w.]+)' #", self._log.read_text())))


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[Agent]:
    agent = Agent(tmp_path)
    try:
        eventually(lambda: agent.get("/readyz"))
        yield agent
    finally:
        agent.process.kill()
        agent.process.wait()


def test_agent_that_only_monitors_imports_nothing_of_failover_routing_or_jobs(agent: Agent) -> None:
    agent.reload(preconditions={"accept": [{"name": "api_tokens"}]})
    eventually(lambda: "accepted_names" in agent.get("/api/v1/status"))
    for path in ("/", "/metrics", "/api/v1/status", "/api/v1/overview", "/api/v1/uptime", "/api/v1/checks/self"):
        assert agent.get(path), path
    agent.process.terminate()
    assert agent.process.wait(WAIT_LIMIT_S) == 0
    assert agent.restricted_modules() == SHARED


@pytest.mark.extended
def test_jobs_and_groups_are_imported_once_they_are_needed(agent: Agent) -> None:
    group = {
        "engine": "postgres",
        "members": {"two": {"data_dir": "/nowhere"}},
        "postgres": {"socket_dir": "/nowhere", "port": free_port()},
    }
    agent.reload(groups={"main": group})
    assert agent.restricted_modules() == SHARED, "the group is on another node"
    assert agent.get("/api/v1/jobs")
    assert "agent.jobs.runner" in agent.restricted_modules()
    agent.reload(groups={"main": group | {"witnesses": ["one"]}})
    eventually(lambda: agent.get("/api/v1/groups/main"))


@pytest.mark.extended
def test_reload_that_adds_a_traffic_split_starts_the_job_runner(agent: Agent, tmp_path: Path) -> None:
    services = {"blue": "blue", "green": "green"}
    proxy = {"path": str(tmp_path / "shop.yaml"), "service": "shop", "services": services, "api": f"http://127.0.0.1:{free_port()}"}
    agent.reload(traffic={"shop": {"sides": {side: {"needs": ["self"]} for side in services}, "traefik_file": proxy}})
    eventually(lambda: "agent.jobs.runner" in agent.restricted_modules())
    assert agent.get("/api/v1/jobs?subject=shop")
