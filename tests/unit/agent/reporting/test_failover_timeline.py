from dataclasses import replace

from agent.decision.command import FenceService, VacateLease
from agent.decision.lease import LeaseState
from agent.reporting.failover_timeline import FailoverTimeline
from tests.unit.agent.reporting.samples import at, lease, record


def former_leader_timeline() -> FailoverTimeline:
    """Return the timeline of the node that led epoch 3, lost its service, and released the lease."""
    timeline = FailoverTimeline()
    timeline.observe(lease(record()), at(10), writes_resumed=False)
    timeline.note_command(FenceService(3, "gone"), at(11))
    timeline.note_command(VacateLease(3, record()), at(12))
    return timeline


def test_former_leader_hands_over_its_failover_steps_once_when_the_next_leader_appears() -> None:
    timeline = former_leader_timeline()
    next_lease = lease(replace(record(), epoch=4, holder="pg2"))
    assert timeline.pop_handover(lease(replace(record(), state=LeaseState.VACATED))) is None
    handover = timeline.pop_handover(next_lease)
    assert handover is not None
    assert (handover[0], [(step.name, step.at_s) for step in handover[1]]) == (4, [("detected", -2), ("fenced", -1), ("vacated", 0)])
    assert timeline.pop_handover(next_lease) is None


def test_timeline_is_not_handed_over_after_a_missed_epoch() -> None:
    assert former_leader_timeline().pop_handover(lease(replace(record(), epoch=5, holder="pg2"))) is None


def test_timeline_is_reset_once_a_primary_accepts_writes() -> None:
    timeline = former_leader_timeline()
    timeline.observe(lease(record()), at(13), writes_resumed=True)
    assert timeline.steps(at(0)) == ()
