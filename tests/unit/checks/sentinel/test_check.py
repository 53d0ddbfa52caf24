from __future__ import annotations

from dataclasses import replace

import pytest
from pydantic import ValidationError

from checks.base import Level, Status
from checks.sentinel.check import SentinelCheck, SentinelOptions, _failover_findings
from checks.sentinel.facts import InstanceFacts, SentinelFacts

A = InstanceFacts("a:1", is_down=False, is_linked=True, priority=0, offset_bytes=0, heard_s=0.1)
B = replace(A, address="b:1", priority=100)
WELL = SentinelFacts("a:1", 1, is_down=False, is_failing_over=False, is_tilted=False, others=2, quorum=2, refusal="", instances=(A, B))


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"host": host, "port": port, "user": "quorate", "password": "hunter2"}


def judged(facts: SentinelFacts, level: Level = Level.DEEP) -> tuple[Status, str]:
    result = SentinelCheck(level, SentinelOptions(host="h"))._evaluate(facts)
    return result.status, result.sentence.removeprefix("Sentinel at h:26379 ")


def test_it_is_well() -> None:
    assert judged(WELL) == (Status.HEALTHY, "reports a:1 as the master of mymaster")


def test_a_master_that_a_quorum_calls_down() -> None:
    assert judged(replace(WELL, is_down=True), Level.READINESS)[0] is Status.UNHEALTHY


def test_tilt_is_degraded_at_once() -> None:
    status, sentence = judged(replace(WELL, is_tilted=True), Level.READINESS)
    assert (status, "TILT" in sentence) == (Status.DEGRADED, True)


@pytest.mark.parametrize(
    ("facts", "words"),
    [
        (replace(WELL, refusal="NOQUORUM 1 usable"), "a failover cannot be authorised: NOQUORUM 1 usable"),
        (replace(WELL, others=3), "there are 4 Sentinels, and an even number"),
        (replace(WELL, instances=(A, replace(B, priority=0))), "no replica is eligible for promotion"),
        (replace(WELL, instances=(A, replace(B, is_down=True))), "no replica is eligible for promotion"),
        (replace(WELL, instances=(A,)), "no replica is eligible for promotion"),
    ],
)
def test_what_only_a_deep_look_complains_of(facts: SentinelFacts, words: str) -> None:
    ((_, complaint, *_),) = _failover_findings(facts)
    assert complaint.startswith(words)
    assert judged(facts)[0] is Status.DEGRADED
    assert judged(facts, Level.READINESS)[0] is Status.HEALTHY


@pytest.mark.parametrize("options", [{"password": "p", "password_file": "/f"}, {"user": "u"}, {"key": "/k"}])
def test_options_that_do_not_fit_together(options: dict[str, str]) -> None:
    with pytest.raises(ValidationError):
        SentinelOptions.model_validate({"host": "h", **options})
