"""Fixtures that run command lines in this process against a real agent API on loopback, and capture their output and exit code."""

import asyncio
import queue
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.cli.main import run
from agent.web.access import Access
from tests.unit.agent.web.fake_agent import FakeAgent, serving


@dataclass(frozen=True, slots=True)
class CommandResult:
    """The exit code and output of one command line."""

    code: int
    out: str
    err: str


Run = Callable[..., CommandResult]

CONFIG_TEMPLATE = """\
coordination: {{local: {{path: {folder}/store.db}}}}
state_dir: {folder}/state
nodes:
  pg1: {{address: 127.0.0.1, api: "127.0.0.1:{pg1}"}}
  pg2: {{address: 127.0.0.1, api: "127.0.0.1:{pg2}"}}
checks:
  answers: {{type: tcp, address: "127.0.0.1:{pg1}", on: [pg1]}}
  silent: {{type: tcp, address: "127.0.0.1:{closed}", on: [pg2]}}
groups:
  pg-main:
    engine: postgres
    members: {{pg1: {{}}, pg2: {{data_dir: {folder}/pg2, port: 5433}}}}
    postgres: {{data_dir: {folder}/pg1, socket_dir: {folder}}}
"""


@pytest.fixture
def quorate(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return a function that runs a command line as if its output went to a pipe."""
    monkeypatch.delenv("COLUMNS", raising=False)
    monkeypatch.delenv("QUORATE_NODE", raising=False)
    monkeypatch.delenv("QUORATE_CONFIG", raising=False)

    def call(*argv: str | Path) -> CommandResult:
        capfd.readouterr()
        code = run([str(arg) for arg in argv])
        captured = capfd.readouterr()
        return CommandResult(code, captured.out, captured.err)

    return call


@contextmanager
def running_agent(fake_agent: FakeAgent, access: Access | None = None) -> Iterator[int]:
    """Serve the fake agent's API in a separate thread, as a real agent runs in a separate process, and yield its port."""
    started: queue.Queue[tuple[int, asyncio.AbstractEventLoop, asyncio.Event]] = queue.Queue()

    async def serve() -> None:
        async with serving(fake_agent, access) as port:
            stop = asyncio.Event()
            started.put((port, asyncio.get_running_loop(), stop))
            await stop.wait()

    thread = threading.Thread(target=lambda: asyncio.run(serve()), daemon=True)
    thread.start()
    port, loop, stop = started.get(timeout=240)
    try:
        yield port
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join(10)


@pytest.fixture
def fake_agent() -> FakeAgent:
    return FakeAgent()


@pytest.fixture
def closed_port() -> int:
    """Return a port with no listener. It is below the ephemeral range, so no concurrent test can be assigned it."""
    return 1


@pytest.fixture
def dead_config(tmp_path: Path) -> Path:
    """Return a configuration in which no agent is reachable."""
    return write_config(tmp_path, 1, 2, 1)


@pytest.fixture
def config(fake_agent: FakeAgent, closed_port: int, tmp_path: Path) -> Iterator[Path]:
    """Yield a configuration in which pg1 is reachable and pg2 is down."""
    with running_agent(fake_agent) as port:
        yield write_config(tmp_path, port, closed_port, closed_port)


def write_config(directory: Path, pg1: int, pg2: int, closed: int) -> Path:
    file = directory / "quorate.yaml"
    file.write_text(CONFIG_TEMPLATE.format(folder=directory, pg1=pg1, pg2=pg2, closed=closed))
    return file
