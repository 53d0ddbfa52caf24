from __future__ import annotations

from dataclasses import replace

from agent.decision.command import FenceService, VacateLease
from agent.decision.lease import LeaseState
from agent.reporting.failover_timeline import FailoverTimeline
from tests.unit.agent.reporting.samples import at, lease, record


def lost() -> FailoverTimeline:
    """Return the timeline of the node that led epoch 3, lost its service, and released the lease."""
    passage = FailoverTimeline()
    passage.observe(lease(record()), at(10), writes_resumed=False)
    passage.note_command(FenceService(3, "gone"), at(11))
    passage.note_command(VacateLease(3, record()), at(12))
    return passage


def test_it_is_told_once_when_the_next_one_leads() -> None:
    passage = lost()
    held = lease(replace(record(), epoch=4, holder="pg2"))
    assert passage.pop_handover(lease(replace(record(), state=LeaseState.VACATED))) is None
    found = passage.pop_handover(held)
    assert found is not None
    assert (found[0], [(step.name, step.at_s) for step in found[1]]) == (4, [("detected", -2), ("fenced", -1), ("vacated", 0)])
    assert passage.pop_handover(held) is None


def test_who_missed_an_epoch_says_nothing() -> None:
    assert lost().pop_handover(lease(replace(record(), epoch=5, holder="pg2"))) is None


def test_once_somebody_takes_writes_it_begins_anew() -> None:
    passage = lost()
    passage.observe(lease(record()), at(13), writes_resumed=True)
    assert passage.steps(at(0)) == ()
