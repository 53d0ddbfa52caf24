"""Healthy, done and ready each need an observation."""

from dataclasses import replace

import pytest

from agent.decision.findings import Finding, Source, fault
from agent.decision.preconditions import ClientReport, PreconditionReport
from agent.decision.view import Inventory
from agent.reporting.client_access import client_problem
from agent.reporting.group_status import build_group_status
from agent.reporting.readiness import readiness_of, with_client_route
from agent.reporting.status import GroupStatus, Level, WritesStatus
from agent.reporting.verdict import with_verdict
from tests.unit.agent.reporting.samples import NOW, WALL_S, leading_view

REACHED = ClientReport(epoch=3, is_required=True)
OUTDATED = replace(REACHED, epoch=2)
REJECTED = replace(REACHED, problem="it fails")
BROKEN = replace(REJECTED, is_route_broken=True)
TESTED = PreconditionReport(tested_wall_s=WALL_S - 5, tested_epoch=3)


def status_with(*reports: PreconditionReport | None, **standby: object) -> GroupStatus:
    """The reports are those of the leader, the standby and the witness."""
    view = leading_view()
    members = {entry.name: replace(entry, preconditions=report) for entry, report in zip(view.members.values(), reports, strict=True)}
    view = replace(view, members=members | {"pg2": replace(members["pg2"], **standby)})
    group = replace(build_group_status(view, "", "", "", (), NOW), heirs=("pg2",), writes=WritesStatus(taken=True, node="pg1", for_s=1))
    group = with_verdict(with_client_route(group, view, NOW), "pg1")
    return replace(group, readiness=readiness_of(group, view, WALL_S))


@pytest.mark.parametrize(
    ("clients", "expected"),
    [
        ((None, None, None), None),
        ((replace(REJECTED, is_required=False), None, None), None),
        ((OUTDATED, OUTDATED, OUTDATED), False),
        ((REACHED, OUTDATED, OUTDATED), False),
        ((REACHED, BROKEN, BROKEN), False),
        ((REACHED, REJECTED, BROKEN), True),
        ((BROKEN, BROKEN, REACHED), True),
        ((REJECTED, REJECTED, REJECTED), False),
    ],
)
def test_health_and_a_switchover_wait_for_the_client(clients: tuple[ClientReport | None, ...], expected: bool | None) -> None:
    group = status_with(*(replace(TESTED, client=client) for client in clients))
    assert group.verdict is not None
    assert group.client_reaches_primary is expected
    assert (group.verdict.level, bool(client_problem(group))) == ((Level.UNKNOWN, True) if expected is False else (Level.GOOD, False))


@pytest.mark.parametrize(
    ("standby", "is_ready"),
    [
        ({"inventory": Inventory(min_replicas=0)}, True),
        ({"inventory": Inventory(min_replicas=1)}, False),
        ({"findings": (fault(Source.SERVER, "slow_archive", "it hangs"),)}, False),
    ],
)
def test_failover_is_not_ready_if_the_candidate_would_not_serve_at_once(standby: dict[str, object], is_ready: bool) -> None:
    """The group has no third member that could replicate from the candidate."""
    assert status_with(TESTED, TESTED, TESTED, **standby).readiness.is_ready is is_ready


def test_accepted_route_is_not_awaited() -> None:
    report = replace(TESTED, client=BROKEN, findings=(Finding("client_route", "pg2", "accepted", "critical"),))
    assert client_problem(status_with(report, report, report)) == ""


@pytest.mark.parametrize(
    ("standby", "witness", "expected"),
    [
        (TESTED, replace(TESTED, tested_wall_s=WALL_S - 9), (True, WALL_S - 9, False)),
        (TESTED, replace(TESTED, client=replace(REACHED, works_on=("pg2",))), (True, WALL_S - 5, True)),
        (
            TESTED,
            replace(TESTED, findings=(Finding("client_connection", "edge1", "unknown", "critical", subject="pg2"),)),
            (True, WALL_S - 5, False),
        ),
        (
            TESTED,
            replace(TESTED, findings=(Finding("postgres_logins", "edge1", "unknown", "critical", subject="pg2"),)),
            (False, None, False),
        ),
        (None, TESTED, (False, None, False)),
        (TESTED, replace(TESTED, tested_epoch=2), (False, None, False)),
        (PreconditionReport(), TESTED, (False, None, False)),
        *(
            (replace(TESTED, findings=(Finding("vip_link", "pg2", state, "critical"),)), TESTED, (False, None, False))
            for state in ("unknown", "accepted", "failed")
        ),
    ],
)
def test_only_passes_make_a_failover_ready(standby: PreconditionReport | None, witness: PreconditionReport, expected: object) -> None:
    readiness = status_with(TESTED, standby, witness).readiness
    assert readiness is not None
    assert (readiness.is_ready, readiness.tested_wall_s, readiness.includes_client) == expected
