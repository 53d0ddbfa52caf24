from __future__ import annotations

from dataclasses import replace

from agent.decision.command import FenceService, VacateLease
from agent.decision.lease import LeaseState
from agent.reporting.failover_timeline import FailoverTimeline
from tests.unit.agent.reporting.samples import at, lease, record


def lost() -> FailoverTimeline:
    """Of who led epoch 3, lost its service, and gave up."""
    passage = FailoverTimeline()
    passage.look(lease(record()), at(10), is_over=False)
    passage.did(FenceService(3, "gone"), at(11))
    passage.did(VacateLease(3, record()), at(12))
    return passage


def test_it_is_told_once_when_the_next_one_leads() -> None:
    passage = lost()
    held = lease(replace(record(), epoch=4, holder="pg2"))
    assert passage.handed_over(lease(replace(record(), state=LeaseState.VACATED))) is None
    found = passage.handed_over(held)
    assert found is not None
    assert (found[0], [(step.name, step.at_s) for step in found[1]]) == (4, [("detected", -2), ("fenced", -1), ("vacated", 0)])
    assert passage.handed_over(held) is None


def test_who_missed_an_epoch_says_nothing() -> None:
    assert lost().handed_over(lease(replace(record(), epoch=5, holder="pg2"))) is None


def test_once_somebody_takes_writes_it_begins_anew() -> None:
    passage = lost()
    passage.look(lease(record()), at(13), is_over=True)
    assert passage.steps(at(0)) == ()
