"""Tests of scheduled drills for two groups that share three real agents."""

import sys
from pathlib import Path

import pytest
import yaml
from aiohttp import web
from aiohttp.test_utils import TestServer

from agent.demo.client import fetch_status
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.reporting.job_status import JobOutcome, JobStatus
from tests.polling import eventually_async

pytestmark = pytest.mark.extended

TIMEOUT_S = 280


async def respond(_: web.Request) -> web.Response:
    return web.Response()


@pytest.mark.timeout(TIMEOUT_S + 20)
async def test_drills_of_two_groups_due_at_the_same_time_run_sequentially(tmp_path: Path) -> None:
    api = {name: f"127.0.0.1:{free_port()}" for name in ("n1", "n2", "n3")}
    app = web.Application()
    supervisor = Supervisor()
    file = tmp_path / "quorate.yaml"
    app.router.add_get("/", respond)
    reports: dict[str, JobStatus] = {}

    async def have_both_run() -> bool:
        status = await fetch_status(api["n1"])
        reports.update({kind.subject: kind.last for kind in (status.jobs.kinds if status else ()) if kind.last is not None})
        return len(reports) == 2

    async with TestServer(app) as server:
        group = {
            "engine": "service",
            "members": {name: {} for name in api},
            "fence": [],
            "service": {"runs": "everywhere"},
            "drills": {"client": {"url": str(server.make_url("/"))}, "switchover": {"schedule": "* * * * *"}},
        }
        tree = {
            "state_dir": str(tmp_path / "state"),
            "coordination": {"local": {"path": str(tmp_path / "coordination.sqlite")}},
            "nodes": {name: {"api": address} for name, address in api.items()},
            "groups": {"one": group, "two": group},
        }
        file.write_text(yaml.safe_dump(tree))
        try:
            for name in api:
                command = [sys.executable, "-m", "agent", "agent", "--config", str(file), "--node", name]
                supervisor.start(Program(name, command, tmp_path / f"{name}.log", {}))
            await eventually_async(have_both_run, TIMEOUT_S)
        finally:
            await supervisor.close()
    first, second = sorted(reports.values(), key=lambda job: job.started_wall_s)
    assert (first.outcome, second.outcome) == (JobOutcome.SUCCEEDED, JobOutcome.SUCCEEDED), reports
    assert first.ended_wall_s is not None
    assert first.ended_wall_s <= second.started_wall_s
