import pytest

from agent.configuration.references.notification_references import is_webhook_url
from agent.configuration.sections.notifications import DEFAULT_EVENTS, EVENTS
from agent.notifications.conditions import is_wanted


@pytest.mark.parametrize(
    ("url", "is_valid"),
    [
        ("https://hooks.example.test/services/T0/B0/x?a=b", True),
        ("http://[2001:db8::1]:8080", True),
        ("https://watch.example.test/{node}", True),
        ("https://watch.example.test/{host}", False),
        ("https://anna:secret@watch.example.test/", False),
        ("ftp://watch.example.test/", False),
        ("https://watch.example.test/a b", False),
        ("https://", False),
    ],
)
def test_webhook_url_must_be_http_without_credentials(url: str, *, is_valid: bool) -> None:
    assert is_webhook_url(url) is is_valid


def test_each_default_event_pattern_matches_a_known_event() -> None:
    assert all(any(is_wanted(event, (pattern,)) for event in EVENTS) for pattern in DEFAULT_EVENTS)
