from dataclasses import replace

import pytest
from pydantic import ValidationError

from checks.base import Level, Status
from checks.sentinel.check import SentinelCheck, SentinelOptions, _failover_findings
from checks.sentinel.facts import InstanceFacts, SentinelFacts

MASTER = InstanceFacts("a:1", is_down=False, is_linked=True, priority=0, offset_bytes=0, heard_s=0.1)
REPLICA = replace(MASTER, address="b:1", priority=100)
HEALTHY_FACTS = SentinelFacts(
    "a:1", 1, is_down=False, is_failing_over=False, is_tilted=False, others=2, quorum=2, refusal="", instances=(MASTER, REPLICA)
)


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"host": host, "port": port, "user": "quorate", "password": "hunter2"}


def verdict(facts: SentinelFacts, level: Level = Level.DEEP) -> tuple[Status, str]:
    result = SentinelCheck(level, SentinelOptions(host="h"))._evaluate("mymaster", facts)
    return result.status, result.sentence.removeprefix("Sentinel at h:26379 ")


def test_healthy_sentinel_reports_its_master() -> None:
    assert verdict(HEALTHY_FACTS) == (Status.HEALTHY, "reports a:1 as the master of mymaster")


def test_master_that_a_quorum_considers_down_is_unhealthy() -> None:
    assert verdict(replace(HEALTHY_FACTS, is_down=True), Level.READINESS)[0] is Status.UNHEALTHY


def test_sentinel_in_tilt_mode_is_degraded_at_the_readiness_level() -> None:
    status, sentence = verdict(replace(HEALTHY_FACTS, is_tilted=True), Level.READINESS)
    assert (status, "TILT" in sentence) == (Status.DEGRADED, True)


@pytest.mark.parametrize(
    ("facts", "message"),
    [
        (replace(HEALTHY_FACTS, refusal="NOQUORUM 1 usable"), "a failover cannot be authorised: NOQUORUM 1 usable"),
        (replace(HEALTHY_FACTS, others=3), "there are 4 Sentinels, and an even number"),
        (replace(HEALTHY_FACTS, instances=(MASTER, replace(REPLICA, priority=0))), "no replica is eligible for promotion"),
        (replace(HEALTHY_FACTS, instances=(MASTER, replace(REPLICA, is_down=True))), "no replica is eligible for promotion"),
        (replace(HEALTHY_FACTS, instances=(MASTER,)), "no replica is eligible for promotion"),
    ],
)
def test_failover_problems_degrade_only_the_deep_level(facts: SentinelFacts, message: str) -> None:
    ((_, finding, *_),) = _failover_findings(facts)
    assert finding.startswith(message)
    assert verdict(facts)[0] is Status.DEGRADED
    assert verdict(facts, Level.READINESS)[0] is Status.HEALTHY


@pytest.mark.parametrize("options", [{"password": "p", "password_file": "/f"}, {"user": "u"}, {"key": "/k"}])
def test_incomplete_or_conflicting_options_are_rejected(options: dict[str, str]) -> None:
    with pytest.raises(ValidationError):
        SentinelOptions.model_validate({"host": "h", **options})
