from dataclasses import replace

import pytest

from agent.decision.blocker import Blocker
from agent.decision.findings import Finding
from agent.decision.view import EndpointView, RefusalCause, ServiceState
from agent.reporting.status import EXIT_CODES, FailsafeStatus, GroupStatus, Level, Step, SyncWaitStatus, Verdict, WritesStatus, worst_of
from agent.reporting.verdict import FIX_ROUTE, STEPS, WAIT_FOR_FAILOVER, with_verdict
from tests.unit.agent.reporting.samples import group_status

HEALTHY = replace(group_status(), name="main", writes=WritesStatus(taken=True, node="pg1", for_s=900.0))
OUTAGE = replace(HEALTHY, writes=WritesStatus(taken=False, node="pg1", for_s=42.0, sentence="its service is crashed", failover_s=60.0))


def verdict_of(group: GroupStatus, reporting_node: str) -> Verdict:
    verdict = with_verdict(group, reporting_node).verdict
    assert verdict is not None
    return verdict


def with_unreachable(group, *names):
    members = (
        replace(member, healthy=False, problem="down", is_reachable=False) if member.name in names else member for member in group.members
    )
    return replace(group, members=tuple(members))


def with_problems(group: GroupStatus, **problems: str) -> GroupStatus:
    members = tuple(replace(m, healthy=m.name not in problems, problem=problems.get(m.name, "")) for m in group.members)
    return replace(group, members=members)


def test_healthy_group_has_no_next_step() -> None:
    verdict = verdict_of(HEALTHY, "pg2")
    assert (verdict.level, verdict.sentence, verdict.step) == (Level.GOOD, "main: healthy (primary: pg1)", Step())
    assert "active instance: pg1" in verdict_of(replace(HEALTHY, engine="service"), "pg2").sentence


def test_group_that_cannot_fail_over_or_has_an_unhealthy_member_is_a_warning() -> None:
    paused = verdict_of(replace(HEALTHY, blocking=("the group is paused",), blockers=(Blocker.PAUSED,)), "pg2")
    assert (paused.level, paused.step.command) == (Level.FAIR, "quorate resume main")
    no_candidate = verdict_of(replace(HEALTHY, blocking=("no member could take over",), blockers=(Blocker.NO_HEIR,)), "pg2")
    assert (no_candidate.level, no_candidate.why) == (Level.FAIR, "no member could take over")
    assert no_candidate.step.command == "quorate explain main"
    unhealthy = verdict_of(with_problems(HEALTHY, pg2="it stands still", edge1="so does it"), "pg2")
    assert (unhealthy.level, unhealthy.why, unhealthy.step.command) == (
        Level.FAIR,
        "pg2: it stands still (and 1 more)",
        "quorate explain main",
    )
    assert verdict_of(with_unreachable(HEALTHY, "pg2"), "pg1").step.command == "systemctl start quorate-agent"


def test_outage_verdict_has_duration_cause_and_failover_candidate() -> None:
    failing_over = verdict_of(OUTAGE, "pg2")
    assert failing_over.level is Level.BAD
    assert all(part in failing_over.line for part in ("42 s", "pg1: its service is crashed", "candidate is pg2"))
    assert failing_over.step == Step(f"{WAIT_FOR_FAILOVER.words}. Act if the outage lasts longer than 60 s")
    no_quorum = replace(OUTAGE, blocking=("only 1 voter besides the leader is heard",), blockers=(Blocker.TOO_FEW_VOTERS,))
    step = verdict_of(with_unreachable(no_quorum, "pg2", "edge1"), "pg2").step
    assert ("pg2 and edge1 " in step.words, step.command) == (True, "systemctl start quorate-agent")
    assert verdict_of(no_quorum, "pg2").step.command == "quorate explain main", "the missing voter is not in this node's configuration"
    assert verdict_of(replace(OUTAGE, engine="service"), "pg2").sentence == "main: OUTAGE for 42 s"


@pytest.mark.parametrize(
    ("changes", "writes"),
    [
        ({}, {}),
        ({}, {"is_promoting": True}),
        ({}, {"cause": RefusalCause.STANDBY_SILENT}),
        ({"sync_wait": SyncWaitStatus(("pg2",), 1.0, 2.0)}, {}),
        ({"blocking": ("no candidate",), "members": tuple(replace(member, is_stopping=True) for member in OUTAGE.members)}, {}),
    ],
    ids=["election", "promotion", "silent standby", "sync set", "shutdown"],
)
def test_every_promise_of_a_recovery_ends_when_the_outage_has_outlasted_a_failover(changes, writes) -> None:
    full = Finding("state_directory", "pg2", "failed", "critical", sentence="the disk of pg2 is full", remedy="Free space")
    early = replace(OUTAGE, **changes, findings=(full,), writes=replace(OUTAGE.writes, **writes))
    assert verdict_of(early, "pg2").step.words.startswith("No action is needed yet")
    late = verdict_of(replace(early, writes=replace(early.writes, for_s=60.0)), "pg2")
    assert "No action" not in late.step.words
    assert "Automatic recovery is overdue; the disk of pg2 is full" in late.why


@pytest.mark.parametrize(
    ("blocker", "writes", "words"),
    [
        (Blocker.NO_HEIR, {"is_promoting": True}, "pg1 holds the lease and is being promoted"),
        (Blocker.NO_HEIR, {}, "Failover is waiting; why not"),
        (Blocker.NO_HEIR, {"is_stuck": True}, "Failover is blocked; why not"),
        (Blocker.PAUSED, {}, "Failover is blocked; why not"),
    ],
)
def test_failover_is_called_blocked_only_with_evidence(blocker, writes, words) -> None:
    group = replace(OUTAGE, blocking=("why not",), blockers=(blocker,), writes=replace(OUTAGE.writes, **writes))
    assert verdict_of(group, "pg2").why.endswith(words)


def test_verdict_is_unknown_if_the_leader_cannot_be_observed() -> None:
    unknown_writes = WritesStatus(taken=None, node="pg1", for_s=900.0, sentence="its agent is not heard")
    verdict = verdict_of(replace(HEALTHY, writes=unknown_writes, blockers=(Blocker.BLIND,)), "pg2")
    assert (verdict.level, verdict.why) == (Level.UNKNOWN, "pg1: its agent is not heard")
    assert verdict.step.command == "quorate config check --node pg2"


def test_worst_verdict_decides_the_exit_code() -> None:
    assert [EXIT_CODES[worst_of(levels)] for levels in ((), (Level.GOOD, Level.FAIR), (Level.UNKNOWN, Level.BAD))] == [0, 1, 2]


def test_every_suggested_next_step_belongs_to_a_known_blocker_and_has_a_command() -> None:
    assert set(STEPS) <= set(Blocker)
    assert all(step.words and step.command for step in STEPS.values())


def test_the_reason_ends_with_the_error_of_the_member_that_is_unhealthy() -> None:
    errors = {"pg1": "a hook failed", "pg2": "FATAL: no such directory"}
    group = replace(HEALTHY, members=tuple(replace(m, last_error=errors.get(m.name, "")) for m in HEALTHY.members))
    assert verdict_of(group, "pg1").why == ""
    unhealthy = verdict_of(with_problems(group, pg2="its service is down"), "pg1")
    assert unhealthy.why == "pg2: its service is down; last error on pg2: FATAL: no such directory"


def test_a_server_that_fails_to_start_is_named_in_the_next_step() -> None:
    def failing(group: GroupStatus, name: str) -> GroupStatus:
        down = {"state": ServiceState.DOWN, "healthy": False, "problem": "PostgreSQL is down", "last_error": "FATAL: no such library"}
        return replace(group, members=tuple(replace(m, **down) if m.name == name else m for m in group.members))

    outage = replace(OUTAGE, blocking=("no failover candidate",), blockers=(Blocker.NO_HEIR,))
    for group, name in ((HEALTHY, "pg2"), (outage, "pg1")):
        step = verdict_of(failing(group, name), "edge1").step
        assert (name in step.words, step.command) == (True, "journalctl -u quorate-agent")


def test_wrong_route_is_the_cause_and_has_its_own_step() -> None:
    route = EndpointView("dns db", 3, here=False, sentence="ns2 lags")
    group = replace(HEALTHY, findings=(route.as_fault("pg1"),))
    verdict = verdict_of(replace(group, members=tuple(replace(member, signposts=(route,)) for member in group.members)), "pg2")
    assert (verdict.level, verdict.why, verdict.step) == (Level.FAIR, "pg1: dns db does not send clients to pg1 (ns2 lags)", FIX_ROUTE)


@pytest.mark.parametrize(
    ("changes", "epoch", "command"),
    [
        ({"state": ServiceState.STARTING, "is_stopping": True}, 7, ""),
        ({"state": ServiceState.STARTING, "is_stopping": True}, None, "pg_ctl stop --mode fast"),
        ({"state": ServiceState.STARTING}, 7, ""),
        ({"state": ServiceState.STARTING, "is_slow_to_start": True}, 7, "quorate reinit main pg2"),
        ({"state": ServiceState.UNKNOWN, "last_error": "the login failed"}, 7, "quorate config check --node pg2"),
    ],
)
@pytest.mark.parametrize("blockers", [(), (Blocker.NO_HEIR,)])
def test_member_that_serves_no_new_client_has_the_step_that_ends_its_state(changes, epoch, command, blockers) -> None:
    group = replace(with_problems(HEALTHY, pg2="it serves no client"), epoch=epoch, blockers=blockers, blocking=tuple(map(str, blockers)))
    members = tuple(replace(member, **changes) if member.name == "pg2" else member for member in group.members)
    assert verdict_of(replace(group, members=members), "pg1").step.command == command


@pytest.mark.parametrize(("node", "failsafe"), [("pg1", FailsafeStatus(active=True)), ("pg2", FailsafeStatus(promised_epoch=3))])
def test_agents_whose_heartbeats_the_coordinator_refuses_are_not_to_be_started(node: str, failsafe: FailsafeStatus) -> None:
    blocked = {"blocking": ("no quorum",), "blockers": (Blocker.TOO_FEW_VOTERS,), "failsafe": failsafe}
    serving = with_unreachable(replace(HEALTHY, **blocked), "edge1")
    assert verdict_of(serving, node).step.command == "quorate config check --node pg1"
    assert verdict_of(replace(serving, writes=OUTAGE.writes), node).step.command == "systemctl start quorate-agent"
