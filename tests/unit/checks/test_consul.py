import pytest
from pydantic import ValidationError

from agent.toolkit.clients.http_response import HttpResponse
from checks.base import Level, Status
from checks.consul import Autopilot, ConsulCheck, ConsulFacts, ConsulOptions, ServerHealth, _require_status
from checks.network import ProbeFailed, Reason

PEERS = ("192.0.2.1:8300", "192.0.2.2:8300", "192.0.2.3:8300")


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"url": f"http://{host}:{port}", "token": "hunter2"}


def server(name: str, *, is_healthy: bool = True) -> ServerHealth:
    return ServerHealth(Name=name, Healthy=is_healthy, Voter=True, SerfStatus="alive" if is_healthy else "failed")


def verdict(facts: ConsulFacts, **options: object) -> tuple[Status, str]:
    check = ConsulCheck(Level.DEEP, ConsulOptions.model_validate({"url": "http://x", **options}))
    result = check._evaluate(facts)
    return result.status, result.sentence.removeprefix("Consul at http://x reports leader 192.0.2.1:8300 and ")


def facts(autopilot: Autopilot | None = None, latency_s: float | None = None, multiplier: float | None = None) -> ConsulFacts:
    return ConsulFacts(PEERS[0], PEERS, autopilot, latency_s, multiplier)


def test_unexpected_number_of_servers_is_degraded() -> None:
    assert verdict(facts()) == verdict(facts(), peers=3) == (Status.HEALTHY, "3 server(s)")
    assert verdict(facts(), peers=5) == (Status.DEGRADED, "3 server(s); the number of servers differs from the expected one (peers: 5)")


def test_autopilot_problems_are_degraded() -> None:
    healthy = Autopilot(Healthy=True, FailureTolerance=1, Servers=(server("a"), server("b"), server("c")))
    failing = Autopilot(Healthy=False, FailureTolerance=0, Servers=(server("a"), server("b", is_healthy=False)))
    assert verdict(facts(healthy))[0] is Status.HEALTHY
    assert verdict(facts(failing)) == (
        Status.DEGRADED,
        "3 server(s); server b is not healthy (failed); failure tolerance is 0, so Consul loses its quorum if another server fails",
    )


def test_single_server_needs_no_failure_tolerance() -> None:
    single_server = Autopilot(Healthy=True, FailureTolerance=0, Servers=(server("a"),))
    assert verdict(ConsulFacts(PEERS[0], PEERS[:1], single_server), peers=1)[0] is Status.HEALTHY


def test_slow_reads_and_a_high_raft_multiplier_are_reported() -> None:
    assert verdict(facts(latency_s=0.4, multiplier=1.0))[0] is Status.HEALTHY
    assert verdict(facts(latency_s=0.6))[1] == "3 server(s); a consistent read took 600 ms (slow_after: 500 ms)"
    assert "raft_multiplier is 5" in verdict(facts(multiplier=5.0))[1]
    assert verdict(facts(multiplier=5.0), slow_raft=True)[0] is Status.HEALTHY


def test_http_status_codes_are_mapped_to_reasons() -> None:
    _require_status(HttpResponse(200, b"", {}, 0.0), "x")
    _require_status(HttpResponse(404, b"", {}, 0.0), "x", also_accepted=404)
    for code, reason in ((403, Reason.LOGIN), (401, Reason.LOGIN), (500, Reason.FAILED), (404, Reason.FAILED)):
        with pytest.raises(ProbeFailed, match=r"no\W+way") as caught:
            _require_status(HttpResponse(code, b"no\nway", {}, 0.0), "x")
        assert caught.value.failure.reason is reason


@pytest.mark.parametrize(
    "options", [{"token": "a", "token_file": "/b"}, {"key": "/k"}, {"peers": 0}, {"read_key": ""}, {"url": "x:8500"}, {"slow_after": 1}]
)
def test_wrong_options_are_refused(options: dict[str, object]) -> None:
    with pytest.raises(ValidationError):
        ConsulOptions.model_validate({"url": "http://x", **options})
