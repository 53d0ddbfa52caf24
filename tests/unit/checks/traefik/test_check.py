import pytest
from pydantic import ValidationError

from agent.toolkit.clients.http_response import HttpResponse
from checks.base import Level, Status
from checks.findings import Cause, degraded, unhealthy, unknown
from checks.traefik.check import TraefikCheck, TraefikOptions, _conclude, _is_draining
from checks.traefik.facts import Count, LoadBalancer, Overview, Router, Section, Server, Service, State, TraefikFacts

OVERVIEW = Overview(http=Section(routers=Count(4), services=Count(5)))


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"url": f"http://{host}:{port}", "user": "quorate", "password": "hunter2"}


def service(name: str, down: int, total: int, *, is_checked: bool = True) -> Service:
    status = {f"http://192.0.2.{n}": "DOWN" if n < down else "UP" for n in range(total)}
    balancer = LoadBalancer(servers=tuple(map(Server, status)), healthCheck={} if is_checked else None)
    return Service(name=name, status=State.ENABLED, serverStatus=status, loadBalancer=balancer)


def verdict(level: Level, facts: TraefikFacts, **options: object) -> tuple[Status, str]:
    check = TraefikCheck(level, TraefikOptions.model_validate({"url": "http://x", **options}))
    result = _conclude("it", facts, tuple(check._findings(facts, frozenset({"web"}))))
    return result.status, result.sentence


@pytest.mark.parametrize(
    ("down", "total", "status"), [(0, 2, Status.HEALTHY), (1, 2, Status.DEGRADED), (2, 2, Status.UNHEALTHY), (0, 0, Status.UNHEALTHY)]
)
def test_status_depends_on_how_many_servers_of_a_named_service_are_down(down: int, total: int, status: Status) -> None:
    assert verdict(Level.READINESS, TraefikFacts(OVERVIEW, (), (service("web@file", down, total),)), services=["web"])[0] is status


def test_deep_level_checks_every_service_and_reports_each_once() -> None:
    facts = TraefikFacts(OVERVIEW, (), (service("a@file", 2, 2), service("b@file", 1, 2), service("c@file", 0, 0)))
    status, sentence = verdict(Level.DEEP, facts, services=["a"])
    assert status is Status.UNHEALTHY
    assert sentence.count("a@file") == 1
    assert sentence.startswith(
        "it: all 2 server(s) of service a@file are DOWN; 1 of 2 servers of service b@file are DOWN: http://192.0.2.0"
    )
    assert sentence.endswith("service c@file has no servers")


def test_router_state_determines_the_status() -> None:
    broken = Router("a@file", State.DISABLED, ("no\nsuch",))
    with_warning = Router("b@file", State.WARNING, ("hm",))
    facts = TraefikFacts(OVERVIEW, (broken, with_warning))
    assert verdict(Level.READINESS, facts, routers=["a"]) == (Status.UNHEALTHY, "it: router a@file is disabled: no such")
    assert verdict(Level.READINESS, facts, routers=["b"]) == (Status.DEGRADED, "it: router b@file has a warning: hm")
    assert verdict(Level.READINESS, facts, routers=["c"])[0] is Status.UNHEALTHY


def test_missing_entry_point_and_error_counts_are_reported() -> None:
    with_errors = TraefikFacts(Overview(http=Section(middlewares=Count(1, 2, 1))))
    assert verdict(Level.READINESS, with_errors, entry_points=["web"])[0] is Status.HEALTHY
    assert verdict(Level.READINESS, with_errors, entry_points=["websecure"]) == (
        Status.UNHEALTHY,
        "it: entry point websecure does not exist",
    )
    status, sentence = verdict(Level.DEEP, with_errors)
    assert (status, "1 error(s)" in sentence, "2 warning(s)" in sentence) == (Status.DEGRADED, True, True)


def test_healthy_message_lists_a_bounded_number_of_unchecked_services() -> None:
    services = tuple(service(f"s{n}@file", 0, 1, is_checked=False) for n in range(9))
    status, sentence = verdict(Level.DEEP, TraefikFacts(OVERVIEW, (), services))
    assert status is Status.HEALTHY
    assert sentence.startswith("it has 4 routers and 5 services; no health check is configured for s0@file, s1@file")
    assert sentence.endswith("and 4 more")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"user": "a"}, "user together with password"),
        ({"password": "a"}, "user together with password"),
        ({"user": "a", "password": "b", "password_file": "/c"}, "not both"),
        ({"url": "http://x/?a=b"}, "without a query"),
        ({"terminating_status": 200}, "greater than or equal to 201"),
        ({"entry_host": "192.0.2.1:443"}, "a host without a port"),
        ({"entry_host": ""}, "a host without a port"),
        ({"certificates": ["a.test:https"]}, "expected HOST:PORT"),
        ({"certificates": ["a.test"], "verify": False}, "certificates requires verify"),
        ({"requests": [{"url": "a.test"}]}, "expected a URL such as"),
        ({"unhealthy_before_expiry": "500h"}, "at most degraded_before_expiry"),
        ({"config_files": ["/etc/traefik/dynamic"]}, "config_files requires metrics_url"),
    ],
)
def test_wrong_options_are_refused(options: dict[str, object], message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        TraefikOptions.model_validate({"url": "http://x", **options})


def test_worst_finding_sets_the_status_and_unknown_is_worse_than_degraded() -> None:
    findings = (degraded(Cause.BACKEND_DOWN, "a"), unknown(Cause.TLS_ERROR, "b"), unhealthy(Cause.NOT_FOUND, "c"))
    assert [_conclude("it", TraefikFacts(OVERVIEW), findings[:n]).status for n in (1, 2, 3)] == [finding.status for finding in findings]
    assert _conclude("it", TraefikFacts(OVERVIEW), findings).sentence == "it: c; b; a"
    assert _conclude("it", TraefikFacts(OVERVIEW), findings).causes == ("not_found", "tls_error", "backend_down")


@pytest.mark.parametrize(
    ("code", "body", "is_draining"),
    [
        (503, b"Service Unavailable", True),
        (503, b"", True),
        (503, b"nobody is there", False),
        (500, b"", False),
        (200, b"OK", False),
    ],
)
def test_only_traefiks_own_503_means_draining(code: int, body: bytes, is_draining: bool) -> None:
    assert _is_draining(HttpResponse(code, body, {}, 0.0), 503) is is_draining


def test_each_server_name_is_checked_for_its_certificate_once() -> None:
    requests = [{"url": url} for url in ("https://a.test/x", "https://a.test/y", "https://b.test:8443/", "http://c.test/")]
    config = {"url": "http://x", "requests": requests, "certificates": ["a.test", "d.test:5432"]}
    assert TraefikOptions.model_validate(config).server_names == (("a.test", 443), ("d.test", 5432), ("b.test", 8443))
    assert TraefikOptions.model_validate({**config, "certificates": [], "verify": False}).server_names == ()
