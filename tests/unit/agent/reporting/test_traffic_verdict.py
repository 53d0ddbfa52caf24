from dataclasses import replace

import pytest

from agent.notifications.conditions import alert_conditions
from agent.reporting.status import Level
from agent.reporting.traffic_status import ProxyStatus, SideStatus, TrafficStatus
from agent.reporting.traffic_verdict import traffic_verdict
from tests.unit.agent.reporting.samples import document

SHOP = TrafficStatus("shop", (SideStatus("blue", 100, is_healthy=True), SideStatus("green", 0, is_healthy=True)), ())


def test_lost_weights_suggest_the_command_to_set_them_again() -> None:
    verdict = traffic_verdict(replace(SHOP, problem="the coordinator has lost the weights"))
    assert verdict is not None
    assert verdict.step.command == "quorate traffic shop --set blue=100,green=0"


def test_full_disk_does_not_suggest_setting_the_weights() -> None:
    verdict = traffic_verdict(replace(SHOP, disk_problem="cannot write shop.json: No space left on device"))
    assert verdict is not None
    assert verdict.line == "traffic shop: this node cannot save the weights; cannot write shop.json: No space left on device"
    assert "state directory" in verdict.step.words
    assert not verdict.step.command


@pytest.mark.parametrize(
    "split",
    [
        replace(SHOP, sides=(SideStatus("blue", 100, is_healthy=False), SHOP.sides[1])),
        replace(SHOP, sides=(SideStatus("blue", 100, is_healthy=None, is_unreachable=True), SHOP.sides[1])),
        replace(SHOP, proxies=(ProxyStatus("edge1", {}, 0, is_reporting=True, problem="no router", outage="no router"),)),
    ],
)
def test_traffic_outage_raises_exactly_one_urgent_alert(split: TrafficStatus) -> None:
    conditions = alert_conditions(replace(document(), traffic=(split,)), {})
    (outage,) = (condition for condition in conditions if condition.subject == "shop" and condition.is_failing)
    assert (outage.event, outage.level, outage.is_urgent) == ("traffic.outage", Level.BAD, True)
    assert outage.is_selected_by(("traffic.at_risk",))
