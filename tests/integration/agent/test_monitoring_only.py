"""An agent that only monitors imports no optional library, and can be given other work by a reload."""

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

OPTIONAL_LIBRARIES = {"apprise", "boto3", "consul", "cronsim", "dns", "docker", "h2", "jmespath", "psycopg", "pyroute2", "redis"}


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

    def modules(self) -> set[str]:
        return set(re.findall(r"import '([\w.]+)' #", self._log.read_text()))


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[Agent]:
    agent = Agent(tmp_path)
    try:
        eventually(lambda: agent.get("/readyz"))
        yield agent
    finally:
        agent.process.kill()
        agent.process.wait()


def test_agent_that_only_monitors_imports_no_optional_library(agent: Agent) -> None:
    agent.reload(preconditions={"accept": [{"name": "api_tokens"}]})
    eventually(lambda: "accepted_names" in agent.get("/api/v1/status"))
    for path in ("/", "/metrics", "/api/v1/status", "/api/v1/overview", "/api/v1/uptime", "/api/v1/checks/self"):
        assert agent.get(path), path
    agent.process.terminate()
    assert agent.process.wait(WAIT_LIMIT_S) == 0
    assert agent.modules() & {"aiohttp", *OPTIONAL_LIBRARIES} == {"aiohttp"}


@pytest.mark.extended
def test_job_runner_and_engines_are_imported_once_they_are_needed(agent: Agent) -> None:
    group = {
        "engine": "postgres",
        "members": {"two": {"data_dir": "/nowhere"}},
        "postgres": {"socket_dir": "/nowhere", "port": free_port()},
    }
    agent.reload(groups={"main": group})
    assert agent.modules() & {"aiohttp", *OPTIONAL_LIBRARIES} == {"aiohttp"}, "the group is on another node"
    assert agent.get("/api/v1/jobs")
    assert "agent.jobs.runner" in agent.modules()
    agent.reload(groups={"main": group | {"witnesses": ["one"]}})
    eventually(lambda: agent.get("/api/v1/groups/main"))


@pytest.mark.extended
def test_reload_that_adds_a_traffic_split_starts_the_job_runner(agent: Agent, tmp_path: Path) -> None:
    services = {"blue": "blue", "green": "green"}
    proxy = {"path": str(tmp_path / "shop.yaml"), "service": "shop", "services": services, "api": f"http://127.0.0.1:{free_port()}"}
    agent.reload(traffic={"shop": {"sides": {side: {"needs": ["self"]} for side in services}, "traefik_file": proxy}})
    eventually(lambda: "agent.jobs.runner" in agent.modules())
    assert agent.get("/api/v1/jobs?subject=shop")
