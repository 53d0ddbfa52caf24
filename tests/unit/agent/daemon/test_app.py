import asyncio
import json
import os
import re
import signal
import socket
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.configuration.restart_only import refuse_restart_only
from agent.decision.lease import HeldLease
from agent.group.commands.lease import shutdown_warning
from agent.toolkit.errors import ConfigurationError
from tests.polling import eventually_async
from tests.servers.webhook_receiver import receiving
from tests.unit.agent.configuration.conftest import BASE
from tests.unit.agent.node_harness import NodeHarness, fast_directory, first_record, node_harness

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[4]


def configuration(text: str = BASE) -> Configuration:
    return parse(text, "base.yaml", {})


# ---------------------------------------------------------------------------------------------------- what a reload may change

CHECK = "checks:\n  gate: {type: tcp, address: '127.0.0.1:1'}\n"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("engine: postgres", "engine: postgres\n    lease: {ttl: 9s}\n    durability: sync\n    on_crash: restart"),
        ("priority: 90", "priority: 80"),
        ("priority: 90", "nofailover: true"),
        ("nodes:", CHECK + "nodes:"),
        ("nodes:", "defaults: {every: 9s}\nnodes:"),
    ],
)
def test_reloadable_change_is_accepted(before: str, after: str) -> None:
    refuse_restart_only(configuration(), configuration(BASE.replace(before, after)))


@pytest.mark.parametrize(
    ("before", "after", "setting"),
    [
        ("nodes:", "state_dir: /srv/state\nnodes:", "state_dir"),
        ("coordination.sqlite", "other.sqlite", "coordination.local.path"),
        ("nodes:", "api: {private: true}\nnodes:", "api.private"),
        ("8482", "8483", "nodes.pg2.api"),
        ("  pg-main:", "  pg-other:", "the list of groups"),
        ("engine: postgres", "engine: postgres\n    fence: []", "fence of a group"),
        ("engine: postgres", "engine: postgres\n    backups: {pgbackrest: {}, clone: backup}", "backups.clone of a group"),
        ("      pg2: {port: 5434, data_dir: /srv/pg2, priority: 90}\n", "", "members of a group"),
        ("engine: postgres", "engine: postgres\n    witnesses: [pg3]", "nodes.pg3, members of a group"),
        (
            "engine: postgres",
            "engine: postgres\n    remote_fence: {exec: [/usr/local/bin/power-off, '{node}']}",
            "remote_fence of a group",
        ),
        ("port: 5434", "port: 5435", "the instance settings of a group"),
        ("/run/postgresql", "/tmp/postgresql", "the instance settings of a group"),
        ("socket_dir:", "monitor: {user: other}, socket_dir:", "the instance settings of a group"),
    ],
)
def test_change_that_needs_a_restart_is_refused_and_names_the_setting(before: str, after: str, setting: str) -> None:
    text = BASE.replace(before, after)
    if "witnesses" in after:
        text = text.replace("nodes:\n", "nodes:\n  pg3: {api: 127.0.0.1:8483}\n")
    with pytest.raises(ConfigurationError) as caught:
        refuse_restart_only(configuration(), configuration(text))
    assert [problem.startswith(f"changing {setting} requires a restart") for problem in caught.value.problems] == [True]


# ---------------------------------------------------------------------------------------------------- the warning at shutdown


@pytest.fixture
async def harness() -> AsyncIterator[NodeHarness]:
    async with node_harness() as node:
        yield node


def hold_lease(harness: NodeHarness, *, paused: bool = False) -> None:
    now = harness.clock.now()
    harness.runtime_state.held_lease = HeldLease(first_record(paused=paused), 3, "s1", confirmed_sent_at=now)
    harness.runtime_state.fences = replace(harness.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5), paused=paused)


def test_no_shutdown_warning_on_a_node_that_is_not_the_leader(harness: NodeHarness) -> None:
    assert shutdown_warning(harness.context) is None


def test_shutdown_warning_of_a_leader_states_when_it_will_be_fenced(harness: NodeHarness) -> None:
    hold_lease(harness)
    harness.clock.shift_s += 0.5
    message = shutdown_warning(harness.context)
    assert message is not None
    assert message.startswith("this node is the leader of pg-main")
    assert "will fail over" in message
    assert 0.5 < float(message.split(" fenced in ")[1].split(" s ")[0]) <= 1.0


def test_shutdown_warning_states_that_the_group_is_paused(harness: NodeHarness) -> None:
    hold_lease(harness, paused=True)
    harness.clock.shift_s += 600
    assert "pg-main, which is paused" in (shutdown_warning(harness.context) or "")


def test_shutdown_warning_states_immediate_fencing_without_an_armed_watchdog(harness: NodeHarness) -> None:
    hold_lease(harness)
    harness.runtime_state.fences = replace(harness.runtime_state.fences, armed_epoch=None)
    assert "fenced in 0.0 s" in (shutdown_warning(harness.context) or "")


# ---------------------------------------------------------------------------------------------------- the real program

CONFIG_TEMPLATE = """\
coordination: {{local: {{path: {folder}/store.db}}}}
state_dir: {folder}/state
nodes:
  pg1: {{api: "127.0.0.1:{port}"}}
  pg2: {{api: "127.0.0.1:{taken}"}}
checks:
  gate: {{type: tcp, address: "127.0.0.1:{port}", every: 1s}}
"""


class AgentProcess:
    """A running `quorate agent` process."""

    def __init__(self, process: asyncio.subprocess.Process, log: Path) -> None:
        self.process = process
        self.log = log

    def lines(self) -> list[str]:
        return self.log.read_text().splitlines()

    async def wait_for_line(self, text: str) -> str:
        """Wait for a log line that contains `text`, and return the first. Fail at once if the agent has exited without one."""

        def first_match() -> str | None:
            assert self.process.returncode is None or any(text in line for line in self.lines()), self.lines()
            return next((line for line in self.lines() if text in line), None)

        found = await eventually_async(first_match, 20, f"{text!r} in the log")
        assert found is not None
        return found

    async def wait_for_exit(self) -> int:
        async with asyncio.timeout(60):
            return await self.process.wait()


@asynccontextmanager
async def running_agent(
    config: Path, *args: str, name: str = "agent", environment: dict[str, str] | None = None
) -> AsyncIterator[AgentProcess]:
    log = config.parent / f"{name}.log"
    inherited = {key: value for key, value in os.environ.items() if not key.startswith("QUORATE_")}
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "agent", "agent", "--config", str(config), *args,
            stdout=output, stderr=output, cwd=ROOT, env={**inherited, **(environment or {})},
        )  # fmt: skip
    try:
        yield AgentProcess(process, log)
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


@pytest.fixture
def work_dir() -> Iterator[Path]:
    with fast_directory() as directory:
        yield directory


@pytest.fixture
def config(work_dir: Path) -> Path:
    with socket.socket() as first, socket.socket() as second:
        for unused in (first, second):
            unused.bind(("127.0.0.1", 0))
        ports = {"port": first.getsockname()[1], "taken": second.getsockname()[1]}
    file = work_dir / "quorate.yaml"
    file.write_text(CONFIG_TEMPLATE.format(folder=work_dir, **ports))
    return file


@pytest.mark.extended
async def test_agent_reloads_valid_files_refuses_invalid_ones_and_exits_on_sigterm(config: Path) -> None:
    text = config.read_text()
    async with running_agent(config, "--node", "pg1") as agent:
        await agent.wait_for_line("gate is healthy")
        for bad in (text.replace("every: 1s", "every: 1"), text.replace("state_dir", "state_dri"), text.replace("/store.db", "/other.db")):
            refused = len([line for line in agent.lines() if "configuration.refused" in line])
            config.write_text(bad)
            agent.process.send_signal(signal.SIGHUP)
            await eventually_async(lambda n=refused: len([x for x in agent.lines() if "configuration.refused" in x]) > n, 10)  # type: ignore[misc]
            assert "reload failed" in await status_page(text)
        assert not any("configuration.reloaded" in line for line in agent.lines())
        config.write_text(text + '  door: {type: tcp, address: "127.0.0.1:1", every: 1s, fall: 1}\n')
        agent.process.send_signal(signal.SIGHUP)
        await agent.wait_for_line("configuration.reloaded")
        await agent.wait_for_line("door is unhealthy")
        assert json.loads(await status_page(text))["state_problems"] == []
        async with running_agent(config, "--node", "pg1", name="second") as second:
            assert await second.wait_for_exit() == 1
            assert second.lines() == [
                f"quorate: another agent (pid {agent.process.pid}) is using the state directory {config.parent}/state/pg1"
            ]
        agent.process.terminate()
        assert await agent.wait_for_exit() == 0
        assert json.loads(agent.lines()[-1])["event"] == "agent.stopped"
        assert not [line for line in agent.lines() if "Traceback" in line]


async def test_agent_in_a_container_links_only_to_a_web_url_and_reloads_it(config: Path) -> None:
    async with receiving() as receiver:
        channel = f"notifications: {{team: {{webhook: {{url: '{receiver.url}'}}, after: 1s}}}}\n"
        text = channel + config.read_text()
        config.write_text(text)
        async with running_agent(config, "--node", "pg1", environment={"QUORATE_IN_CONTAINER": "yes"}) as agent:
            listening = json.loads(await agent.wait_for_line("api.listening"))
            assert listening["sentence"] == f"the API and the web UI listen on {configuration(text).nodes['pg1'].api}"
            status = json.loads(await status_page(text))
            assert (status["in_container"], status["others"][0]["page"]) == (True, "")
            linked = re.sub(r"(pg\d): \{", r"\1: {web_url: 'https://\1.example.test/', ", text)
            config.write_text(linked + '  door: {type: tcp, address: "127.0.0.1:1", every: 1s, fall: 1}\n')
            agent.process.send_signal(signal.SIGHUP)
            await agent.wait_for_line("configuration.reloaded")
            assert json.loads(await status_page(text))["others"][0]["page"] == "https://pg2.example.test/"
            await eventually_async(lambda: any(body["link"] == "https://pg1.example.test/" for body in receiver.accepted))
            assert not [line for line in agent.lines() if "configuration.restarts" in line]


async def status_page(text: str) -> str:
    """Return the status document of the agent that the configuration `text` describes."""
    url = f"http://{parse(text, 'f', {}).nodes['pg1'].api}/api/v1/status"
    async with aiohttp.ClientSession() as session, session.get(url) as response:
        return await response.text()


@pytest.mark.extended
async def test_token_removed_from_its_file_is_no_longer_accepted(config: Path) -> None:
    file = config.parent / "tokens.yaml"
    file.write_text("tokens: [{name: anna, roles: [operator], token: annas-long-token}]\n")
    file.chmod(0o600)
    config.write_text(config.read_text() + f"api: {{tokens_file: {file}}}\n")
    url = f"http://{parse(config.read_text(), 'f', {}).nodes['pg1'].api}/api/v1/status"

    async def status() -> int:
        async with aiohttp.ClientSession() as session, session.get(url, headers={"Authorization": "Bearer annas-long-token"}) as response:
            return response.status

    async with running_agent(config, "--node", "pg1") as agent:
        await agent.wait_for_line("gate is healthy")
        assert await status() == 200
        file.write_text("tokens: [{name: bob, roles: [operator], token: bobs-long-token-x}]\n")
        assert await status() == 401
        file.write_text("tokens: [")
        assert await status() == 401
        await agent.wait_for_line("the agent continues without it")


@pytest.mark.extended
async def test_missing_user_is_reported_before_the_agent_starts(config: Path) -> None:
    text = config.read_text()
    group = "\n  g: {engine: postgres, members: {pg1: {data_dir: /d, socket_dir: /s, os_user: postgrs}}}\n"
    unknown_user = config.parent / "strange.yaml"
    unknown_user.write_text(text + "groups:" + group)
    async with running_agent(unknown_user, "--node", "pg1") as agent:
        assert await agent.wait_for_exit() == 78
        assert agent.lines() == ["groups.g.postgres.os_user: system user postgrs does not exist on this host"]


@pytest.mark.extended
async def test_startup_error_gives_one_line_and_an_exit_code(config: Path) -> None:
    with socket.socket() as listener:
        port = parse(config.read_text(), "f", {}).nodes["pg2"].api.partition(":")[2]
        listener.bind(("127.0.0.1", int(port)))
        listener.listen()
        broken = config.parent / "broken.yaml"
        broken.write_text(config.read_text().replace("nodes:", "node:"))
        async with (
            running_agent(broken, "--node", "pg1", name="a") as bad,
            running_agent(config, "--node", "pg9", name="b") as unknown,
            running_agent(config, name="c", environment={"QUORATE_NODE": "pg8"}) as unnamed,
            running_agent(config, "--node", "pg2", name="d") as second,
        ):
            assert await bad.wait_for_exit() == 78
            assert [line.partition(": ")[0] for line in bad.lines()][:1] == [f"{broken}:3"]
            assert (await unknown.wait_for_exit(), await unnamed.wait_for_exit()) == (64, 78)
            assert [line.startswith("quorate: unknown node pg9 in --node") for line in unknown.lines()] == [True]
            assert [line.startswith("unknown node pg8 in QUORATE_NODE") for line in unnamed.lines()] == [True]
            assert await second.wait_for_exit() == 1
            errors = [line for line in second.lines() if line.startswith("quorate: ")]
            assert [f"127.0.0.1 port {port}: the port is already in use" in line for line in errors] == [True]
            assert not [line for line in second.lines() if "Traceback" in line]
