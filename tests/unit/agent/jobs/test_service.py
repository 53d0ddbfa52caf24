import json
from pathlib import Path
from types import SimpleNamespace

import structlog

from agent.configuration.loader import load
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.measured import MeasuredCoordinator
from agent.jobs.host import Host
from agent.jobs.service import Jobs
from agent.operations.groups import GroupOperations
from agent.reporting.events import EventLog
from agent.toolkit.clock import SystemClock
from tests.polling import eventually_async, holds_async


async def test_coordinator_is_queried_for_jobs_only_once_they_are_configured(tmp_path: Path) -> None:
    def configured(**keys: object):
        group = {"engine": "postgres", "members": {"a": {"data_dir": "/nowhere"}}, "postgres": {"socket_dir": "/nowhere"}, **keys}
        tree = {"coordination": {"local": {"path": str(tmp_path / "db")}}, "nodes": {"a": {}}, "groups": {"g": group}}
        (tmp_path / "quorate.yaml").write_text(json.dumps(tree))
        return load(tmp_path / "quorate.yaml", {})

    clock = SystemClock()
    requests = []
    coordinator = MeasuredCoordinator(await LocalCoordinator.open(tmp_path / "db", clock), clock, lambda *args: requests.append(args))
    runtime_state = SimpleNamespace(reading=None, standby_site=None, group=SimpleNamespace(active_site=None))
    audit = EventLog(clock, structlog.get_logger())
    loops = {"g": SimpleNamespace(view=None, context=SimpleNamespace(runtime_state=runtime_state))}
    groups = GroupOperations(clock, coordinator, audit, loops, {})
    jobs = Jobs(
        Host(
            node="a",
            incarnation="1",
            clock=clock,
            coordinator=coordinator,
            audit=audit,
            directory=tmp_path,
            configuration=configured(),
            groups=groups,
            loops=loops,
            status=lambda: None,
            group=lambda _: None,
        )
    )
    try:
        await jobs.reconfigure(configured())
        await holds_async(lambda: jobs.poll_markers() or not requests, 0.5)
        await jobs.reconfigure(configured(drills={"switchover": {"schedule": "0 0 29 2 *"}}))
        (scheduled,) = await eventually_async(lambda: jobs.status.kinds)
        assert (scheduled.kind, scheduled.next_wall_s > clock.wall_s(), bool(requests)) == ("switchover-drill", True, True)
        assert (await (await jobs.control()).list_jobs("", "", 10)).reports == ()  # a new schedule does not catch up on earlier times
    finally:
        await jobs.stop()
        await coordinator.close()
