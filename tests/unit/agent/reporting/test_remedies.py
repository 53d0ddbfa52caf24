"""The advice on a host and in a container, wherever it is shown."""

import re
from dataclasses import replace

import pytest

from agent.configuration.loader import parse
from agent.decision.blocker import Blocker
from agent.decision.view import RefusalCause, ServiceState
from agent.preconditions.definition import Context
from agent.preconditions.definitions.advice import watchdog_privileges, watchdog_running
from agent.preconditions.testing import run_once
from agent.reporting.check_verdicts import check_verdicts
from agent.reporting.status import GroupStatus, OtherNode, Step, WatchdogStatus, WritesStatus
from tests.snapshots import outputs
from tests.unit.agent.configuration.conftest import BASE
from tests.unit.agent.reporting.samples import ManualClock, document
from tests.unit.agent.reporting.test_verdict import HEALTHY, OUTAGE, verdict_of, with_unreachable

NO_QUORUM = replace(OUTAGE, blocking=("no quorum",), blockers=(Blocker.TOO_FEW_VOTERS,))
DOWN = {"state": ServiceState.DOWN, "healthy": False, "problem": "PostgreSQL is down", "last_error": "FATAL: no such library"}
NO_STANDBY = "Start a standby. Or, to accept commits without one, set sync_timeout to a duration"


@pytest.mark.parametrize(
    ("group", "on_host", "in_container"),
    [
        (
            with_unreachable(HEALTHY, "pg2"),
            Step("The agent on pg2 is unreachable. Check the host, then run on pg2", "systemctl start quorate-agent"),
            "The agent on pg2 is unreachable. Start the container of pg2, or see its log if it is running",
        ),
        (
            with_unreachable(NO_QUORUM, "pg2", "edge1"),
            Step("The agents on pg2 and edge1 are unreachable. Check the hosts, then run on each", "systemctl start quorate-agent"),
            "The agents on pg2 and edge1 are unreachable. Start their containers, or see their logs if they are running",
        ),
        (
            replace(OUTAGE, blocking=("no fence",), blockers=(Blocker.FENCES_MISSING,)),
            Step("If the watchdog is not running, run on pg1", "systemctl start quorate-watchdog"),
            "The agent restarts a watchdog that is not running. If this lasts, see the container log of pg1",
        ),
        (
            replace(HEALTHY, members=tuple(replace(member, **DOWN) if member.name == "pg2" else member for member in HEALTHY.members)),
            Step("Fix this error on pg2; quorate retries automatically. For the log there", "journalctl -u quorate-agent"),
            "Fix this error on pg2; quorate retries automatically. For details, see the container log of pg2",
        ),
        (
            replace(HEALTHY, writes=WritesStatus(taken=False, node="pg1", for_s=9.0, cause=RefusalCause.NO_STANDBY)),
            Step(f"{NO_STANDBY} and run on pg1", "systemctl reload quorate-agent"),
            f"{NO_STANDBY} in the configuration of pg1, which is reloaded automatically",
        ),
    ],
)
def test_group_verdict_names_the_container_instead_of_a_command(group: GroupStatus, on_host: Step, in_container: str) -> None:
    assert verdict_of(group, "pg1").step == on_host
    assert verdict_of(replace(group, in_container=True), "pg1").step == Step(in_container)


def test_no_incident_shows_a_host_command_in_a_container(monkeypatch: pytest.MonkeyPatch) -> None:
    build = outputs.build_group_status
    monkeypatch.setattr(outputs, "build_group_status", lambda *arguments: replace(build(*arguments), in_container=True))
    text = " ".join(" ".join(outputs.outputs().values()).split())
    assert re.findall(r"systemctl|journalctl", text) == []
    assert "First try to bring back pg1 (start its container)." in text


def test_node_that_does_not_report_its_checks() -> None:
    status = replace(document(), checks=(), gates=(), others=(OtherNode("pg2", configured_checks=1, silent_s=60.0),), in_container=True)
    assert [verdict.step for verdict in check_verdicts(status)] == [
        Step("Start the container of pg2. If it is running, check the coordinator")
    ]


async def test_watchdog_advice_of_status_and_doctor_depends_on_the_agent_that_reports() -> None:
    def statuses(watchdog: WatchdogStatus) -> dict:
        return {node: replace(document(), node=node, watchdog=watchdog, in_container=node == "db-1") for node in ("pg1", "db-1")}

    async def remedies(precondition, watchdog: WatchdogStatus) -> list[str]:
        context = Context(parse(BASE, "f", {}), "", ManualClock(), statuses=statuses(watchdog))
        return [result.remedy for result in await run_once(precondition, context)]

    restarts = "The agent restarts it. If this lasts, see the container log of db-1"
    assert await remedies(watchdog_running, WatchdogStatus(alive=False)) == ["Run there: systemctl start quorate-watchdog", restarts]
    assert await remedies(watchdog_privileges, WatchdogStatus(alive=True, real_time="denied")) == [
        "Run it with the shipped systemd unit (docs/safety.md#fencing)",
        "Give the container of db-1 the capabilities IPC_LOCK, SYS_NICE and SYS_PTRACE",
    ]
    contained = WatchdogStatus(alive=True, memory_locked="yes", real_time="denied", oom_protected="denied", niceness=-20)
    assert [bool(remedy) for remedy in await remedies(watchdog_privileges, contained)] == [True]
    assert len(await remedies(watchdog_privileges, replace(contained, memory_locked="denied"))) == 2
    first_lines = [outputs._printed(outputs.render(status), 200)[0] for status in statuses(WatchdogStatus(alive=False)).values()]
    problem = "! the watchdog is not responding, so this node cannot be the primary."
    assert first_lines == [f"{problem} Run: systemctl start quorate-watchdog", f"{problem} {restarts}"]
