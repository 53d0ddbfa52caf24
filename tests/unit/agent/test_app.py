from __future__ import annotations

import asyncio
import json
import os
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
from tests.unit.agent.configuration.conftest import BASE
from tests.unit.agent.stage import Stage, first_record, staged, swift_folder

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]


def configured(text: str = BASE) -> Configuration:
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
def test_what_is_taken_without_a_restart(before: str, after: str) -> None:
    refuse_restart_only(configured(), configured(BASE.replace(before, after)))


@pytest.mark.parametrize(
    ("before", "after", "named"),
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
def test_what_takes_a_restart_is_named_and_changes_nothing(before: str, after: str, named: str) -> None:
    text = BASE.replace(before, after)
    if "witnesses" in after:
        text = text.replace("nodes:\n", "nodes:\n  pg3: {api: 127.0.0.1:8483}\n")
    with pytest.raises(ConfigurationError) as caught:
        refuse_restart_only(configured(), configured(text))
    assert [problem.startswith(f"changing {named} requires a restart") for problem in caught.value.problems] == [True]


# ---------------------------------------------------------------------------------------------------- the warning at shutdown


@pytest.fixture
async def stage() -> AsyncIterator[Stage]:
    async with staged() as one:
        yield one


def lead(stage: Stage, *, paused: bool = False) -> None:
    now = stage.clock.now()
    stage.runtime_state.held_lease = HeldLease(first_record(paused=paused), 3, "s1", confirmed_sent_at=now)
    stage.runtime_state.fences = replace(stage.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5), suspended=paused)


def test_who_does_not_lead_leaves_without_a_word(stage: Stage) -> None:
    assert shutdown_warning(stage.tools) is None


def test_a_leader_that_leaves_says_when_its_fences_fall(stage: Stage) -> None:
    lead(stage)
    stage.clock.shift_s += 0.5
    said = shutdown_warning(stage.tools)
    assert said is not None
    assert said.startswith("this node is the leader of pg-main")
    assert "will fail over" in said
    assert 0.5 < float(said.split(" fenced in ")[1].split(" s ")[0]) <= 1.0


def test_in_a_pause_nothing_falls(stage: Stage) -> None:
    lead(stage, paused=True)
    stage.clock.shift_s += 600
    assert "pg-main, which is paused" in (shutdown_warning(stage.tools) or "")


def test_a_lease_that_no_watchdog_acknowledged_is_over_at_once(stage: Stage) -> None:
    lead(stage)
    stage.runtime_state.fences = replace(stage.runtime_state.fences, armed_epoch=None)
    assert "fenced in 0.0 s" in (shutdown_warning(stage.tools) or "")


# ---------------------------------------------------------------------------------------------------- the real program

FILE = """\
coordination: {{local: {{path: {folder}/store.db}}}}
state_dir: {folder}/state
nodes:
  pg1: {{api: "127.0.0.1:{port}"}}
  pg2: {{api: "127.0.0.1:{taken}"}}
checks:
  gate: {{type: tcp, address: "127.0.0.1:{port}", every: 1s}}
"""


class Agent:
    """A running `quorate agent` process."""

    def __init__(self, process: asyncio.subprocess.Process, log: Path) -> None:
        self.process = process
        self.log = log

    def lines(self) -> list[str]:
        return self.log.read_text().splitlines()

    async def says(self, word: str) -> str:
        """Wait for a log line that contains `text`, and return the first. Fail at once if the agent has exited without one."""

        def line() -> str | None:
            assert self.process.returncode is None or any(word in each for each in self.lines()), self.lines()
            return next((each for each in self.lines() if word in each), None)

        found = await eventually_async(line, 20, f"{word!r} in the log")
        assert found is not None
        return found

    async def ends(self) -> int:
        async with asyncio.timeout(60):
            return await self.process.wait()


@asynccontextmanager
async def running(config: Path, *words: str, name: str = "agent", environment: dict[str, str] | None = None) -> AsyncIterator[Agent]:
    log = config.parent / f"{name}.log"
    plain = {key: value for key, value in os.environ.items() if not key.startswith("QUORATE_")}
    with log.open("wb") as output:
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "agent", "agent", "--config", str(config), *words,
            stdout=output, stderr=output, cwd=ROOT, env={**plain, **(environment or {})},
        )  # fmt: skip
    try:
        yield Agent(process, log)
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


@pytest.fixture
def folder() -> Iterator[Path]:
    with swift_folder() as one:
        yield one


@pytest.fixture
def config(folder: Path) -> Path:
    with socket.socket() as one, socket.socket() as other:
        for unused in (one, other):
            unused.bind(("127.0.0.1", 0))
        ports = {"port": one.getsockname()[1], "taken": other.getsockname()[1]}
    file = folder / "quorate.yaml"
    file.write_text(FILE.format(folder=folder, **ports))
    return file


async def test_an_agent_takes_good_files_refuses_bad_ones_and_ends_when_told(config: Path) -> None:
    text = config.read_text()
    async with running(config, "--node", "pg1") as agent:
        await agent.says("gate is healthy")
        for bad in (text.replace("every: 1s", "every: 1"), text.replace("state_dir", "state_dri"), text.replace("/store.db", "/other.db")):
            refused = len([line for line in agent.lines() if "configuration.refused" in line])
            config.write_text(bad)
            agent.process.send_signal(signal.SIGHUP)
            await eventually_async(lambda n=refused: len([x for x in agent.lines() if "configuration.refused" in x]) > n, 10)  # type: ignore[misc]
            assert "reload failed" in await status_page(text)
        assert not any("configuration.reloaded" in line for line in agent.lines())
        config.write_text(text + '  door: {type: tcp, address: "127.0.0.1:1", every: 1s, fall: 1}\n')
        agent.process.send_signal(signal.SIGHUP)
        await agent.says("configuration.reloaded")
        await agent.says("door is unhealthy")
        assert json.loads(await status_page(text))["state_problems"] == []
        async with running(config, "--node", "pg1", name="second") as second:
            assert await second.ends() == 1
            assert second.lines() == [
                f"quorate: another agent (pid {agent.process.pid}) is using the state directory {config.parent}/state/pg1"
            ]
        agent.process.terminate()
        assert await agent.ends() == 0
        assert json.loads(agent.lines()[-1])["event"] == "agent.stopped"
        assert not [line for line in agent.lines() if "Traceback" in line]


async def status_page(text: str) -> str:
    """Return the status document of the agent that the configuration `text` describes."""
    url = f"http://{parse(text, 'f', {}).nodes['pg1'].api}/api/v1/status"
    async with aiohttp.ClientSession() as session, session.get(url) as answer:
        return await answer.text()


async def test_a_token_that_goes_out_of_its_file_is_good_no_more(config: Path) -> None:
    file = config.parent / "tokens.yaml"
    file.write_text("tokens: [{name: anna, roles: [operator], token: annas-long-token}]\n")
    file.chmod(0o600)
    config.write_text(config.read_text() + f"api: {{tokens_file: {file}}}\n")
    url = f"http://{parse(config.read_text(), 'f', {}).nodes['pg1'].api}/api/v1/status"

    async def status() -> int:
        async with aiohttp.ClientSession() as session, session.get(url, headers={"Authorization": "Bearer annas-long-token"}) as answer:
            return answer.status

    async with running(config, "--node", "pg1") as agent:
        await agent.says("gate is healthy")
        assert await status() == 200
        file.write_text("tokens: [{name: bob, roles: [operator], token: bobs-long-token-x}]\n")
        assert await status() == 401
        file.write_text("tokens: [")
        assert await status() == 401
        await agent.says("previous contents remain in use")


async def test_what_this_host_lacks_is_said_before_anything_turns(config: Path) -> None:
    text = config.read_text()
    group = "\n  g: {engine: postgres, members: {pg1: {data_dir: /d, socket_dir: /s, os_user: postgrs}}}\n"
    strange = config.parent / "strange.yaml"
    tokens = config.parent / "tokens.yaml"
    strange.write_text(text + "groups:" + group)
    tokens.write_text(text + "api: {tokens_file: /none/tokens.yaml}\n")
    async with running(strange, "--node", "pg1", name="a") as one, running(tokens, "--node", "pg1", name="b") as other:
        assert (await one.ends(), await other.ends()) == (78, 78)
        assert one.lines() == ["groups.g.postgres.os_user: system user postgrs does not exist on this host"]
        assert other.lines() == ["cannot read /none/tokens.yaml: No such file or directory"]


async def test_what_a_person_has_to_mend_is_one_line_and_an_exit_code(config: Path) -> None:
    with socket.socket() as taken:
        port = parse(config.read_text(), "f", {}).nodes["pg2"].api.partition(":")[2]
        taken.bind(("127.0.0.1", int(port)))
        taken.listen()
        broken = config.parent / "broken.yaml"
        broken.write_text(config.read_text().replace("nodes:", "node:"))
        async with (
            running(broken, "--node", "pg1", name="a") as bad,
            running(config, "--node", "pg9", name="b") as unknown,
            running(config, name="c", environment={"QUORATE_NODE": "pg8"}) as unnamed,
            running(config, "--node", "pg2", name="d") as second,
        ):
            assert await bad.ends() == 78
            assert [line.partition(": ")[0] for line in bad.lines()][:1] == [f"{broken}:3"]
            assert (await unknown.ends(), await unnamed.ends()) == (64, 78)
            assert [line.startswith("quorate: unknown node pg9 in --node") for line in unknown.lines()] == [True]
            assert [line.startswith("unknown node pg8 in QUORATE_NODE") for line in unnamed.lines()] == [True]
            assert await second.ends() == 1
            said = [line for line in second.lines() if line.startswith("quorate: ")]
            assert [f"127.0.0.1 port {port}: the port is already in use" in line for line in said] == [True]
            assert not [line for line in second.lines() if "Traceback" in line]
