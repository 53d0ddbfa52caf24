from dataclasses import replace
from typing import Any

import pytest

from agent.coordination.history import HistoryEntry, HistoryReason
from agent.decision.view import EndpointView, VipState
from agent.jobs.drills.guards import GuardOptions, evaluate, refusal
from agent.reporting.backup_status import BackupStatus
from agent.reporting.job_status import JobsStatus, JobStatus
from agent.reporting.status import (
    CoordinationStatus,
    GateStatus,
    GroupStatus,
    IntentStatus,
    RemediationsStatus,
    RemediationStatus,
    StatusDocument,
    VipStatus,
    WritesStatus,
)
from tests.unit.agent.reporting.samples import group_status

NOW_S = 100_000.0
GROUP = replace(
    group_status(),
    members=tuple(replace(member, agent_version="1.0") for member in group_status().members),
    writes=WritesStatus(taken=True, node="pg1", for_s=900.0),
    intents=(),
)
GATE = GateStatus("ha", "open", 0.0, "")
BACKUPS = BackupStatus(GROUP.name, "pgbackrest", "pg1", NOW_S, "healthy", "")
DOCUMENT = StatusDocument("1.0", "pg1", NOW_S, CoordinationStatus("", up=True, answered_age_s=0.1), gates=(GATE,), backups=(BACKUPS,))
KILL = GuardOptions(gate="ha", has_backups=True, is_kill=True)
SITE = GuardOptions(move_refusal="")


def with_running_job(kind: str) -> StatusDocument:
    return replace(DOCUMENT, jobs=JobsStatus(open=(JobStatus("1", "other", kind, "me", "", NOW_S, ""),)))


def with_member(name: str, **changes: Any) -> GroupStatus:
    return replace(GROUP, members=tuple(replace(member, **changes) if member.name == name else member for member in GROUP.members))


def history(reason: HistoryReason, age_s: float) -> tuple[HistoryEntry, ...]:
    return (HistoryEntry(3, "pg1", "pg2", reason, NOW_S - age_s, NOW_S - age_s, 0.0, None, None, ""),)


REMEDIATION = RemediationsStatus("", (RemediationStatus("1", "restart-it", "pg2", "Down", "open", "", NOW_S),))
CASES: list[tuple[dict[str, Any], list[str]]] = [
    ({}, []),
    ({"document": replace(DOCUMENT, coordination=CoordinationStatus("", up=False, answered_age_s=30))}, ["coordinator"]),
    ({"history": None}, ["coordinator", "stable leader"]),
    ({"group": replace(GROUP, writes=WritesStatus(taken=None, node="pg1", for_s=1))}, ["writes"]),
    ({"group": replace(GROUP, writes=WritesStatus(taken=True, node="pg2", for_s=1))}, ["writes"]),
    ({"group": replace(GROUP, paused=True)}, ["not paused"]),
    ({"group": replace(GROUP, failover_possible=False)}, ["failover"]),
    ({"group": with_member("edge1", healthy=False, problem="agent is unreachable")}, ["members"]),
    ({"group": with_member("pg2", lag_bytes=1 << 20)}, []),
    ({"group": with_member("pg2", lag_bytes=(1 << 20) + 1)}, ["lag"]),
    ({"group": with_member("pg2", lag_bytes=None)}, ["lag"]),
    ({"group": with_member("pg1", routes=(VipStatus("vip", VipState.CONFLICT, present=True, rival="x", sentence=""),))}, ["routing"]),
    ({"group": with_member("pg1", signposts=(EndpointView("dns", 3, here=None),))}, ["routing"]),
    ({"group": with_member("pg2", signposts=(EndpointView("dns"),))}, []),
    ({"group": with_member("pg2", agent_version="1.1")}, ["versions"]),
    ({"group": with_member("pg2", agent_version="")}, ["versions"]),
    ({"document": replace(DOCUMENT, remediations=REMEDIATION)}, ["other work"]),
    ({"group": replace(GROUP, intents=(IntentStatus("1", "pause", None, "me", "", 0.1),))}, ["other work"]),
    ({"history": history(HistoryReason.CRASHED, 3599)}, ["stable leader"]),
    ({"history": history(HistoryReason.CRASHED, 3600)}, []),
    ({"history": history(HistoryReason.FORMED, 1)}, []),
    ({"history": history(HistoryReason.UNPAUSED, 1)}, []),
    ({"history": history(HistoryReason.SWITCHOVER, 1), "options": replace(KILL, ignores_recent_change=True)}, []),
    ({"group": replace(GROUP, paused=True), "options": replace(KILL, ignores_recent_change=True)}, ["not paused"]),
    ({"document": replace(DOCUMENT, gates=(replace(GATE, state="closed"),))}, ["gate"]),
    ({"document": replace(DOCUMENT, gates=())}, ["gate"]),
    ({"document": replace(DOCUMENT, backups=(replace(BACKUPS, status="degraded"),))}, ["backups"]),
    ({"document": replace(DOCUMENT, backups=(replace(BACKUPS, group="other"),))}, ["backups"]),
    ({"group": replace(GROUP, durability="async")}, ["data loss"]),
    ({"group": replace(GROUP, sync_set=())}, ["data loss"]),
    ({"group": replace(GROUP, durability="async"), "options": replace(KILL, allows_data_loss=True)}, []),
    ({"group": replace(GROUP, durability="async"), "options": replace(KILL, is_kill=False)}, []),
    ({"group": replace(GROUP, durability="async", engine="service")}, []),
    ({"group": replace(GROUP, failover_possible=False), "options": SITE}, []),
    ({"options": replace(SITE, move_refusal="w1 cannot be promoted")}, ["site"]),
    ({"document": with_running_job("site-drill")}, ["other work"]),
    ({"document": with_running_job("site-drill"), "options": SITE}, []),
    ({"document": with_running_job("kill-drill"), "options": SITE}, ["other work"]),
    ({"document": with_running_job("backup"), "options": SITE}, []),
]


@pytest.mark.parametrize(("changes", "failed"), CASES)
def test_each_drill_guard_fails_independently_and_is_named(changes: dict[str, Any], failed: list[str]) -> None:
    arguments: dict[str, Any] = {"document": DOCUMENT, "group": GROUP, "history": (), "options": KILL} | changes
    guards = evaluate(**arguments)
    assert [guard.name for guard in guards if guard.problem] == failed
    assert [guard.name for guard in guards if f'"{guard.name}"' in refusal(guards)] == failed
