"""Tests jobs that were written directly into the coordinator, without being planned by an agent."""

import json
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import structlog

from agent.configuration.loader import load
from agent.coordination.local.coordinator import LocalCoordinator
from agent.jobs.host import Host
from agent.jobs.record import Job, Step
from agent.jobs.runner import JobRunner
from agent.jobs.store import JobStore
from agent.operations.groups import GroupOperations
from agent.reporting.events import EventLog
from agent.reporting.job_status import JobOutcome
from agent.toolkit.clock import SystemClock
from tests.polling import eventually_async, holds_async

IDENTITY = "0a1b2c3d"
SNAPSHOT = {"wall_s": 1, "keys": 1, "size_bytes": 1, "memory_bytes": 1, "identity": "ab12"}
BACKUP = {"type": "full", "started_wall_s": 1, "ended_wall_s": 2, "start_segment": "0" * 24, "start_lsn": 1, "stop_lsn": 2}
SOURCE = {"repository": 1, "timeline": 1, "segment_bytes": 1 << 24, "last_segment": 1, "highest_timeline": 1}
RESTORE = {"class": "Results", "node": "a"}
DRILL = {"rto_objective_s": 60, "rpo_objective_s": 60, "node": "a", "directory": None}


@dataclass
class Node:
    """The only member of the groups `pg` and `cache`, whose servers never start."""

    runner: JobRunner
    store: JobStore

    async def submit(self, job: Job) -> None:
        assert await self.store.open(job, None)
        self.runner.wake()

    async def run(self, job: Job) -> Job:
        async def report() -> Job | None:
            stored = await self.store.find(job.identity)
            return stored if stored is not None and stored.ended_wall_s is not None else None

        await self.submit(job)
        return await eventually_async(report)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    postgres = {
        "engine": "postgres",
        "members": {"a": {"data_dir": str(tmp_path / "pg")}},
        "postgres": {"socket_dir": str(tmp_path)},
        "backups": {"pgbackrest": {}, "schedules": []},
    }
    redis = {
        "engine": "redis",
        "members": {"a": {"data_dir": str(tmp_path / "cache"), "config_file": str(tmp_path / "redis.conf")}},
        "backups": {"restic": {"repositories": [str(tmp_path / "repo")], "env_file": str(tmp_path / "env")}, "schedules": []},
        "drills": {"restore": {"dir": str(tmp_path / "configured")}},
    }
    groups = {"pg": postgres, "cache": redis}
    tree = {"coordination": {"local": {"path": str(tmp_path / "db")}}, "nodes": {"a": {}}, "groups": groups}
    (tmp_path / "quorate.yaml").write_text(json.dumps(tree))
    configuration = load(tmp_path / "quorate.yaml", {})
    clock = SystemClock()
    coordinator = await LocalCoordinator.open(tmp_path / "db", clock)
    audit = EventLog(clock, structlog.get_logger())
    state = SimpleNamespace(reading=None, standby_site=None, group=SimpleNamespace(active_site=None))
    loops = {name: SimpleNamespace(view=None, decision=None, context=SimpleNamespace(runtime_state=state)) for name in groups}
    requests = GroupOperations(clock, coordinator, audit, loops, {})
    runner = JobRunner(
        Host(
            node="a",
            incarnation="1",
            clock=clock,
            coordinator=coordinator,
            audit=audit,
            directory=tmp_path,
            configuration=configuration,
            groups=requests,
            loops=loops,
            status=lambda: None,
            group=lambda _: None,
        )
    )
    yield Node(runner, JobStore(coordinator))
    await runner.stop()
    await coordinator.close()


def stored_job(subject: str, kind: str, step: str, results: dict[str, object]) -> Job:
    return Job(IDENTITY, subject, kind, "somebody", "", 0.0, steps=(Step(step, step, "a", 60, wait_s=0),), results=results)


async def test_an_id_cannot_name_a_file_outside_the_directory_of_its_job(node: Node, tmp_path: Path) -> None:
    previous_data = tmp_path / "cache" / f"quorate.before-{IDENTITY}"
    previous_data.mkdir(parents=True)
    data = tmp_path / "cache" / "dump.rdb"
    data.touch()
    job = stored_job("cache", "restore", "release", RESTORE)
    assert (await node.run(job)).outcome is JobOutcome.SUCCEEDED
    assert not previous_data.exists()

    previous_data.mkdir()
    await node.submit(replace(job, identity=f"{IDENTITY}/../{data.name}"))
    await holds_async(data.exists, 1.0)
    assert await node.store.open_jobs() == {}


async def test_a_method_that_is_not_a_step_is_never_started(node: Node) -> None:
    report = await node.run(stored_job("pg", "restore", "keep_data", RESTORE))
    assert (report.outcome, report.events) == (JobOutcome.FAILED, ())


async def test_the_redis_drill_uses_the_configured_directory(node: Node, tmp_path: Path) -> None:
    report = await node.run(stored_job("cache", "restore-drill", "restore", DRILL | {"repo": 1, "directory": str(tmp_path)}))
    missing = str(tmp_path / "configured")
    assert (report.outcome, report.results["directory"], missing in report.sentence) == (JobOutcome.REFUSED, missing, True)


@pytest.mark.parametrize(
    ("job", "field"),
    [
        (
            stored_job("cache", "restore", "stage", RESTORE | {"repo": 1, "snapshot": SNAPSHOT | {"identity": "--password-command=id"}}),
            "$.snapshot.identity",
        ),
        (
            stored_job("pg", "restore", "stage", RESTORE | {"source": SOURCE | {"backup": BACKUP | {"label": "../other"}}}),
            "$.source.backup.label",
        ),
        (
            stored_job("pg", "restore-drill", "restore", DRILL | {"epoch": 1, "database": "d", "sql": None, "restore_point": "it's"}),
            "$.restore_point",
        ),
    ],
    ids=["argument of restic", "argument of pgBackRest", "setting of Postgres"],
)
async def test_a_malformed_result_fails_the_job(node: Node, job: Job, field: str) -> None:
    report = await node.run(job)
    assert (report.outcome, field in report.sentence) == (JobOutcome.FAILED, True), report.sentence
