from agent.engines.service.health import STARTUP_GRACE_S, Health
from agent.toolkit.instant import NANOSECONDS, Instant
from checks.base import Status


def at(second: float) -> Instant:
    return Instant(int(second * NANOSECONDS), int(second * NANOSECONDS))


def test_service_is_unhealthy_while_any_of_its_checks_is_unhealthy() -> None:
    health = Health(("a", "b"))
    assert not health.on_check_result("other", Status.UNHEALTHY, "x")
    assert health.on_check_result("a", Status.UNHEALTHY, "refuses")
    assert health.on_check_result("b", Status.UNHEALTHY, "late")
    assert health.problem(at(0), is_active=False) == "a: refuses; b: late"
    health.on_check_result("a", Status.UNKNOWN, "cannot ask")
    health.on_check_result("b", Status.DEGRADED, "slow")
    assert health.problem(at(0), is_active=False) == ""


def test_failing_checks_are_ignored_during_the_startup_grace_period() -> None:
    health = Health(("a",))
    health.on_check_result("a", Status.UNHEALTHY, "refuses")
    health.record_start(at(0))
    health.on_check_result("a", Status.UNHEALTHY, "returned HTTP 404")
    assert health.problem(at(STARTUP_GRACE_S - 0.1), is_active=True) == ""
    assert health.problem(at(STARTUP_GRACE_S), is_active=True) == "a: returned HTTP 404"


def test_singleton_is_checked_only_while_active_and_after_the_settle_time() -> None:
    health = Health(("a",), only_active=True, settle_s=10, rest_s=60)
    health.on_check_result("a", Status.UNHEALTHY, "refuses")
    assert health.problem(at(0), is_active=False) == ""
    assert health.problem(at(1), is_active=True) == ""
    assert health.problem(at(10.9), is_active=True) == ""
    assert health.problem(at(11), is_active=True) == "a: refuses"


def test_singleton_failure_after_a_healthy_result_counts_at_once_and_starts_a_hold_down() -> None:
    health = Health(("a",), only_active=True, settle_s=10, rest_s=60)
    assert health.problem(at(1), is_active=True) == ""
    health.on_check_result("a", Status.UNHEALTHY, "not yet up")
    assert health.problem(at(1.5), is_active=True) == "", "no check has reported it healthy yet"
    health.on_check_result("a", Status.HEALTHY, "answers")
    assert health.problem(at(1.8), is_active=True) == ""
    health.on_check_result("a", Status.UNHEALTHY, "refuses")
    assert health.problem(at(2), is_active=True) == "a: refuses"
    assert health.problem(at(61), is_active=False) == "the service was unhealthy when it was last active here (a: refuses)"
    assert health.problem(at(62), is_active=False) == ""


def test_hold_down_period_doubles_from_the_fourth_start_failure() -> None:
    health = Health((), only_active=True, rest_s=60.0)
    for _ in range(3):
        health.record_start_failure(at(0.0), "exit 1")
    assert health.problem(at(59.0), is_active=False) == "the service keeps failing to start: exit 1"
    assert health.problem(at(60.0), is_active=False) == ""
    health.record_start_failure(at(100.0), "exit 1")
    assert health.problem(at(219.0), is_active=False)
    assert health.problem(at(220.0), is_active=False) == ""
    health.record_start_failure(at(300.0), "exit 1")
    assert [health.problem(at(moment), is_active=True) for moment in (301.0, 303.0)] == ["", ""]
    assert health.problem(at(304.0), is_active=False) == "", "running for a while clears the start failures"


def test_hold_down_doubles_each_time_the_service_becomes_unhealthy_again() -> None:
    """Regression test: when a shared dependency was down, two members failed over to each other once a minute all night."""
    health = Health(("a",), only_active=True, rest_s=60.0)
    start_s = 0.0
    for rest_s in (60.0, 120.0, 240.0):
        health.on_check_result("a", Status.UNHEALTHY, "its upstream is away")
        assert health.problem(at(start_s + 3), is_active=True)
        assert health.problem(at(start_s + 3 + rest_s - 1), is_active=False)
        assert health.problem(at(start_s + 3 + rest_s), is_active=False) == ""
        start_s += 1000.0
    health.on_check_result("a", Status.HEALTHY, "answers")
    for moment in (start_s, start_s + 61):
        assert health.problem(at(moment), is_active=True) == ""
    health.on_check_result("a", Status.UNHEALTHY, "its upstream is away")
    assert health.problem(at(start_s + 62), is_active=True)
    assert health.problem(at(start_s + 122), is_active=False) == "", "a long healthy period resets the hold-down"


def test_only_the_active_instance_is_given_time_to_recover() -> None:
    health = Health(("a",), failover_after_s=10)
    health.on_check_result("a", Status.UNHEALTHY, "refuses")
    assert [health.problem(at(second), is_active=True) for second in (0, 9.9)] == ["", ""]
    health.on_check_result("a", Status.HEALTHY, "serves")
    assert health.problem(at(11), is_active=True) == ""
    health.on_check_result("a", Status.UNHEALTHY, "refuses")
    assert health.problem(at(12), is_active=False) == "a: refuses"
    assert [health.problem(at(second), is_active=True) for second in (21.9, 22)] == ["", "a: refuses"]


def test_recovery_time_starts_when_a_singleton_becomes_active() -> None:
    health = Health(("a",), only_active=True, failover_after_s=10)
    health.on_check_result("a", Status.UNHEALTHY, "refuses")
    assert health.problem(at(0), is_active=False) == ""
    assert [health.problem(at(second), is_active=True) for second in (100, 109.9, 110)] == ["", "", "a: refuses"]
