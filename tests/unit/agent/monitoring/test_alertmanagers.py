import pytest

from agent.configuration.sections.remediations import Alerts
from agent.monitoring.alertmanagers import MAX_QUERY_CHARACTERS, OpenAlerts, fetch_open_alerts, parse_alerts, queries_for
from agent.policies.matchers import Matcher
from tests.servers.misbehaving import answering


def test_suppressed_alerts_are_separated_from_active_ones() -> None:
    body = (
        '[{"labels": {"alertname": "A"}, "status": {"state": "active"}}, {"labels": {"alertname": "B"}, "status": {"state": "suppressed"}}]'
    )
    assert parse_alerts(body) == OpenAlerts(({"alertname": "A"},), ({"alertname": "B"},))
    assert parse_alerts("[]") == OpenAlerts(())


@pytest.mark.parametrize("text", ["", "{}", "[1]", '[{"labels": {}}]', '[{"status": {"state": "active"}, "labels": []}]', "[" * 9999])
def test_malformed_alertmanager_response_gives_none(text: str) -> None:
    assert parse_alerts(text) is None


@pytest.mark.extended
def test_many_remediations_are_combined_into_a_few_length_limited_queries() -> None:
    names = [f"Alert{number:04}" for number in range(1000)]
    queries = queries_for([Matcher("alertname", "=", name)] for name in names)
    assert (len(queries), max(map(len, queries)) <= MAX_QUERY_CHARACTERS) == (3, True)
    assert [name for name in names if name not in "".join(queries)] == []


@pytest.mark.parametrize(
    ("status", "body", "cause"), [(401, b"", "headers_file"), (200, b"<html>", "invalid"), (200, b" " * (5 << 20), "4.0 MiB")], ids=range(3)
)
async def test_the_cause_of_a_failure_is_reported(status: int, body: bytes, cause: str) -> None:
    async with answering(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)) as port:
        alerts, failures = await fetch_open_alerts(Alerts(alertmanagers=(f"http://127.0.0.1:{port}",)), [[]])
    failure = failures[f"http://127.0.0.1:{port}"]
    assert (alerts, cause in failure, str(port) in failure) == (None, True, True)
