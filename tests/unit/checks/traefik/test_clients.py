import pytest

from checks.base import Level, RunLog, Status
from checks.traefik.check import TraefikCheck, TraefikOptions
from checks.traefik.clients import expiry_findings, parse_server_name
from checks.traefik.facts import Certificate
from tests.polling import WAIT_LIMIT_S
from tests.servers.misbehaving import GARBAGE, answering, refused
from tests.servers.static_http import answering_http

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
    with refused() as refused_port:
        async with answering(GARBAGE) as garbage_port, answering_http(200, '{"http": {}}') as url:
            options = TraefikOptions(url=url, certificates=(f"a.test:{refused_port}", f"b.test:{garbage_port}"))
            result = await TraefikCheck(Level.DEEP, options).probe(WAIT_LIMIT_S, RunLog())
    assert result.causes == ("invalid_response", "connection_refused", "tls_error")
    assert result.facts is None
    assert "refuses connections" in result.sentence
    assert "TLS handshake with b.test" in result.sentence
