"""Tests of the guard around a coordinator, with a real store. tests/unit/agent/decision/test_ownership.py has the verdicts."""

import pytest

from agent.coordination.admission import Admission, ForeignGroup, GuardedCoordinator
from agent.coordination.heartbeat import Heartbeat, heartbeat_operation
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.measured import MeasuredCoordinator, Request
from agent.decision.ownership import Applicant, Credential
from agent.decision.transaction import Operation, Verb
from agent.decision.view import MemberView, ServiceState
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.node_harness import ShiftedClock

OWNER = Credential("X", "here", ("here", "there"), ("key",))
STRANGER = Credential("", "elsewhere", ("elsewhere",), ("other",))
SILENCE = (Operation(Verb.SET, "_silences", value=b"[]"),)


@pytest.fixture
def clock():
    return ShiftedClock()


@pytest.fixture
async def store(tmp_path, clock):
    coordinator = await LocalCoordinator.open(tmp_path / "db", clock)
    await coordinator.transact((Operation(Verb.SET, "main/owner", value=b"X"),), WAIT_LIMIT_S)
    await publish(coordinator, clock, OWNER)
    yield coordinator
    await coordinator.close()


async def publish(store, clock, credential):
    heartbeat = Heartbeat(1, MemberView("pg1", clock.now(), "earlier", ServiceState.PRIMARY), host="db1", credential=credential)
    await store.transact((heartbeat_operation("main", heartbeat),), WAIT_LIMIT_S)


def guarded(store, clock, node, credential, requests, groups=("main",)):
    measured = MeasuredCoordinator(store, clock, lambda request, *_: requests.append(request))
    applicant = Applicant(node, frozenset({node}), credential)
    options = {"incarnation": "this", "applicant": lambda: applicant, "saved_store": "some"}
    return GuardedCoordinator(measured, [Admission(group, measured, clock, WAIT_LIMIT_S, **options) for group in groups])


async def test_agent_with_the_id_makes_no_further_request(store, clock):
    requests = []
    coordinator = guarded(store, clock, "pg1", OWNER, requests)
    await coordinator.read("main/", WAIT_LIMIT_S)
    await coordinator.transact(SILENCE, WAIT_LIMIT_S)
    assert requests == [Request.READ, Request.TRANSACT]


async def test_one_foreign_group_closes_the_whole_coordinator_until_its_owner_names_the_node(store, clock):
    requests = []
    coordinator = guarded(store, clock, "st1", STRANGER, requests, ("own", "main"))
    for request in (
        lambda: coordinator.transact(SILENCE, WAIT_LIMIT_S),
        lambda: coordinator.open_session("st1"),
        lambda: coordinator.read("main/", WAIT_LIMIT_S),
        lambda: coordinator.wait("_jobs/", 0, WAIT_LIMIT_S),
        coordinator.identity,
    ):
        with pytest.raises(ForeignGroup, match=r"main belongs to another installation, which runs on db1\. Set another `prefix`"):
            await request()
    assert set(requests) == {Request.READ}
    await publish(store, clock, Credential("X", "here", ("here", "elsewhere"), ("key",)))
    clock.shift_s += WAIT_LIMIT_S
    await coordinator.transact(SILENCE, WAIT_LIMIT_S)
