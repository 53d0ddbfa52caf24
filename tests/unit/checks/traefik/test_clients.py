from __future__ import annotations

import pytest

from agent.toolkit.tls import Tls
from checks.base import RunLog, Status
from checks.http_client import HttpClient
from checks.network import Progress
from checks.traefik.clients import expiry_findings, fetch_certificates, parse_server_name
from checks.traefik.facts import Certificate
from tests.servers.misbehaving import GARBAGE, answering, refused

NOW_S = 1_000_000.0
HOUR_S = 3600.0


@pytest.mark.parametrize(("text", "expected"), [("a.test", ("a.test", 443)), ("a.test:5432", ("a.test", 5432))])
def test_server_name_is_parsed_with_an_optional_port_that_defaults_to_443(text: str, expected: tuple[str, int]) -> None:
    assert parse_server_name(text) == expected


@pytest.mark.parametrize(
    ("remaining_h", "status", "message"),
    [
        (-1, Status.UNHEALTHY, "has expired"),
        (47, Status.UNHEALTHY, "expires in 47 h (unhealthy_before_expiry: 48 h)"),
        (50, Status.DEGRADED, "expires in 50 h (degraded_before_expiry: 10 days)"),
        (120, Status.DEGRADED, "expires in 5 days (degraded_before_expiry: 10 days)"),
        (241, None, ""),
    ],
)
def test_remaining_validity_determines_the_finding(remaining_h: int, status: Status | None, message: str) -> None:
    findings = list(expiry_findings([Certificate("a.test", 1, NOW_S + remaining_h * HOUR_S)], NOW_S, 240 * HOUR_S, 48 * HOUR_S))
    cause = "certificate_expired" if remaining_h < 0 else "certificate_expires_soon"
    assert findings == ([] if status is None else [(status, f"the certificate for a.test {message}", cause, False)])


def test_expiry_is_at_most_degraded_without_an_unhealthy_limit() -> None:
    assert [status for status, *_ in expiry_findings([Certificate("a.test", 1, 0.0)], NOW_S, HOUR_S)] == [Status.DEGRADED]


async def test_failure_of_one_server_name_does_not_hide_another() -> None:
    client = HttpClient("it", "https:", Tls(), connect_to="127.0.0.1")
    with refused() as refused_port:
        async with answering(GARBAGE) as garbage_port:
            certificates, findings = await fetch_certificates(
                [("a.test", refused_port), ("b.test", garbage_port)], client, Progress(RunLog())
            )
    assert certificates == ()
    assert [(finding.status, finding.is_alert_only) for finding in findings] == [(Status.UNHEALTHY, False), (Status.UNHEALTHY, True)]
    assert "refuses connections" in findings[0][1]
    assert "TLS handshake with b.test" in findings[1][1]
