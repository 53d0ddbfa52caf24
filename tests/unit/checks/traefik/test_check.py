from __future__ import annotations

import pytest
from pydantic import ValidationError

from checks.base import Level, Status
from checks.findings import Cause, degraded, unhealthy, unknown
from checks.http_client import HttpResponse
from checks.traefik.check import TraefikCheck, TraefikOptions, _conclude, _is_draining
from checks.traefik.facts import Count, LoadBalancer, Overview, Router, Section, Service, State, TraefikFacts

CALM = Overview(http=Section(routers=Count(4), services=Count(5)))


def options_at(host: str, port: int) -> dict[str, object]:
    """Return the options for a check of this address, for tests/contract/test_check.py."""
    return {"url": f"http://{host}:{port}", "user": "quorate", "password": "hunter2"}


def service(name: str, down: int, of: int, *, is_checked: bool = True) -> Service:
    status = {f"http://192.0.2.{n}": "DOWN" if n < down else "UP" for n in range(of)}
    balancer = LoadBalancer(servers=tuple(status), healthCheck={} if is_checked else None)
    return Service(name=name, status=State.ENABLED, serverStatus=status, loadBalancer=balancer)


def said(level: Level, facts: TraefikFacts, **options: object) -> tuple[Status, str]:
    check = TraefikCheck(level, TraefikOptions.model_validate({"url": "http://x", **options}))
    result = _conclude("it", facts, tuple(check._findings(facts, frozenset({"web"}))))
    return result.status, result.sentence


@pytest.mark.parametrize(
    ("down", "of", "status"), [(0, 2, Status.HEALTHY), (1, 2, Status.DEGRADED), (2, 2, Status.UNHEALTHY), (0, 0, Status.UNHEALTHY)]
)
def test_how_many_servers_of_a_named_service_are_down(down: int, of: int, status: Status) -> None:
    assert said(Level.READINESS, TraefikFacts(CALM, (), (service("web@file", down, of),)), services=["web"])[0] is status


def test_deep_looks_at_every_service_and_does_not_say_a_named_one_twice() -> None:
    facts = TraefikFacts(CALM, (), (service("a@file", 2, 2), service("b@file", 1, 2), service("c@file", 0, 0)))
    status, sentence = said(Level.DEEP, facts, services=["a"])
    assert status is Status.UNHEALTHY
    assert sentence.count("a@file") == 1
    assert sentence.startswith(
        "it: all 2 server(s) of service a@file are DOWN; 1 of 2 servers of service b@file are DOWN: http://192.0.2.0"
    )
    assert sentence.endswith("service c@file has no servers")


def test_routers_by_their_state() -> None:
    broken = Router("a@file", State.DISABLED, ("no\nsuch",))
    doubtful = Router("b@file", State.WARNING, ("hm",))
    facts = TraefikFacts(CALM, (broken, doubtful))
    assert said(Level.READINESS, facts, routers=["a"]) == (Status.UNHEALTHY, "it: router a@file is disabled: no such")
    assert said(Level.READINESS, facts, routers=["b"]) == (Status.DEGRADED, "it: router b@file has a warning: hm")
    assert said(Level.READINESS, facts, routers=["c"])[0] is Status.UNHEALTHY


def test_entry_points_and_counts() -> None:
    troubled = TraefikFacts(Overview(http=Section(middlewares=Count(1, 2, 1))))
    assert said(Level.READINESS, troubled, entry_points=["web"])[0] is Status.HEALTHY
    assert said(Level.READINESS, troubled, entry_points=["websecure"]) == (Status.UNHEALTHY, "it: entry point websecure does not exist")
    status, sentence = said(Level.DEEP, troubled)
    assert (status, "1 error(s)" in sentence, "2 warning(s)" in sentence) == (Status.DEGRADED, True, True)


def test_what_is_well_says_what_it_does_not_check_and_is_bounded() -> None:
    services = tuple(service(f"s{n}@file", 0, 1, is_checked=False) for n in range(9))
    status, sentence = said(Level.DEEP, TraefikFacts(CALM, (), services))
    assert status is Status.HEALTHY
    assert sentence.startswith("it has 4 routers and 5 services; no health check is configured for s0@file, s1@file")
    assert sentence.endswith("and 4 more")


@pytest.mark.parametrize(
    ("options", "words"),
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
def test_wrong_options_are_refused(options: dict[str, object], words: str) -> None:
    with pytest.raises(ValidationError, match=words):
        TraefikOptions.model_validate({"url": "http://x", **options})


def test_the_worst_finding_is_the_status_and_what_cannot_be_told_is_worse_than_degraded() -> None:
    findings = (degraded(Cause.BACKEND_DOWN, "a"), unknown(Cause.TLS_ERROR, "b"), unhealthy(Cause.NOT_FOUND, "c"))
    assert [_conclude("it", TraefikFacts(CALM), findings[:n]).status for n in (1, 2, 3)] == [each.status for each in findings]
    assert _conclude("it", TraefikFacts(CALM), findings).sentence == "it: c; b; a"
    assert _conclude("it", TraefikFacts(CALM), findings).causes == ("not_found", "tls_error", "backend_down")


@pytest.mark.parametrize(
    ("code", "body", "drains"),
    [
        (503, b"Service Unavailable", True),
        (503, b"", True),
        (503, b"nobody is there", False),
        (500, b"", False),
        (200, b"OK", False),
    ],
)
def test_traefik_drains_when_it_says_so_itself(code: int, body: bytes, drains: bool) -> None:
    assert _is_draining(HttpResponse(code, body, {}, 0.0), 503) is drains


def test_every_certificate_of_a_name_is_looked_at_once() -> None:
    requests = [{"url": url} for url in ("https://a.test/x", "https://a.test/y", "https://b.test:8443/", "http://c.test/")]
    given = {"url": "http://x", "requests": requests, "certificates": ["a.test", "d.test:5432"]}
    assert TraefikOptions.model_validate(given).server_names == (("a.test", 443), ("d.test", 5432), ("b.test", 8443))
    assert TraefikOptions.model_validate({**given, "certificates": [], "verify": False}).server_names == ()
