from __future__ import annotations

from dataclasses import replace

from agent.reporting.traffic_status import SideStatus, TrafficStatus
from agent.reporting.traffic_verdict import traffic_verdict

SHOP = TrafficStatus("shop", (SideStatus("blue", 100, is_healthy=True), SideStatus("green", 0, is_healthy=True)), ())


def test_weights_that_the_coordinator_lost_are_to_be_set_again() -> None:
    verdict = traffic_verdict(replace(SHOP, problem="the coordinator has lost the weights"))
    assert verdict is not None
    assert verdict.step.command == "quorate traffic shop --set blue=100,green=0"


def test_setting_the_weights_is_no_advice_for_a_full_disk() -> None:
    verdict = traffic_verdict(replace(SHOP, disk_problem="cannot write shop.json: No space left on device"))
    assert verdict is not None
    assert verdict.line == "traffic shop: this node cannot save the weights; cannot write shop.json: No space left on device"
    assert "state directory" in verdict.step.words
    assert not verdict.step.command
