"""A heartbeat has only the end of a long timeline history, and the rules decide as with all of it, or more cautiously."""

from dataclasses import replace

from agent.coordination.heartbeat import encode_heartbeat
from agent.decision.engine_contract import RejoinStep
from agent.decision.lease import Position
from agent.decision.replication.divergence import EMPTY_POSITION, fork_point
from agent.decision.view import Branch, MemberView, ServiceState, ServiceView
from agent.engines.postgres.rules import PostgresEngine
from tests.unit.agent.group.test_runtime_state import NOW, apply, snapshot, state_with
from tests.unit.agent.node_harness import SPEC, first_record

OTHERS = [name for name in SPEC.members if name != "pg1"]


def service_on(timeline: int, lsn_offset: int = 0, state: ServiceState = ServiceState.STANDBY) -> ServiceView:
    """Timeline N ends at LSN 1000 N."""
    history = tuple(Branch(parent, 1000 * parent) for parent in range(1, timeline))
    return ServiceView(state, position=Position(timeline, 1000 * timeline + lsn_offset), history=history)


def with_other_fork(service: ServiceView) -> ServiceView:
    last = service.history[-1]
    return replace(service, history=(*service.history[:-1], Branch(last.timeline, last.switch_lsn - 1)))


def published(timeline: int, **others: bytes) -> tuple[MemberView, int]:
    """Return the heartbeat of a primary, and its size. `others` are heartbeats of other members."""
    current = encode_heartbeat(state_with().build_heartbeat(NOW))
    state = state_with(service=service_on(timeline, state=ServiceState.PRIMARY))
    apply(state, snapshot(1, None, **(dict.fromkeys(OTHERS, current) | others)))
    heartbeat = state.build_heartbeat(NOW)
    return heartbeat.member, len(encode_heartbeat(heartbeat))


def test_size_does_not_grow_with_the_timelines() -> None:
    assert published(9000)[1] == published(1200)[1]


def test_member_follows_only_if_it_is_known_not_to_have_diverged() -> None:
    leader, _ = published(100)
    cases = (
        (service_on(100), RejoinStep.FOLLOW),
        (with_other_fork(service_on(100)), RejoinStep.COPY),
        (service_on(68), RejoinStep.FOLLOW),
        (service_on(68, 1), RejoinStep.REWIND),
        (service_on(67), RejoinStep.REWIND),
        (replace(service_on(67), upstream="pg1"), RejoinStep.REWIND),
        (replace(service_on(67), upstream="pg1", receiving=True), RejoinStep.FOLLOW),
        (replace(service_on(68, 1), upstream="pg1", receiving=True), RejoinStep.REWIND),
    )
    assert [PostgresEngine().rejoin(service, leader, first_record(), "pg2") for service, _ in cases] == [step for _, step in cases]


def test_member_that_was_away_for_longer_shares_no_known_history() -> None:
    """So it is held where an operator's order may have left it with the only copy of some writes."""
    leader, _ = published(100)
    services = (service_on(69, 5), service_on(68), with_other_fork(service_on(68)), service_on(3))
    members = (replace(leader, position=service.position, history=service.history) for service in services)
    assert [fork_point(member, leader) for member in members] == [Position(69, 69000), *[EMPTY_POSITION] * 3]
