"""Tests of checks in real worker processes, with a plugin that blocks, spins, exhausts memory or crashes."""

import asyncio
import contextlib
import json
import os
import signal
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
from structlog.testing import capture_logs

import agent
from agent.configuration import check_kinds
from agent.configuration.loader import load
from agent.configuration.model import Configuration
from agent.daemon.reloading import FileReader
from agent.demo.throwaway_postgres import free_port
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.scheduler import Scheduler
from agent.monitoring.worker import pool as pool_module
from agent.monitoring.worker.pool import WorkerPool
from agent.monitoring.worker.process import OUTPUT_LINES_PER_MINUTE
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.system.capabilities import CAP_NET_ADMIN
from agent.toolkit.system.processes import stat_fields
from checks import loading
from checks.base import Result, Status
from tests.lab.faults import faulty_checks
from tests.polling import eventually_async
from tests.process_state import is_alive
from tests.servers.misbehaving import answering

Checks = Mapping[str, Mapping[str, object]]
HEALTHY_CHECK = {"type": "faulty2", "wait_s": 0.05, "timeout": "20s"}
BUILT_IN_CHECK = {"type": "exec", "command": ["/bin/sh", "-c", "echo $PPID"], "timeout": "20s"}


@pytest.fixture(autouse=True)
def plugin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    faulty_checks.install(tmp_path / "site")
    monkeypatch.syspath_prepend(tmp_path / "site")
    loading.plugins.cache_clear()
    yield
    for cached in (loading.plugins, check_kinds.load_kind_cached):
        cached.cache_clear()
    assert "faulty_checks" not in sys.modules


def write_configuration(directory: Path, checks: Checks, health: tuple[str, ...] = ()) -> Path:
    service = {"runs": "leader", "program": ["/bin/sleep", "600"], "directory": str(directory / "service"), "health": health}
    tree = {
        "state_dir": str(directory / "state"),
        "coordination": {"local": {"path": str(directory / "store.sqlite")}},
        "nodes": {"n1": {"api": f"127.0.0.1:{free_port()}"}},
        "defaults": {"every": "100ms", "timeout": "1s", "rise": 1, "fall": 1},
        "checks": checks,
        "groups": {"job": {"engine": "service", "members": {"n1": {}}, "service": service}},
    }
    (directory / "quorate.yaml").write_text(json.dumps(tree), encoding="ascii")
    return directory / "quorate.yaml"


@dataclass
class Node:
    """A scheduler and a worker pool, connected as in the agent."""

    configuration: Configuration
    pool: WorkerPool
    scheduler: Scheduler
    results: dict[str, list[Result]]
    log: list[Mapping[str, object]]

    async def next_result(self, name: str, status: Status) -> Result:
        previous_count = len(self.results[name])
        matching = await eventually_async(
            lambda: [result for result in self.results[name][previous_count:] if result.status is status], what=f"{name} is {status}"
        )
        return matching[0]

    async def pid_of(self, name: str) -> int:
        return int((await self.next_result(name, Status.HEALTHY)).sentence.split()[-1])

    def statuses(self, name: str) -> set[Status]:
        return {result.status for result in self.results[name]}

    def logged(self, event: str, **fields: object) -> list[Mapping[str, object]]:
        return [line for line in self.log if line["event"] == event and fields.items() <= line.items()]


@contextlib.asynccontextmanager
async def running_node(directory: Path, checks: Checks, health: tuple[str, ...] = ()) -> AsyncIterator[Node]:
    configuration = load(write_configuration(directory, checks, health), {}, skip_plugins=True)
    results: dict[str, list[Result]] = defaultdict(list)
    pool = WorkerPool(SystemClock())
    scheduler = Scheduler(SystemClock(), on_run=lambda state: results[state.name].append(state.last))
    with capture_logs() as log:
        node = Node(configuration, pool, scheduler, results, log)
        await scheduler.reload(catalogue_of(configuration, "n1", pool=pool))
        scheduler.start()
        try:
            yield node
        finally:
            await scheduler.close()
            await pool.close()
    await eventually_async(lambda: not any(is_alive(line["pid"]) for line in node.logged("check_worker.started")))


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"fault": "sleep"}, "blocked its worker"),
        pytest.param({"fault": "gil", "in_thread": True}, "blocked its worker", marks=pytest.mark.extended),
        pytest.param({"fault": "spin", "in_thread": True, "every": "5s"}, "kept using the CPU", marks=pytest.mark.extended),
        ({"fault": "abort"}, "SIGABRT"),
        pytest.param({"fault": "segfault", "in_thread": True}, "SIGSEGV", marks=pytest.mark.extended),
        pytest.param({"fault": "exit"}, "exit code 1", marks=pytest.mark.extended),
        pytest.param({"fault": "memory"}, "memory limit", marks=pytest.mark.extended),
        pytest.param({"fault": "leak", "timeout": "20s"}, "memory limit", marks=pytest.mark.extended),
        pytest.param({"fault": "threads"}, "more than 256 threads", marks=pytest.mark.extended),
        pytest.param({"fault": "children", "every": "500ms", "timeout": "20s"}, "more than 256 child", marks=pytest.mark.extended),
        pytest.param({"type": "faulty_import"}, "(SIGABRT) while it was being loaded", marks=pytest.mark.extended),
    ],
    ids=lambda value: "-".join(map(str, value.values())) if isinstance(value, dict) else "",
)
async def test_faulty_plugin_is_named_and_other_types_are_not_interrupted(options: dict[str, object], problem: str, tmp_path: Path) -> None:
    bad = {"type": "faulty", **options}
    async with running_node(tmp_path, {"bad": bad, "plugin": HEALTHY_CHECK, "built-in": BUILT_IN_CHECK}) as node:
        result = await node.next_result("bad", Status.UNKNOWN)
        await node.pid_of("plugin")
        await node.pid_of("built-in")
    assert result.sentence.startswith(f"plugin {bad['type']} ")
    assert problem in result.sentence
    assert result.causes == ("check_worker_failed",)
    assert node.statuses("plugin") == node.statuses("built-in") == {Status.HEALTHY}
    assert {line["worker"] for line in node.logged("check_worker.failed")} == {f"type {bad['type']}"}
    assert {line["check"] for line in node.logged("check.isolated")} == {"bad"}


@pytest.mark.extended
async def test_crashing_plugin_logs_its_stack_once_and_recovers_with_all_its_checks(tmp_path: Path) -> None:
    trigger = tmp_path / "trigger"
    trigger.touch()
    checks = {"bad": {"type": "faulty", "fault": "abort", "while_exists": str(trigger)}, "sibling": {**HEALTHY_CHECK, "type": "faulty"}}
    async with running_node(tmp_path, checks) as node:
        await eventually_async(lambda: len(node.logged("check_worker.failed")) >= 2)
        (stacks,) = (line["exception"] for line in node.logged("check.isolated") if "exception" in line)
        assert "faulty_checks.py" in stacks
        assert (await node.next_result("sibling", Status.UNKNOWN)).sentence.startswith("plugin faulty crashed")
        trigger.unlink()
        assert await node.pid_of("bad") == await node.pid_of("sibling")


@pytest.mark.extended
async def test_blocked_built_in_check_is_named_and_the_others_keep_their_status(tmp_path: Path) -> None:
    tree = " | ".join(["[@, @]"] * 50)  # comparing two of these visits 2 ** 50 leaves
    slow = {**BUILT_IN_CHECK, "command": ["/bin/sh", "-c", "sleep 0.3; echo $PPID"]}
    async with contextlib.AsyncExitStack() as server:
        port = await server.enter_async_context(answering(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", after_bytes=20))
        bad = {"type": "http", "url": f"http://127.0.0.1:{port}/", "expect_json": {f"({tree}) == ({tree})": True}}
        async with running_node(tmp_path, {"bad": bad, "good": slow, "health": slow}, ("health",)) as node:
            result = await node.next_result("bad", Status.UNKNOWN)
            assert result.sentence.startswith("check bad blocked its worker process for more than 2 s;")
            (stacks,) = (line["exception"] for line in node.logged("check.isolated") if "exception" in line)
            assert "jmespath" in stacks
            await server.aclose()
            await eventually_async(lambda: all(node.logged("check.isolation_ended", check=name) for name in ("bad", "good", "health")))
            assert await node.pid_of("good") == await node.pid_of("health")
    assert node.statuses("good") == node.statuses("health") == {Status.HEALTHY}
    assert len(node.logged("check_worker.failed", worker="shared")) == 1
    assert node.logged("check_worker.started", worker="check health")


@pytest.mark.extended
async def test_plugin_may_block_within_its_timeout_and_the_timeouts_that_it_causes_are_not_reported(tmp_path: Path) -> None:
    slow = {"type": "faulty", "fault": "nap", "timeout": "20s", "every": "5s"}
    async with running_node(tmp_path, {"slow": slow, "good": {"type": "faulty", "wait_s": 0.2, "timeout": "1s", "every": "10ms"}}) as node:
        assert await node.pid_of("slow") == await node.pid_of("slow") == await node.pid_of("good")
    assert node.statuses("good") == node.statuses("slow") == {Status.HEALTHY}


@pytest.mark.extended
async def test_hung_threads_are_a_timeout_and_do_not_starve_other_checks(tmp_path: Path) -> None:
    hung = {"type": "faulty", "fault": "sleep", "in_thread": True, "timeout": "10ms"}
    good = {**HEALTHY_CHECK, "type": "faulty", "in_thread": True}
    async with running_node(tmp_path, {**{f"hung{n}": hung for n in range(5)}, "good": good}) as node:
        await eventually_async(lambda: all(len(node.results[f"hung{n}"]) > 8 for n in range(5)))
        await node.pid_of("good")
    assert (node.statuses("hung0"), node.statuses("good")) == ({Status.UNHEALTHY}, {Status.HEALTHY})


@pytest.mark.extended
async def test_batch_does_not_wait_for_a_hanging_check(tmp_path: Path) -> None:
    checks = {f"good{number}": {**HEALTHY_CHECK, "every": "5s"} for number in range(10)}
    hung = {**HEALTHY_CHECK, "wait_s": 3600, "timeout": "1h", "every": "2h"}
    async with running_node(tmp_path, {**checks, "hung": hung}) as node:
        await eventually_async(lambda: all(node.results[name] for name in checks))
    assert {name: node.statuses(name) for name in checks} == {name: {Status.HEALTHY} for name in checks}


@pytest.mark.extended
async def test_a_plugin_does_not_share_the_worker_of_a_health_check(tmp_path: Path) -> None:
    async with running_node(tmp_path, {"bad": {**HEALTHY_CHECK, "fault": "abort"}, "health": HEALTHY_CHECK}, ("health",)) as node:
        await node.next_result("bad", Status.UNKNOWN)
        await node.pid_of("health")
    assert len(node.logged("check_worker.started", worker="type faulty2, health")) == 1


@pytest.mark.extended
@pytest.mark.parametrize("signal_number", [signal.SIGKILL, signal.SIGSTOP])
async def test_worker_killed_or_stopped_externally_does_not_fail_its_checks(signal_number: signal.Signals, tmp_path: Path) -> None:
    async with running_node(tmp_path, {"good": HEALTHY_CHECK}) as node:
        first = await node.pid_of("good")
        os.kill(first, signal_number)
        await eventually_async(lambda: not is_alive(first))
        await node.pid_of("good")
    assert node.statuses("good") == {Status.HEALTHY}


@pytest.mark.extended
async def test_a_worker_that_cannot_start_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool_module, "MAX_RESTART_DELAY_S", 0.05)
    async with running_node(tmp_path, {"good": HEALTHY_CHECK}) as node:
        with monkeypatch.context() as broken:
            broken.setattr(sys, "executable", str(tmp_path / "missing"))
            assert "No such file or directory" in (await node.next_result("good", Status.UNKNOWN)).sentence
        await node.pid_of("good")
    assert not node.logged("check.isolated")


@pytest.mark.extended
async def test_worker_of_a_newly_installed_version_names_it_instead_of_running_checks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    installed = agent.__version__
    monkeypatch.setattr(agent, "__version__", "0.0.1")
    monkeypatch.setattr(pool_module, "MAX_ATTEMPTS", 1)
    async with running_node(tmp_path, {"a": BUILT_IN_CHECK}) as node:
        result = await node.next_result("a", Status.UNKNOWN)
        assert (result.causes, f"version {installed}," in result.sentence) == (("check_worker_failed",), True)


async def test_the_commands_of_a_dead_worker_are_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FAULTY_CHILD_FILE", str(tmp_path / "child"))
    async with running_node(tmp_path, {"bad": {"type": "faulty", "fault": "abort_with_a_child", "every": "1h"}}) as node:
        await node.next_result("bad", Status.UNKNOWN)
        child = int((tmp_path / "child").read_text(encoding="ascii"))
        await eventually_async(lambda: not is_alive(child))


@pytest.mark.extended
async def test_tracebacks_and_output_are_logged_within_limits(tmp_path: Path) -> None:
    checks = {"bug": {"type": "faulty", "fault": "raise"}, "loud": {"type": "faulty", "fault": "print"}, "typo": {"type": "faulty", "x": 1}}
    checks["absent"] = {"type": "missing"}
    async with running_node(tmp_path, checks) as node:
        await eventually_async(lambda: all(len(node.results[name]) >= 3 for name in checks))
    (raised,) = node.logged("check.raised")
    assert (raised["check"], raised["exception"].splitlines()[-1]) == ("bug", "KeyError: 'missing'")
    assert node.results["bug"][0] == Result(
        Status.UNKNOWN, "the check failed with an internal error (KeyError)", log=("fault: raise",), causes=("internal_error",)
    )
    assert len(node.logged("check_worker.printed", worker="type faulty")) == OUTPUT_LINES_PER_MINUTE
    assert node.results["typo"][0].sentence.startswith("invalid configuration")
    assert node.results["absent"][0].sentence.endswith("type 'missing' cannot be used: the Python package missing is not installed")


@pytest.mark.extended
async def test_a_reload_validates_plugins_outside_the_agent(tmp_path: Path) -> None:
    async with running_node(tmp_path, {"good": HEALTHY_CHECK}) as node:
        pid = await node.pid_of("good")
        path = tmp_path / "quorate.yaml"
        tree = json.loads(path.read_text(encoding="ascii"))
        reader = FileReader(path, {}, "n1", node.pool)

        async def reload(checks: Checks) -> None:
            path.write_text(json.dumps({**tree, "checks": checks}), encoding="ascii")
            await node.scheduler.reload((await reader.read(node.configuration)).catalogue)

        with pytest.raises(ConfigurationError, match=r"quorate.yaml:1: checks.new.wait_s"):
            await reload({"new": {"type": "faulty", "wait_s": "soon"}})
        with pytest.raises(ConfigurationError, match="SIGABRT"):
            await reload({"new": {"type": "faulty_import"}})
        before = node.scheduler.states()["good"].scheduled.check
        await reload({"good": HEALTHY_CHECK, "new": {"type": "faulty2"}})
        assert await node.pid_of("new") == pid
        assert node.scheduler.states()["good"].scheduled.check is before
        assert before.part == "storage"
        await reload({})
        await eventually_async(lambda: not is_alive(pid))


@pytest.mark.extended
async def test_the_worker_of_a_real_agent_is_confined_and_dies_with_it(tmp_path: Path) -> None:
    limit = {"type": "exec", "command": ["/bin/sh", "-c", f"cd {tmp_path}; ulimit -d > limit; sleep 600 & echo $PPID $! > pids; wait"]}
    path = write_configuration(tmp_path, {"limit": limit})
    tree = json.loads(path.read_text(encoding="ascii"))
    tree["nodes"]["n2"] = {"api": f"127.0.0.1:{free_port()}"}
    tree["groups"]["job"]["witnesses"] = ["n2"]  # a witness starts no watchdog and no service
    tree["checks"]["limit"] |= {"every": "1h", "timeout": "10m"}
    path.write_text(json.dumps(tree), encoding="ascii")
    environment = {**os.environ, "NOTIFY_SOCKET": str(tmp_path / "notify")}
    agent = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", "agent", "-c", path, "--node", "n2", env=environment)
    try:
        pids = tmp_path / "pids"
        worker, command = map(int, await eventually_async(lambda: pids.exists() and pids.read_text(encoding="ascii").split()))
        supervisor = int(stat_fields(worker)[1])
        proc = Path(f"/proc/{worker}")
        assert int(stat_fields(supervisor)[1]) == agent.pid
        assert (proc / "oom_score_adj").read_text(encoding="ascii") == "1000\n"
        assert (tmp_path / "limit").read_text(encoding="ascii") == "unlimited\n"
        assert b"NOTIFY_SOCKET" not in (proc / "environ").read_bytes()
        status = dict(line.split(":", 1) for line in (proc / "status").read_text(encoding="ascii").splitlines())
        assert not int(status["CapPrm"], 16) & (1 << CAP_NET_ADMIN)
        os.kill(worker, signal.SIGSTOP)  # so that it cannot notice the closed socket
        await eventually_async(lambda: stat_fields(worker)[0] == b"T")
        shared = {name for name in open_files(worker) & open_files(agent.pid) if not name.startswith(("anon_inode", "/dev/null"))}
        assert {name.partition(":")[0] for name in shared} == {"pipe"}
    finally:
        agent.kill()
        await agent.wait()
    await eventually_async(lambda: not any(map(is_alive, (supervisor, worker, command))))


def open_files(pid: int) -> set[str]:
    paths = set()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            paths.add(str(link.readlink()))
    return paths
